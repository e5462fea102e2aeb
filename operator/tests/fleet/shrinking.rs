//! Tests the KvCluster controller's side of moves, and the removal of shards. The operator is killed in each phase.

use std::{
    convert::Infallible,
    net::{Ipv4Addr, SocketAddr},
};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    convergence::converged,
    harness::Fleet,
    namespace_restores::{USER_INTERVAL, with_restores},
    objects::{BACKUP, CLUSTER, CONFIG_MAP, DEPLOYMENT, JOB, JsonExt, NETWORK_POLICY, PDB, POD, PVC, RESTORE, SECRET, STS, TENANT},
    params::seeded_rng,
    preview::plan,
    restores::{create_restore, erase_status, start_pod},
    run::TestRun,
    simulator::{
        certificates::file,
        state::{PROD, SimState},
    },
};

const MOVE_JOB: &str = "prod-move";

/// Creates two shards of one member, with the Tenant `acme` on shard 1 and no pin.
async fn two_shards(fleet: &Fleet) -> Result<TestRun<'_>> {
    let run = TestRun::new(fleet, 0).await?;
    let spec = json!({ "shards": 2, "replicas": 1, "storage": { "size": "1Gi" } });
    run.create(CLUSTER, PROD, spec).await?;
    run.wait_until(&converged).await?;
    ensure!(polls(&run.state.borrow()) == 0, "a cluster without moves was polled for them");
    pin(&run, Some(1)).await?;
    run.wait_until(&converged).await?;
    run.create_tenant("acme", "Delete").await?;
    run.wait_until(&converged).await?;
    pin(&run, None).await?;
    Ok(run)
}

async fn pin(run: &TestRun<'_>, shard: Option<u32>) -> Result<()> {
    let placement = shard.map(|shard| json!([{ "tenant": "acme", "shard": shard }]));
    run.edit_cluster(json!({ "tenancy": { "placement": placement } })).await
}

pub fn polls(state: &SimState) -> u64 {
    state.groups[&0].moves.polls
}

/// Waits until a whole poll, with its steps, has followed the present state.
async fn wait_for_poll(run: &TestRun<'_>) -> Result<()> {
    let before = polls(&run.state.borrow());
    run.wait_for("two polls", &|state| polls(state) >= before + 2).await
}

/// Waits for the phase, and then kills the operator.
async fn reach(run: &TestRun<'_>, phase: &str, reason: Option<&str>) -> Result<()> {
    run.wait_until(&|state| {
        let entry = state.cluster().at("/status/moves/0");
        ensure!(
            entry["phase"] == phase && reason.is_none_or(|reason| entry["reason"] == reason),
            "not {phase} {reason:?}: {entry}"
        );
        Ok(())
    })
    .await?;
    run.fleet.operator.restart();
    Ok(())
}

fn seal(state: &mut SimState) {
    let mut row = state.groups[&1].tenants["acme"].clone();
    let departure = row["departure"].take();
    row["origin"] = json!({ "shard": 1, "id": row["id"], "moves": 1 });
    let target = state.groups.get_mut(&0).unwrap();
    target.revision = target.revision.max(row.number("/revision"));
    let stage = json!({ "id": departure["id"], "arrival": { "from": 1, "sealed": 1 }, "row": row });
    target.moves.stages.insert("acme".to_owned(), stage);
}

fn leave(state: &mut SimState) {
    let source = state.groups.get_mut(&1).unwrap();
    source.tenants.get_mut("acme").unwrap()["departure"]["left"] = json!({ "freeze": 1, "revision": 1, "atMs": source.moves.clock_ms });
}

pub fn pass_a_minute(state: &mut SimState) {
    state.groups.values_mut().for_each(|group| group.moves.clock_ms += 60_000);
}

/// Advances the clocks by a minute per poll until shard 1 and its objects are gone.
async fn wait_for_removal(run: &TestRun<'_>) -> Result<()> {
    let is_removed = |state: &SimState| state.cluster().items("/status/shards").count() == 1;
    for _ in 0..100 {
        let before = polls(&run.state.borrow());
        run.state.send_modify(pass_a_minute);
        run.wait_for("a poll", &|state| is_removed(state) || polls(state) > before).await?;
    }
    let are_gone = |state: &SimState| [STS, PDB, POD, CONFIG_MAP].into_iter().all(|kind| state.all(kind).count() == 1);
    let is_uncounted = |state: &SimState| {
        let settings = file(&state.get(SECRET, "prod-peer-tls").unwrap()["data"], "access.json");
        serde_json::from_str::<Value>(&settings).unwrap().number("/shards") < 2
    };
    run.wait_for("shard 1 is gone", &|state| {
        is_removed(state) && are_gone(state) && is_uncounted(state) && state.cluster().is_ready()
    })
    .await
}

pub async fn scrape(address: SocketAddr) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let mut text = String::new();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    stream.read_to_string(&mut text).await?;
    Ok(text)
}

fn job_objects(state: &SimState) -> usize {
    let objects = [(JOB, MOVE_JOB), (SECRET, "prod-transfer-tls"), (NETWORK_POLICY, "prod.move")];
    objects.into_iter().filter_map(|(kind, name)| state.get(kind, name)).count()
}

#[tokio::test]
async fn surplus_shard_is_emptied_removed_and_added_again() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = two_shards(&fleet).await?;
    let (_, output) = plan(&run, "{replicas: 1, storage: {size: 1Gi}}").await?;
    ensure!(
        output.contains("moving the tenant acme to shard 0") && output.contains("removing the shard"),
        "{output}"
    );
    let token = run.get(SECRET, "acme-kv-credentials")?["data"].take();
    run.edit_cluster(json!({ "shards": 1, "maintenance": { "paused": true } })).await?;
    reach(&run, "Pending", Some("Paused")).await?;
    run.edit_cluster(json!({ "maintenance": { "paused": false } })).await?;
    reach(&run, "Copying", None).await?;
    run.wait_for("the Job, its policy and its certificate", &|state| job_objects(state) == 3)
        .await?;
    run.wait_for_condition(CLUSTER, PROD, "Progressing", "MovingTenants", "acme from shard 1 to 0")
        .await?;
    // The Job dies before its commit.
    run.state.send_modify(seal);
    run.state.send_modify(leave);
    reach(&run, "Finishing", None).await?;
    wait_for_poll(&run).await?;

    run.state.send_modify(|state| {
        let target = state.groups.get_mut(&0).unwrap();
        target.tenants.clear();
        target.moves.commits.clear();
        pass_a_minute(state);
    });
    reach(&run, "Switching", None).await?;
    wait_for_poll(&run).await?;
    ensure!(
        run.state.borrow().groups[&1].tenants.contains_key("acme"),
        "the only copy was deleted"
    );
    run.state.send_modify(seal);
    run.wait_for_event("TenantsMoved", "acme").await?;
    run.wait_for_condition(CLUSTER, PROD, "Ready", "RemovingShard", "shard 1").await?;
    fleet.operator.restart();
    wait_for_removal(&run).await?;
    run.wait_for("the Job's objects are deleted", &|state| job_objects(state) == 0)
        .await?;
    ensure!(run.get(SECRET, "acme-kv-credentials")?["data"] == token);

    // The retired claim does not revive the shard, but a higher number resumes its group.
    erase_status(&run).await?;
    ensure!(run.get(STS, "prod-s1").is_err());
    run.edit_cluster(json!({ "shards": 2 })).await?;
    run.wait_until(&converged).await?;
    let is_unmarked = |claim: &Value| claim.at("/metadata/annotations/kvfleet.dev~1retired").is_null();
    run.wait_for("no claim is retired", &|state| state.all(PVC).all(is_unmarked))
        .await?;

    let claim = run.get(PVC, "data-prod-s1-0")?;
    run.state.send_modify(|state| _ = state.deletable.insert(claim.uid().to_owned()));
    run.edit_cluster(json!({ "shards": 1, "storage": { "retention": { "whenScaled": "Delete" } } }))
        .await?;
    wait_for_removal(&run).await?;
    run.wait_for("the claim is deleted", &|state| state.current(PVC, &claim).is_none())
        .await?;
    run.state.send_modify(|state| _ = state.groups.remove(&1));
    run.edit_cluster(json!({ "shards": 2 })).await?;
    run.wait_until(&converged).await
}

#[tokio::test]
async fn blocked_move_yields_to_a_restore_and_an_unlisted_one_is_adopted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = two_shards(&fleet).await?;
    let metrics = std::net::TcpListener::bind((Ipv4Addr::from(fastrand::u32(0x7f10_0000..0x7ff0_0000)), 0))?.local_addr()?;
    fleet.operator.flags.lock().unwrap().push(format!("--metrics-listen={metrics}"));
    // A shard that cannot start holds no move back, and can be removed. A foreign budget keeps the operator from creating its pods.
    let metadata = json!({ "name": "prod-s2", "namespace": run.namespace });
    run.rest
        .create(&json!({ "apiVersion": PDB.version, "kind": PDB.name, "metadata": metadata, "spec": {} }))
        .await?;
    run.edit_cluster(json!({ "shards": 3 })).await?;
    run.wait_for_degraded("ObjectNotOwned", "prod-s2").await?;
    pin(&run, Some(0)).await?;
    reach(&run, "Copying", None).await?;
    run.edit_cluster(json!({ "shards": 2 })).await?;
    run.wait_for_event("ShardRemoved", "shard 2").await?;
    run.get(PDB, "prod-s2")?;
    run.wait_for("the Job exists", &|state| job_objects(state) == 3).await?;
    let id = run.get(CLUSTER, PROD)?.at("/status/moves/0/id").clone();
    let blocked = json!({ "id": id, "tenant": "acme", "reason": "WritesTooFast", "message": "lower its rate" });
    start_pod(&run, &run.get(JOB, MOVE_JOB)?, json!({ "blocked": [blocked] })).await?;
    run.wait_for_degraded("MoveBlocked", "WritesTooFast: lower its rate").await?;
    let series = r#"kvfleet_cluster_moves{namespace="run-0000",name="prod",phase="Copying",reason="WritesTooFast"} 1"#;
    for attempt in 0.. {
        let text = scrape(metrics).await?;
        if text.contains(series) {
            break;
        }
        ensure!(attempt < 10, "{text}");
        wait_for_poll(&run).await?;
    }

    run.state.send_modify(seal);
    create_restore(&run, "urgent", json!({})).await?;
    let is_cancelled = |state: &SimState| state.groups[&1].tenants["acme"]["departure"].is_null();
    run.wait_for("the move is cancelled", &is_cancelled).await?;
    fleet.operator.restart();
    run.wait_for("the restore starts", &|state| state.get(JOB, "urgent-restore").is_some())
        .await?;
    ensure!(run.state.borrow().groups[&0].moves.stages.is_empty(), "the restore did not wait");
    reach(&run, "Pending", Some("RestorePending")).await?;
    pin(&run, None).await?;
    run.delete(RESTORE, "urgent").await?;
    run.wait_until(&converged).await?;

    run.state.send_modify(|state| {
        state.groups.get_mut(&1).unwrap().tenants.get_mut("acme").unwrap()["departure"] = json!({ "id": "manual", "to": 0 });
        seal(state);
        leave(state);
    });
    fleet.operator.restart();
    reach(&run, "Finishing", None).await?;
    run.state.send_modify(pass_a_minute);
    run.wait_for("the move is finished", &|state| {
        state.groups[&1].tenants.is_empty() && job_objects(state) == 0
    })
    .await?;
    run.wait_until(&converged).await
}

#[tokio::test]
#[ignore = "slow"]
async fn source_keeps_its_rows_until_the_agent_reports_a_recovery_point() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = two_shards(&fleet).await?;
    for (name, suspend) in [("nightly", false), ("suspended", true)] {
        let repository = json!({ "volume": { "claimName": name } });
        let spec = json!({ "clusterRef": { "name": PROD }, "repository": repository, "suspend": suspend });
        let metadata = json!({ "name": name, "namespace": run.namespace });
        run.rest
            .create(&json!({ "apiVersion": BACKUP.version, "kind": BACKUP.name, "metadata": metadata, "spec": spec }))
            .await?;
    }
    pin(&run, Some(0)).await?;
    reach(&run, "Copying", None).await?;
    run.wait_for("the Job exists", &|state| job_objects(state) == 3).await?;
    run.state.send_modify(seal);
    run.state.send_modify(leave);
    run.state.send_modify(pass_a_minute);
    reach(&run, "Finishing", Some("BackupPending")).await?;
    wait_for_poll(&run).await?;
    ensure!(run.state.borrow().groups[&1].tenants.contains_key("acme"), "the rows were deleted");
    run.wait_for("the Job ends with the copy", &|state| state.get(JOB, MOVE_JOB).is_none())
        .await?;
    let owner = run
        .rest
        .call("GET", &DEPLOYMENT.path(&run.namespace, "nightly-backup"), &Value::Null)
        .await?;
    start_pod(&run, &owner, json!({ "backedUpMoves": { "acme": [0] } })).await?;
    run.wait_for("the move is finished", &|state| state.groups[&1].tenants.is_empty())
        .await
}

#[tokio::test]
#[ignore = "slow"]
async fn hibernation_stops_the_job_of_an_unfinished_move() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = two_shards(&fleet).await?;
    pin(&run, Some(0)).await?;
    run.wait_for("the Job exists", &|state| job_objects(state) == 3).await?;
    // A move whose tenant has left is not cancelled.
    run.state.send_modify(|state| {
        seal(state);
        leave(state);
        state.groups.get_mut(&0).unwrap().moves.stages.clear();
    });
    reach(&run, "Switching", None).await?;
    for hibernated in [true, false] {
        run.edit_cluster(json!({ "maintenance": { "hibernated": hibernated } })).await?;
        run.wait_for("the Job follows the members", &|state| {
            state.get(JOB, MOVE_JOB).is_none() == hibernated
        })
        .await?;
    }
    Ok(())
}

/// Takes the steps of the Job, and lowers `shards` again when the status asks for it.
async fn drive_removal(run: &TestRun<'_>) -> Result<Infallible> {
    loop {
        tokio::time::sleep(USER_INTERVAL).await;
        run.state.send_modify(|state| {
            pass_a_minute(state);
            match state.groups[&1].tenants.get("acme").map(|row| &row["departure"]) {
                Some(departure) if departure.is_object() && departure["left"].is_null() && job_objects(state) == 3 => {
                    seal(state);
                    leave(state);
                }
                Some(_) => {}
                None => state
                    .deletable
                    .extend(state.get(PVC, "data-prod-s1-0").map(|claim| claim.uid().to_owned())),
            }
        });
        if run
            .get(CLUSTER, PROD)
            .is_ok_and(|cluster| cluster["status"].to_string().contains("set it to 2"))
        {
            run.edit_cluster(json!({ "shards": 2 })).await?;
            run.wait_for("the edit is observed", &|state| state.cluster().number("/status/mostShards") == 2)
                .await?;
            run.edit_cluster(json!({ "shards": 1 })).await?;
        }
    }
}

/// Lowers `shards`, and waits until only shard 0 is left and serves the tenant.
async fn remove_shard(run: &TestRun<'_>) -> Result<()> {
    run.edit_cluster(json!({ "shards": 1, "storage": { "retention": { "whenScaled": "Delete" } } }))
        .await?;
    let is_removed = |state: &SimState| {
        for kind in [STS, PDB, POD, PVC, CONFIG_MAP] {
            ensure!(state.all(kind).count() == 1, "a {} is left", kind.name);
        }
        ensure!(job_objects(state) == 0, "an object of the Job is left");
        ensure!(state.cluster().is_ready() && state.all(TENANT).all(JsonExt::is_ready) && run.gate.is_open());
        Ok(())
    };
    tokio::select! {
        result = run.wait_until(&is_removed) => result?,
        Err(error) = drive_removal(run) => return Err(error),
    }
    ensure!(
        run.state.borrow().groups[&0].tenants["acme"].number("/origin/moves") == 1,
        "the tenant was not moved"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn shard_is_removed_despite_a_namespace_restore_after_any_step() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = two_shards(&fleet).await?;
    let token = run.get(SECRET, "acme-kv-credentials")?["data"].take();
    with_restores(&run, seeded_rng(), Box::pin(remove_shard(&run))).await?;
    ensure!(run.get(SECRET, "acme-kv-credentials")?["data"] == token);
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn restored_shard_with_retired_claims_must_prove_again_that_it_is_empty() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = two_shards(&fleet).await?;
    fleet.operator.kill();
    run.edit_cluster(json!({ "shards": 1 })).await?;
    let mark = json!({ "metadata": { "annotations": { "kvfleet.dev/retired": "true" } } });
    run.edit(PVC, "data-prod-s1-0", &mark).await?;
    run.restore_namespace().await?;
    fleet.operator.start();
    let shards = |state: &SimState| state.cluster().items("/status/shards").count();
    run.wait_for("a status", &|state| state.cluster().has_reason("QuorumAvailable"))
        .await?;
    ensure!(shards(&run.state.borrow()) == 2, "the pods of shard 1 run without being reported");
    Box::pin(remove_shard(&run)).await
}

#[tokio::test]
#[ignore = "slow"]
async fn restore_keeps_the_only_copy_of_a_move_and_removes_its_job() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = two_shards(&fleet).await?;
    // The move begins without the id of the source's founder, which only status had.
    run.restore_namespace().await?;
    run.wait_until(&converged).await?;
    pin(&run, Some(0)).await?;
    run.wait_for("the Job exists", &|state| job_objects(state) == 3).await?;
    let pod = start_pod(&run, &run.get(JOB, MOVE_JOB)?, json!({})).await?;
    fleet.operator.kill();
    run.state.send_modify(|state| {
        seal(state);
        state.groups.get_mut(&1).unwrap().tenants.clear();
    });
    run.restore_namespace().await?;
    fleet.operator.start();
    let has_copy = |state: &SimState| state.groups[&0].moves.stages.contains_key("acme");
    let is_reported = |state: &SimState| state.cluster().text("/status/moves/0/reason") == "SourceLost";
    run.wait_for("the copy is found", &|state| is_reported(state) || !has_copy(state))
        .await?;
    ensure!(has_copy(&run.state.borrow()), "the only copy was dropped");
    run.wait_for("the Job's objects are deleted", &|state| job_objects(state) == 0)
        .await?;
    let pod = run.rest.call("GET", &pod, &Value::Null).await;
    ensure!(
        pod.ok().is_none_or(|pod| pod.is_deleted()),
        "the restored pod of the Job still runs"
    );

    // Without a pin, nothing in the spec points to the move.
    pin(&run, None).await?;
    run.restore_namespace().await?;
    run.wait_for("the copy is found again", &is_reported).await?;
    wait_for_poll(&run).await?;
    ensure!(
        run.state.borrow().stored_tenant("acme").is_null(),
        "the tenant was created again, empty"
    );
    Ok(())
}
