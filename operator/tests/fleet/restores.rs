//! Tests KvRestore and `initialRestore`. The control plane has no Job controller, so the tests create each Job's pod and set its result.

use std::{convert::Infallible, net::Ipv4Addr};

use anyhow::{Context, Result, ensure};
use http_body_util::Full;
use hyper::{Response, body::Bytes, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::backup::{CONSENT_VARIABLE, EXIT_REFUSED, JobConsent, STATUS_PORT};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, DEPLOYMENT, JOB, JsonExt, NETWORK_POLICY, POD, PVC, RESTORE, SECRET, TENANT},
    run::TestRun,
    simulator::{
        FOREIGN,
        certificates::{certificate, file, trusts},
        state::{PROD, SimState},
    },
};

const TRANSFER_SECRET: &str = "prod-transfer-tls";

pub fn repository() -> Value {
    json!({ "s3": { "bucket": "backups", "credentialsSecret": "s3" } })
}

pub async fn create_restore(run: &TestRun<'_>, name: &str, mut spec: Value) -> Result<()> {
    spec["clusterRef"] = json!({ "name": PROD });
    spec["from"]["repository"] = repository();
    run.create(RESTORE, name, spec).await
}

pub async fn wait_for_job(run: &TestRun<'_>, restore: &str, attempt: u64) -> Result<Value> {
    let name = format!("{restore}-restore");
    let is_attempt = |job: &Value| job.number("/metadata/annotations/kvfleet.dev~1attempt") == attempt;
    run.wait_until(&|state| {
        ensure!(
            state.get(JOB, &name).is_some_and(is_attempt),
            "no Job for {:?}",
            state.get(RESTORE, restore)
        );
        Ok(())
    })
    .await?;
    run.get(JOB, &name)
}

pub fn flag<'a>(job: &'a Value, name: &str) -> Option<&'a str> {
    let mut arguments = job.items("/spec/template/spec/containers/0/args");
    arguments.find_map(|argument| argument.as_str()?.strip_prefix(name)?.strip_prefix('='))
}

/// Creates the pod of a Job or Deployment, which serves `report` on a loopback address of its own. Returns the pod's path.
pub async fn start_pod(run: &TestRun<'_>, job: &Value, report: Value) -> Result<String> {
    let address = Ipv4Addr::from(fastrand::u32(0x7f10_0000..0x7ff0_0000));
    let listener = TcpListener::bind((address, STATUS_PORT)).await?;
    let body = Bytes::from(report.to_string());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let respond = service_fn(|_| std::future::ready(Ok::<_, Infallible>(Response::new(Full::new(body.clone())))));
            // The operator closes the connection once it has the response.
            let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), respond).await;
        }
    });
    let path = create_pod(run, job).await?;
    let status = json!({ "status": { "phase": "Running", "podIP": address } });
    run.rest.merge(&format!("{path}/status"), &status).await?;
    Ok(path)
}

/// Creates the pod of a Job or Deployment without starting it. Returns the pod's path.
pub async fn create_pod(run: &TestRun<'_>, job: &Value) -> Result<String> {
    let mut pod = job["spec"]["template"].clone();
    pod["apiVersion"] = json!("v1");
    pod["kind"] = json!("Pod");
    pod["metadata"]["name"] = json!(job.uid());
    pod["metadata"]["namespace"] = json!(run.namespace);
    pod["metadata"]["labels"][FOREIGN] = json!("true");
    let kind = if job["kind"] == DEPLOYMENT.name { DEPLOYMENT } else { JOB };
    pod["metadata"]["ownerReferences"] =
        json!([{ "apiVersion": kind.version, "kind": kind.name, "name": job.name(), "uid": job.uid(), "controller": true }]);
    run.rest.create(&pod).await?;
    Ok(POD.path(&run.namespace, job.uid()))
}

pub async fn end_job(run: &TestRun<'_>, job: &Value, pod: &str, exit_code: u8, report: Value) -> Result<()> {
    let rest = run.rest;
    let now = format!("{:.0}", Timestamp::now());
    let state = json!({ "terminated": { "exitCode": exit_code, "message": report.to_string() } });
    let container = json!({ "name": "kvbackup", "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": state });
    let (phase, types, completed) = match exit_code {
        0 => ("Succeeded", ["SuccessCriteriaMet", "Complete"], Some(&now)),
        _ => ("Failed", ["FailureTarget", "Failed"], None),
    };
    rest.merge(
        &format!("{pod}/status"),
        &json!({ "status": { "phase": phase, "containerStatuses": [container] } }),
    )
    .await?;
    let conditions = types.map(|type_| json!({ "type": type_, "status": "True", "lastTransitionTime": now }));
    let status = json!({ "status": { "startTime": now, "completionTime": completed, "conditions": conditions } });
    rest.merge(&format!("{}/status", JOB.path(&run.namespace, job.name())), &status)
        .await?;
    Ok(())
}

/// Ends `kvbackup` with success. A sidecar keeps the pod and its Job running.
async fn exit_beside_sidecar(run: &TestRun<'_>, pod: &str, report: Value) -> Result<()> {
    let exit = json!({ "terminated": { "exitCode": 0, "message": report.to_string() } });
    let containers = [("injected", json!({ "running": {} })), ("kvbackup", exit)]
        .map(|(name, state)| json!({ "name": name, "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": state }));
    run.rest
        .merge(&format!("{pod}/status"), &json!({ "status": { "containerStatuses": containers } }))
        .await?;
    Ok(())
}

pub async fn fail_job(run: &TestRun<'_>, job: &Value, exit_code: u8, reason: &str) -> Result<()> {
    let report = json!({ "finished": true, "failures": [{ "tenant": "acme", "reason": reason, "message": "the cause" }] });
    end_job(run, job, &start_pod(run, job, json!({})).await?, exit_code, report).await
}

/// Deletes the Job with its pod. By default the API server would orphan the pod.
async fn delete_job(run: &TestRun<'_>, job: &Value) -> Result<()> {
    let options = json!({ "propagationPolicy": "Background" });
    run.rest.call("DELETE", &JOB.path(&run.namespace, job.name()), &options).await?;
    run.wait_for("the Job is deleted", &|state| state.current(JOB, job).is_none()).await
}

pub fn released_tenant(namespace: &str, name: &str) -> Value {
    let config = json!({
        "uid": "lost", "owner": format!("{namespace}/{name}"), "generation": 9, "clusterGeneration": 9, "credentialGeneration": 1,
        "limits": kvfleet_api::tenant::TenantLimits::default(),
    });
    json!({
        "name": name, "id": 77, "state": "Released", "revision": 1, "config": config, "credentialIssuedAt": 0, "usage": { "storage": 9, "keys": 1 },
    })
}

/// Stores a released tenant on a shard, as the commit of a missing tenant does.
pub fn commit_tenant(run: &TestRun<'_>, shard: u64, name: &str) {
    let tenant = released_tenant(&run.namespace, name);
    run.state
        .send_modify(|state| _ = state.groups.get_mut(&shard).unwrap().tenants.insert(name.to_owned(), tenant));
}

/// Erases the KvCluster's status while the operator is down, and waits until it is rebuilt.
pub async fn erase_status(run: &TestRun<'_>) -> Result<()> {
    run.fleet.operator.kill();
    let path = format!("{}/status", CLUSTER.path(&run.namespace, PROD));
    run.rest.merge(&path, &json!({ "status": null })).await?;
    run.wait_for("status is erased", &|state| !state.cluster().is_ready()).await?;
    run.fleet.operator.start();
    run.wait_for("status is rebuilt", &|state| state.cluster().is_ready()).await
}

fn is_waiting(state: &SimState) -> bool {
    !state.cluster().at("/status/initialRestore").is_null()
}

#[tokio::test]
#[ignore = "slow"]
async fn new_cluster_waits_for_its_initial_restore_once() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    run.create(
        CLUSTER,
        PROD,
        json!({ "storage": { "size": "1Gi" }, "shards": 2, "replicas": 1, "initialRestore": "first" }),
    )
    .await?;
    run.create_tenant("acme", "Delete").await?;
    run.wait_for_condition(TENANT, "acme", "Accepted", "Restoring", "KvRestore first")
        .await?;
    run.wait_for("the cluster is ready", &|state| state.cluster().is_ready()).await?;
    erase_status(&run).await?;
    ensure!(is_waiting(&run.state.borrow()), "the wait was lost with the status");
    ensure!(
        run.get(SECRET, TRANSFER_SECRET).is_err(),
        "a certificate was issued without a restore"
    );

    create_restore(&run, "first", json!({})).await?;
    let job = wait_for_job(&run, "first", 0).await?;
    ensure!(flag(&job, "--shards") == Some("2") && flag(&job, "--overwrite").is_none(), "{job}");
    let pod = start_pod(&run, &job, json!({ "total": 2, "restored": 1, "records": 5 })).await?;
    commit_tenant(&run, 1, "acme");
    commit_tenant(&run, 0, "unclaimed");
    run.wait_for("status shows the progress", &|state| {
        state.get(RESTORE, "first").is_some_and(|restore| restore["status"]["records"] == 5)
    })
    .await?;
    run.fixed_point(|state| state.get(SECRET, TRANSFER_SECRET).map(drop).context("there is no certificate"))
        .await?;
    ensure!(
        run.state.borrow().stored_tenant("acme")["state"] == "Released",
        "the tenant was adopted early"
    );
    check_access_of(&run, &job)?;

    let report = json!({ "finished": true, "total": 2, "restored": 2, "records": 9, "expired": 1, "oldestPointMs": 1_800_000_000_500_u64 });
    end_job(&run, &job, &pod, 0, report).await?;
    run.wait_until(&converged).await?;
    let status = run.get(RESTORE, "first")?["status"].clone();
    ensure!(
        status["records"] == 9 && status["oldestPoint"] == "2027-01-15T08:00:00Z",
        "{status}"
    );
    ensure!(run.get(TENANT, "acme")?["status"]["shard"] == 1 && run.state.borrow().stored_tenant("acme")["id"] == 77);
    run.wait_for_event("Completed", "records: 9").await?;
    run.wait_for("the certificate and the marks are removed", &|state| {
        let is_marked = |claim: &Value| !claim.at("/metadata/annotations/kvfleet.dev~1initial-restore").is_null();
        state.get(SECRET, TRANSFER_SECRET).is_none() && !state.all(PVC).any(is_marked)
    })
    .await?;

    let completed = run.get(RESTORE, "first")?;
    delete_job(&run, &job).await?;
    // A restarted operator reconciles every restore, also a completed one.
    erase_status(&run).await?;
    run.fixed_point(converged).await?;
    ensure!(
        run.get(JOB, job.name()).is_err() && run.get(RESTORE, "first")? == completed,
        "a completed restore changed"
    );
    run.delete(RESTORE, "first").await?;
    erase_status(&run).await?;
    run.create_tenant("later", "Retain").await?;
    run.wait_until(&converged).await?;
    let state = run.state.borrow();
    ensure!(!is_waiting(&state) && state.stored_tenant("unclaimed")["state"] == "Released");
    ensure!(state.starts == 2, "a member was restarted");
    Ok(())
}

/// Checks that the members accept the certificate of the Job's pod, and that their NetworkPolicy admits it to the admin port only.
fn check_access_of(run: &TestRun<'_>, job: &Value) -> Result<()> {
    let own = run.get(SECRET, TRANSFER_SECRET)?;
    let members = run.get(SECRET, "prod-peer-tls")?;
    let identity = certificate(&own["data"]).and_then(|own| own.identity).unwrap_or_default();
    ensure!(identity.ends_with("/transfer") && trusts(&members["data"], &own["data"]) && trusts(&own["data"], &members["data"]));
    let selects_pod = |peer: &Value| {
        let labels = peer.at("/podSelector/matchLabels").as_object();
        labels.is_some_and(|labels| {
            labels
                .iter()
                .all(|(key, value)| job["spec"]["template"]["metadata"]["labels"][key] == *value)
        })
    };
    let policy = run.get(NETWORK_POLICY, PROD)?;
    let rules = policy.items("/spec/ingress").filter(|rule| rule.items("/from").any(selects_pod));
    let ports: Vec<u64> = rules
        .flat_map(|rule| rule.items("/ports"))
        .map(|port| port.number("/port"))
        .collect();
    ensure!(ports == [9443], "{ports:?}");
    Ok(())
}

#[tokio::test]
async fn restores_run_one_at_a_time_and_recover_from_failures() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let id = run.state.borrow().cluster().text("/status/clusterId").to_owned();
    run.edit_cluster(json!({ "initialRestore": "a" })).await?;
    create_restore(
        &run,
        "wrong",
        json!({ "acknowledgeDataLoss": "7b0c0000-0000-4000-8000-000000000001" }),
    )
    .await?;
    run.wait_for_condition(RESTORE, "wrong", "Stalled", "WrongCluster", &id).await?;

    let spec =
        json!({ "from": { "identitySecret": "key" }, "acknowledgeDataLoss": id, "tenants": [{ "name": "acme" }, { "name": "gone" }] });
    create_restore(&run, "a", spec).await?;
    let first = wait_for_job(&run, "a", 0).await?;
    ensure!(flag(&first, "--overwrite") == Some(&id), "{first}");
    create_restore(&run, "b", json!({ "tenants": [{ "name": "acme" }] })).await?;
    run.wait_for_condition(RESTORE, "b", "Reconciling", "Waiting", "KvRestore a")
        .await?;
    run.create_tenant("gone", "Retain").await?;
    run.create_tenant("unrelated", "Retain").await?;
    let is_decided = |tenant: &Value| tenant.is_ready() || tenant.items("/status/conditions").any(|one| one["reason"] == "Restoring");
    run.wait_for("the Tenant is placed or waits", &|state| {
        state.get(TENANT, "gone").is_some_and(is_decided)
    })
    .await?;
    ensure!(!run.get(TENANT, "gone")?.is_ready(), "the Tenant was placed during its restore");
    run.wait_for_condition(TENANT, "gone", "Accepted", "Restoring", "KvRestore a")
        .await?;
    run.wait_for_condition(TENANT, "unrelated", "Ready", "Ready", "").await?;
    ensure!(run.get(TENANT, "acme")?.is_ready() && !is_waiting(&run.state.borrow()));

    fail_job(&run, &first, 1, "AccessDenied").await?;
    run.wait_for_event("AccessDenied", "tenant acme: the cause").await?;
    let second = wait_for_job(&run, "a", 1).await?;
    ensure!(flag(&second, "--transfer") == flag(&first, "--transfer") && run.get(JOB, "b-restore").is_err());

    // A refusal ends the wait of the next restore and of the Tenant.
    fail_job(&run, &second, EXIT_REFUSED, "WrongKey").await?;
    run.wait_for_condition(RESTORE, "a", "Stalled", "WrongKey", "identitySecret")
        .await?;
    let other = wait_for_job(&run, "b", 0).await?;
    run.wait_until(&converged).await?;

    let key = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "key", "namespace": run.namespace } });
    fleet.plane.rest.create(&key).await?;
    run.wait_for_condition(RESTORE, "a", "Reconciling", "Waiting", "the Job b-restore")
        .await?;
    fail_job(&run, &other, EXIT_REFUSED, "TenantNotEmpty").await?;
    run.wait_for_condition(RESTORE, "b", "Stalled", "TenantNotEmpty", "acknowledgeDataLoss")
        .await?;
    delete_job(&run, &other).await?;
    let third = wait_for_job(&run, "a", 2).await?;
    let pod = start_pod(&run, &third, json!({})).await?;
    fleet.operator.kill();
    exit_beside_sidecar(&run, &pod, json!({ "finished": true, "total": 2, "restored": 2 })).await?;
    fleet.operator.start();
    run.wait_for("the Job is deleted", &|state| state.current(JOB, &third).is_none())
        .await?;
    let stored = run.rest.call("GET", &RESTORE.path(&run.namespace, "a"), &Value::Null).await?;
    ensure!(stored.is_ready(), "the Job was deleted before its result was stored");
    run.wait_for_condition(RESTORE, "a", "Ready", "Completed", "tenants: 2").await?;
    run.fixed_point(converged).await?;
    let state = run.state.borrow();
    ensure!(state.all(JOB).count() == 0, "a refused or completed restore has a Job");
    ensure!(state.starts == 3, "a member was restarted");
    Ok(())
}

/// Waits for a Job that the operator has created after `previous`.
pub async fn next_owned_job(run: &TestRun<'_>, name: &str, previous: &Value) -> Result<Value> {
    let is_next = |job: &Value| job.uid() != previous.uid() && job.items("/metadata/ownerReferences").count() > 0;
    run.wait_for("a new Job", &|state| state.get(JOB, name).is_some_and(is_next))
        .await?;
    run.get(JOB, name)
}

/// The simulator does not watch the pods of Jobs.
pub async fn is_pod_deleted(run: &TestRun<'_>, path: &str) -> Result<bool> {
    match run.rest.call("GET", path, &Value::Null).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(true),
        pod => Ok(pod?.is_deleted()),
    }
}

pub fn consent_of(job: &Value) -> Result<JobConsent> {
    let mut variables = job.items("/spec/template/spec/containers/0/env");
    let variable = variables.find(|variable| variable["name"] == CONSENT_VARIABLE);
    Ok(serde_json::from_str(variable.context("the Job has no consent")?.text("/value"))?)
}

/// Refuses the Job as kvbackup does without a valid consent, and sets the annotation that status asks for. Returns the next Job.
pub async fn refuse_and_confirm(run: &TestRun<'_>, job: &Value) -> Result<Value> {
    fail_job(run, job, EXIT_REFUSED, "TenantNotEmpty").await?;
    let failures = job.number("/metadata/annotations/kvfleet.dev~1attempt") + 1;
    let token = format!("{}-{failures}", run.get(RESTORE, "undo")?.uid());
    let command = format!("kvrestore undo kvfleet.dev/confirm={token}");
    run.wait_for_condition(RESTORE, "undo", "Stalled", "TenantNotEmpty", &command)
        .await?;
    run.fixed_point(converged).await?;
    ensure!(
        run.get(JOB, job.name())?.uid() == job.uid(),
        "the restore ran again without a confirmation"
    );
    run.edit(
        RESTORE,
        "undo",
        &json!({ "metadata": { "annotations": { "kvfleet.dev/confirm": token } } }),
    )
    .await?;
    let next = next_owned_job(run, job.name(), job).await?;
    ensure!(flag(&next, "--overwrite").is_some() && consent_of(&next)?.confirmed, "{next}");
    ensure!(flag(&next, "--transfer") == flag(job, "--transfer"), "{next}");
    Ok(next)
}

/// `tests/moves/test_repeated_restores.py` checks what kvbackup does with each consent.
#[tokio::test]
async fn returned_restore_overwrites_only_after_a_confirmation() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let id = run.state.borrow().cluster().text("/status/clusterId").to_owned();
    create_restore(&run, "undo", json!({ "acknowledgeDataLoss": id })).await?;
    let first = wait_for_job(&run, "undo", 0).await?;
    ensure!(flag(&first, "--overwrite") == Some(&id) && !consent_of(&first)?.confirmed);
    let comes_back = async |previous: &Value| {
        run.restore_namespace().await?;
        let job = next_owned_job(&run, first.name(), previous).await?;
        ensure!(flag(&job, "--overwrite").is_none(), "a returned restore may overwrite: {job}");
        Ok(job)
    };

    fail_job(&run, &first, EXIT_REFUSED, "PointNotCovered").await?;
    run.wait_for_condition(RESTORE, "undo", "Stalled", "PointNotCovered", "").await?;
    let confirmed = refuse_and_confirm(&run, &comes_back(&first).await?).await?;

    // The running pod and the annotation return too.
    let pod = start_pod(&run, &confirmed, json!({})).await?;
    let job = comes_back(&confirmed).await?;
    ensure!(is_pod_deleted(&run, &pod).await?, "the returned pod keeps running");
    let job = refuse_and_confirm(&run, &job).await?;
    // A confirmation does not cover the next refusal.
    let job = refuse_and_confirm(&run, &job).await?;
    let pod = start_pod(&run, &job, json!({})).await?;
    end_job(&run, &job, &pod, 0, json!({ "finished": true })).await?;
    run.wait_for_condition(RESTORE, "undo", "Ready", "Completed", "").await?;

    // A completed Job does not return, so only the members can recognise the restore.
    run.restore_namespace().await?;
    let last = next_owned_job(&run, job.name(), &job).await?;
    let consent = consent_of(&last)?;
    ensure!(flag(&last, "--transfer") == flag(&first, "--transfer") && !consent.confirmed && consent.id != consent_of(&first)?.id);
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn ca_rotation_waits_for_the_backup_agent_while_there_is_one() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let metadata = json!({ "name": "daily", "namespace": run.namespace });
    let spec = json!({ "clusterRef": { "name": PROD }, "repository": repository(), "suspend": true });
    let backup = json!({ "apiVersion": CLUSTER.version, "kind": "KvBackup", "metadata": metadata, "spec": spec });
    fleet.plane.rest.create(&backup).await?;
    run.wait_for("the certificate is issued", &|state| state.get(SECRET, "prod-backup-tls").is_some())
        .await?;
    let loaded = run.get(SECRET, "prod-backup-tls")?["data"].clone();
    ensure!(
        certificate(&loaded)
            .and_then(|own| own.identity)
            .is_some_and(|identity| identity.ends_with("/backup"))
    );

    run.delete(SECRET, "prod-ca").await?;
    run.wait_for("the rotation waits for the agent", &|state| {
        let step = state.cluster().text("/status/trust/rotation");
        step.starts_with("step 1 of 3") && step.contains("the pods of backups and restores")
    })
    .await?;
    let written = run.get(SECRET, "prod-backup-tls")?;
    let members = run.get(SECRET, "prod-peer-tls")?;
    ensure!(file(&written["data"], "ca.crt") == file(&members["data"], "ca.crt") && written["data"] != loaded);
    ensure!(
        trusts(&loaded, &members["data"]) && trusts(&members["data"], &loaded),
        "the agent is cut off"
    );

    let path = format!("/apis/{}/namespaces/{}/kvbackups/daily", CLUSTER.version, run.namespace);
    fleet.plane.rest.call("DELETE", &path, &Value::Null).await?;
    run.wait_for("the certificate is deleted", &|state| {
        state.get(SECRET, "prod-backup-tls").is_none()
    })
    .await?;
    run.wait_until(&converged).await
}
