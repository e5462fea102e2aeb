//! Tests a standby and `maintenance.readOnly`. As in [`crate::restores`], the tests play the part of each Job's pod.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::{ApiRoute, Fleet},
    objects::{BACKUP, CLUSTER, DEPLOYMENT, JOB, JsonExt, POD, PVC, RESTORE, TENANT},
    params::wait_timeout,
    restores::{commit_tenant, end_job, flag, is_pod_deleted, next_owned_job, released_tenant, repository, start_pod},
    run::TestRun,
    shrinking::{pass_a_minute, polls, scrape},
    simulator::state::{PROD, SimState},
};

const PRIMARY: &str = "7b0c0000-0000-4000-8000-000000000001";

/// Creates a standby of two shards with a KvBackup, and returns its Job.
async fn create_standby(run: &TestRun<'_>, replicas: u32) -> Result<Value> {
    let spec = json!({ "storage": { "size": "1Gi" }, "shards": 2, "replicas": replicas, "initialRestore": "dr" });
    run.create(CLUSTER, PROD, spec).await?;
    let metadata = json!({ "name": PROD, "namespace": run.namespace });
    let spec = json!({ "clusterRef": { "name": PROD }, "repository": repository() });
    run.rest
        .create(&json!({ "apiVersion": BACKUP.version, "kind": BACKUP.name, "metadata": metadata, "spec": spec }))
        .await?;
    let spec = json!({ "clusterRef": { "name": PROD }, "from": { "backupRef": PROD, "clusterId": PRIMARY }, "standby": "Follow" });
    run.create(RESTORE, "dr", spec).await?;
    run.wait_for("the cluster is ready", &|state| state.cluster().is_ready()).await?;
    next_job(run, &Value::Null).await
}

async fn next_job(run: &TestRun<'_>, previous: &Value) -> Result<Value> {
    next_owned_job(run, "dr-restore", previous).await
}

/// Returns a report whose tenants have the longest names.
fn report(count: u64, fields: &Value) -> Value {
    let now_ms = Timestamp::now().as_millisecond();
    let tenant = |index| {
        // The pod repeats one response, which must stay current on a slow machine.
        let point_ms = now_ms + 3_600_000;
        let mut tenant =
            json!({ "name": format!("t{index:062}"), "pointMs": point_ms, "verifiedMs": now_ms, "readOnly": false, "promoted": false });
        tenant.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        tenant
    };
    json!({ "standby": { "current": true, "listed": true, "tenants": (0..count).map(tenant).collect::<Value>() } })
}

/// The simulator does not watch KvBackups.
async fn wait_for_backup(run: &TestRun<'_>, reason: &str) -> Result<()> {
    let deadline = Instant::now() + wait_timeout();
    loop {
        let backup = run.rest.call("GET", &BACKUP.path(&run.namespace, PROD), &Value::Null).await?;
        if backup.has_reason(reason) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "timed out: not {reason}: {backup}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn has_agent(run: &TestRun<'_>) -> bool {
    run.rest
        .call("GET", &DEPLOYMENT.path(&run.namespace, "prod-backup"), &Value::Null)
        .await
        .is_ok()
}

/// Waits for the first series of a metric. The operator's cache may lag behind the simulator's.
async fn wait_for_metric(address: SocketAddr, name: &str, is_expected: fn(f64) -> bool) -> Result<()> {
    let deadline = Instant::now() + wait_timeout();
    loop {
        let text = scrape(address).await?;
        let line = text.lines().find(|line| line.starts_with(name));
        if line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).is_some_and(is_expected) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "timed out: {name} is {line:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// With `KVFLEET_SCALE=500`, this measures the operator's part of a promotion.
#[tokio::test]
async fn tenants_are_adopted_as_they_are_promoted_and_never_before() -> Result<()> {
    let fleet = Fleet::start_with(ApiRoute::Direct).await?;
    let run = TestRun::new(&fleet, 0).await?;
    let follower = create_standby(&run, 1).await?;
    ensure!(flag(&follower, "--standby") == Some("follow") && flag(&follower, "--cluster-id") == Some(PRIMARY));
    let count: u64 = kvfleet_harness::cases::scaled(2);
    for name in (0..count)
        .map(|index| format!("t{index}"))
        .chain(["missing", "foreign"].map(str::to_owned))
    {
        run.create_tenant(&name, "Retain").await?;
    }
    let is_decided = |tenant: &Value| tenant.is_ready() || tenant.has_reason("Standby");
    run.wait_for("the Tenants are placed or wait", &|state| state.all(TENANT).all(is_decided))
        .await?;
    ensure!(
        run.state.borrow().stored_tenant("missing").is_null(),
        "a standby created an empty tenant"
    );
    wait_for_backup(&run, "Suspended").await?;

    // The finalizer keeps the pod, as a dead node does.
    let pod = start_pod(&run, &follower, report(count, &json!({}))).await?;
    run.rest
        .merge(&pod, &json!({ "metadata": { "finalizers": ["example.org/keep"] } }))
        .await?;
    run.edit(RESTORE, "dr", &json!({ "spec": { "standby": "Promote" } })).await?;
    let planned = next_job(&run, &follower).await?;
    start_pod(&run, &planned, json!({ "standby": { "waiting": "set readOnly, or use --force" } })).await?;
    run.wait_for_condition(RESTORE, "dr", "Ready", "Waiting", "readOnly").await?;

    ensure!(!has_agent(&run).await, "the backup started before the promotion");

    let start = Instant::now();
    let cpu = fleet.operator.cpu_time();
    let reads = run.state.borrow().tenant_reads;
    run.edit(RESTORE, "dr", &json!({ "spec": { "standby": "Force" } })).await?;
    let forced = next_job(&run, &planned).await?;
    println!("the Job was replaced after {:.1?}", start.elapsed());
    ensure!(flag(&forced, "--standby") == Some("force") && flag(&forced, "--transfer") == flag(&follower, "--transfer"));
    run.state.send_modify(|state| {
        _ = state
            .groups
            .get_mut(&0)
            .unwrap()
            .tenants
            .insert("foreign".to_owned(), released_tenant("other", "foreign"))
    });
    (0..count).for_each(|index| commit_tenant(&run, index % 2, &format!("t{index}")));
    let pod = start_pod(&run, &forced, report(count, &json!({ "promoted": true }))).await?;
    let ready = |state: &SimState| state.all(TENANT).filter(|tenant| tenant.is_ready()).count() as u64;
    run.wait_for("the promoted Tenants are ready", &|state| ready(state) == count)
        .await?;
    let cpu = fleet.operator.cpu_time().saturating_sub(cpu);
    let reads = run.state.borrow().tenant_reads - reads;
    println!(
        "{count} Tenants were ready after {:.1?}, {cpu:.1?} of the operator's CPU and {reads} reads of a tenant",
        start.elapsed()
    );
    run.wait_for_reason("foreign", "TenantNameTaken").await?;
    ensure!(run.state.borrow().stored_tenant("t0")["id"] == 77 && run.state.borrow().stored_tenant("missing").is_null());
    wait_for_backup(&run, "AgentSilent").await?;

    end_job(
        &run,
        &forced,
        &pod,
        0,
        json!({ "finished": true, "total": count, "restored": count, "warnings": ["stale"] }),
    )
    .await?;
    let named = "not served: run-0000/foreign, run-0000/missing.";
    run.wait_for_condition(RESTORE, "dr", "Stalled", "NoBackup", named).await?;
    ensure!(has_agent(&run).await, "the promoted tenants have no backup");
    run.delete(TENANT, "foreign").await?;
    run.wait_for_condition(RESTORE, "dr", "Stalled", "NoBackup", "not served: run-0000/missing.")
        .await?;
    ensure!(
        run.state.borrow().stored_tenant("missing").is_null(),
        "a tenant without data is served empty"
    );

    run.delete(TENANT, "missing").await?;
    run.wait_for_condition(RESTORE, "dr", "Ready", "Completed", "").await?;
    let restore = run.get(RESTORE, "dr")?;
    ensure!(restore.text("/status/warnings/0") == "stale", "{restore}");
    ensure!(
        restore.at("/status/standby").is_null() && restore.items("/status/conditions").count() == 1,
        "{restore}"
    );
    run.create_tenant("missing", "Retain").await?;
    run.wait_for_condition(TENANT, "missing", "Ready", "Ready", "").await?;
    ensure!(has_agent(&run).await && run.state.borrow().stored_tenant("foreign")["state"] == "Released");
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn follower_survives_maintenance_and_its_metrics_stay_true() -> Result<()> {
    let fleet = Fleet::start().await?;
    let metrics = TcpListener::bind((Ipv4Addr::from(fastrand::u32(0x7f10_0000..0x7ff0_0000)), 0))?.local_addr()?;
    fleet.operator.flags.lock().unwrap().push(format!("--metrics-listen={metrics}"));
    fleet.operator.restart();
    let run = TestRun::new(&fleet, 0).await?;
    let job = create_standby(&run, 3).await?;
    run.create_tenant("acme", "Retain").await?;
    run.wait_for_reason("acme", "Standby").await?;
    wait_for_backup(&run, "Suspended").await?;
    wait_for_metric(metrics, "kvfleet_standby_lag_seconds", f64::is_infinite).await?;
    start_pod(&run, &job, report(20_000, &json!({}))).await?;
    wait_for_metric(metrics, "kvfleet_standby_current", |value| value > 0.0).await?;
    run.wait_for_event("UpToDate", "").await?;
    let text = scrape(metrics).await?;
    ensure!(text.matches("\nkvfleet_standby_tenant_lag_seconds{").count() == 20_000);
    for name in ["standby_verified_timestamp_seconds", "tenant_cluster_on_hold", "backup_suspended"] {
        wait_for_metric(metrics, &format!("kvfleet_{name}"), |value| value > 0.0).await?;
    }

    run.allow_deletion(POD);
    run.edit_cluster(json!({ "image": { "tag": "1.0.1" } })).await?;
    let is_upgraded = |state: &SimState| state.cluster().is_ready() && state.processes.values().all(|member| member.version == "1.0.1");
    run.wait_for("the members are upgraded", &is_upgraded).await?;
    run.delete(POD, "prod-s1-1").await?;
    run.wait_for("the member is back", &|state| state.starts == 13 && is_upgraded(state))
        .await?;
    ensure!(
        run.get(JOB, job.name())?.uid() == job.uid(),
        "the members' restarts replaced the follower"
    );

    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s3", "namespace": run.namespace } });
    run.rest.create(&secret).await?;
    let job = next_job(&run, &job).await?;
    start_pod(&run, &job, report(30_000, &json!({}))).await?;
    run.wait_for_condition(RESTORE, "dr", "Current", "FollowerSilent", "larger").await?;
    wait_for_metric(metrics, "kvfleet_standby_current", |value| value < 1.0).await?;

    fleet
        .operator
        .flags
        .lock()
        .unwrap()
        .push("--backup-image=example.org/kvbackup:1.1.0".to_owned());
    fleet.operator.restart();
    let job = next_job(&run, &job).await?;
    ensure!(job.text("/spec/template/spec/containers/0/image").ends_with(":1.1.0"));
    start_pod(
        &run,
        &job,
        report(1, &json!({ "pointMs": Timestamp::now().as_millisecond() - 600_000 })),
    )
    .await?;
    run.wait_for_condition(RESTORE, "dr", "Current", "Behind", "").await?;

    run.allow_deletion(POD);
    run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await?;
    run.wait_for_condition(RESTORE, "dr", "Current", "ClusterHibernated", "").await?;
    wait_for_metric(metrics, "kvfleet_standby_lag_seconds", |lag| lag > 600.0).await?;
    wait_for_metric(metrics, "kvfleet_standby_tenant_lag_seconds", |lag| lag > 600.0).await
}

#[tokio::test]
#[ignore = "slow"]
async fn returned_standby_continues_in_each_mode_and_is_promoted_once() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let mut job = create_standby(&run, 1).await?;
    run.create_tenant("acme", "Retain").await?;
    for mode in ["Follow", "Promote", "Force"] {
        if mode != "Follow" {
            run.edit(RESTORE, "dr", &json!({ "spec": { "standby": mode } })).await?;
            job = next_job(&run, &job).await?;
        }
        let pod = start_pod(&run, &job, report(1, &json!({}))).await?;
        run.restore_namespace().await?;
        job = next_job(&run, &job).await?;
        ensure!(flag(&job, "--standby") == Some(&mode.to_lowercase()), "{job}");
        ensure!(is_pod_deleted(&run, &pod).await?, "the returned pod keeps running");
        run.wait_for_reason("acme", "Standby").await?;
    }
    commit_tenant(&run, 1, "acme");
    let pod = start_pod(&run, &job, json!({})).await?;
    end_job(&run, &job, &pod, 0, json!({ "finished": true, "total": 1, "restored": 1 })).await?;
    run.wait_for_condition(TENANT, "acme", "Ready", "Ready", "").await?;
    let is_marked = |claim: &Value| !claim.at("/metadata/annotations/kvfleet.dev~1initial-restore").is_null();
    run.wait_for("the wait has ended", &|state| !state.all(PVC).any(is_marked)).await?;

    run.restore_namespace().await?;
    run.wait_for_condition(RESTORE, "dr", "Ready", "Completed", "already promoted")
        .await?;
    run.wait_for_condition(TENANT, "acme", "Ready", "Ready", "").await?;
    ensure!(run.get(JOB, job.name()).is_err() && run.state.borrow().stored_tenant("acme")["id"] == 77);
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn standby_keeps_its_shards_even_without_its_restore() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    create_standby(&run, 1).await?;
    run.edit_cluster(json!({ "shards": 1 })).await?;
    let is_removed = |state: &SimState| state.cluster().items("/status/shards").count() == 1;
    for round in 0..12 {
        if round == 6 {
            run.delete(RESTORE, "dr").await?;
        }
        let before = polls(&run.state.borrow());
        run.state.send_modify(pass_a_minute);
        run.wait_for("a poll", &|state| is_removed(state) || polls(state) > before).await?;
        ensure!(!is_removed(&run.state.borrow()), "a shard of the standby was removed");
    }
    run.wait_for_degraded("MoveBlocked", "KvRestore dr").await
}

#[tokio::test]
#[ignore = "slow"]
async fn read_only_reaches_the_tenants_without_a_restart() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    for (read_only, access) in [(true, "ReadOnly"), (false, "ReadWrite")] {
        run.edit_cluster(json!({ "maintenance": { "readOnly": read_only } })).await?;
        run.wait_for_stored("acme", "/config/limits/access", json!(access)).await?;
        run.wait_for("status has the access", &|state| {
            state
                .get(TENANT, "acme")
                .is_some_and(|tenant| tenant.is_ready() && tenant["status"]["access"] == access)
        })
        .await?;
        ensure!(
            run.get(TENANT, "acme")?
                .text("/status/conditions/0/message")
                .contains("maintenance.readOnly")
                == read_only
        );
    }
    run.wait_until(&converged).await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn shard_that_is_down_delays_only_its_own_tenants() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let follower = create_standby(&run, 1).await?;
    run.create_tenant("acme", "Retain").await?;
    // The finalizer keeps the StatefulSet from replacing the pod.
    run.edit(POD, "prod-s1-0", &json!({ "metadata": { "finalizers": ["example.org/keep"] } }))
        .await?;
    run.delete(POD, "prod-s1-0").await?;
    run.wait_for_condition(CLUSTER, PROD, "Available", "QuorumLost", "").await?;
    run.edit(RESTORE, "dr", &json!({ "spec": { "standby": "Force" } })).await?;
    let forced = next_job(&run, &follower).await?;
    commit_tenant(&run, 0, "acme");
    start_pod(&run, &forced, report(1, &json!({ "promoted": true }))).await?;
    run.wait_for_condition(TENANT, "acme", "Ready", "Ready", "").await
}
