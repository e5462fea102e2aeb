//! Holds up a KvRestore for every reason, and then applies its manifest again. No Job of the second object may replace records.
//!
//! The members are simulated and have no records. `tests/backups/test_stalled_restores.py` runs such Jobs against real ones.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::backup::{EXIT_REFUSED, POD_UID_VARIABLE, approval_note};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{BACKUP, CLUSTER, JOB, JsonExt, POD, RESTORE, SECRET},
    restores::{consent_of, create_pod, end_job, fail_job, flag, next_owned_job, refuse_and_confirm, repository, start_pod, wait_for_job},
    run::TestRun,
    simulator::{
        FOREIGN,
        state::{PROD, SimState},
    },
};

const OTHER_ID: &str = "7b0c0000-0000-4000-8000-000000000001";
/// Reasons of Ready that report progress or success, and those of a standby, which replaces no records.
const NO_OBSTACLE: [&str; 4] = ["Completed", "Loading", "Following", "Promoting"];

#[derive(Clone, Copy, Debug)]
enum Obstacle {
    /// The Job reports the reason.
    Failure,
    /// The fifth attempt is interrupted.
    Interruptions,
    MissingBackup,
    /// The pod cannot start.
    MissingSecret,
    /// A Job of someone else has the name.
    ForeignJob,
    Pause,
    /// The pod of a new shard cannot start.
    UnavailableShard,
    EarlierRestore,
    /// `into` in the initial restore.
    InitialInto,
    OtherCluster,
}

const CASES: &[(&str, Obstacle)] = &[
    ("NoBackup", Obstacle::MissingBackup),
    ("PodBlocked", Obstacle::MissingSecret),
    ("ApplyFailed", Obstacle::ForeignJob),
    ("Waiting", Obstacle::Pause),
    ("Waiting", Obstacle::UnavailableShard),
    ("Waiting", Obstacle::EarlierRestore),
    ("InvalidSpec", Obstacle::InitialInto),
    ("WrongCluster", Obstacle::OtherCluster),
    ("TooManyAttempts", Obstacle::Interruptions),
    ("AccessDenied", Obstacle::Failure),
    ("AmbiguousSource", Obstacle::Failure),
    ("ClusterUnavailable", Obstacle::Failure),
    ("Damaged", Obstacle::Failure),
    ("InsufficientSpace", Obstacle::Failure),
    ("Internal", Obstacle::Failure),
    ("InvalidArgument", Obstacle::Failure),
    ("LevelTooLow", Obstacle::Failure),
    ("NoBackup", Obstacle::Failure),
    ("OtherOwner", Obstacle::Failure),
    ("PointNotCovered", Obstacle::Failure),
    ("RepositoryUnreachable", Obstacle::Failure),
    ("TargetNotFound", Obstacle::Failure),
    ("TenantNotEmpty", Obstacle::Failure),
    ("WrongKey", Obstacle::Failure),
];

/// Finds the reasons in the source of the controller, because they are constants that nothing enumerates.
#[test]
fn every_reason_of_a_restore_has_a_case() -> Result<()> {
    let mut named = BTreeSet::new();
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/restore"))? {
        let path = entry?.path();
        if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("standby")) {
            continue;
        }
        let source = std::fs::read_to_string(path)?;
        let words = source.split(|letter: char| !letter.is_ascii_alphanumeric() && !"_:".contains(letter));
        let constants = words.filter_map(|word| word.strip_prefix("Reason::"));
        named.extend(constants.map(|constant| constant.replace('_', "")));
    }

    let covered = CASES.iter().map(|(reason, _)| *reason).chain(NO_OBSTACLE);
    assert_eq!(named, covered.map(str::to_uppercase).collect());
    Ok(())
}

/// Starts a cluster with more fields of its spec. Returns the spec of a restore that replaces records.
async fn start_cluster(run: &TestRun<'_>, mut spec: Value) -> Result<Value> {
    spec["storage"] = json!({ "size": "1Gi" });
    spec["replicas"] = json!(1);
    run.create(CLUSTER, PROD, spec).await?;
    run.wait_for("the cluster is ready", &|state| state.cluster().is_ready()).await?;
    let id = run.get(CLUSTER, PROD)?["status"]["clusterId"].take();
    Ok(json!({ "clusterRef": { "name": PROD }, "from": { "repository": repository() }, "acknowledgeDataLoss": id }))
}

async fn wait_for_reason(run: &TestRun<'_>, name: &str, reason: &str, fragment: &str) -> Result<()> {
    run.wait_for_condition(RESTORE, name, "Ready", reason, fragment).await
}

/// Deletes a KvRestore, and waits until its Job is collected.
async fn delete_restore(run: &TestRun<'_>, name: &str) -> Result<()> {
    let uid = run.get(RESTORE, name)?.uid().to_owned();
    run.delete(RESTORE, name).await?;
    let is_own = |job: &Value| job.text("/metadata/ownerReferences/0/uid") == uid;
    run.wait_for("the Job is collected", &|state| !state.all(JOB).any(is_own)).await
}

async fn create_backup(run: &TestRun<'_>) -> Result<()> {
    let spec = json!({ "clusterRef": { "name": PROD }, "repository": repository(), "suspend": true });
    let metadata = json!({ "name": "daily", "namespace": run.namespace });
    let backup = json!({ "apiVersion": BACKUP.version, "kind": BACKUP.name, "metadata": metadata, "spec": spec });
    run.rest.create(&backup).await?;
    Ok(())
}

/// Creates a pod that waits for a Secret.
async fn block_pod(run: &TestRun<'_>, job: &Value) -> Result<String> {
    let pod = create_pod(run, job).await?;
    let state = json!({ "waiting": { "reason": "CreateContainerConfigError", "message": "secret \"s3\" not found" } });
    let container = json!({ "name": "kvbackup", "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": state });
    let status = json!({ "status": { "phase": "Pending", "containerStatuses": [container] } });
    run.rest.merge(&format!("{pod}/status"), &status).await?;
    Ok(pod)
}

async fn create_foreign_job(run: &TestRun<'_>, name: &str) -> Result<()> {
    let pod = json!({ "restartPolicy": "Never", "containers": [{ "name": "other", "image": "other" }] });
    let metadata = json!({ "name": name, "namespace": run.namespace, "labels": { FOREIGN: "true" } });
    let job = json!({ "apiVersion": JOB.version, "kind": JOB.name, "metadata": metadata, "spec": { "template": { "spec": pod } } });
    run.rest.create(&job).await?;
    Ok(())
}

/// Creates the KvRestore, waits until it reports `reason`, deletes it and removes the obstacle. Returns its spec.
async fn hold_up(run: &TestRun<'_>, name: &str, mut spec: Value, reason: &str, obstacle: Obstacle) -> Result<Value> {
    let job_name = format!("{name}-restore");
    let mut fragment = "";
    match obstacle {
        Obstacle::Failure | Obstacle::Interruptions | Obstacle::MissingSecret => {}
        Obstacle::MissingBackup => spec["from"] = json!({ "backupRef": "daily" }),
        Obstacle::ForeignJob => create_foreign_job(run, &job_name).await?,
        Obstacle::Pause => {
            run.edit_cluster(json!({ "maintenance": { "paused": true } })).await?;
            run.wait_for("the pause", &|state| state.cluster().has_reason("Paused")).await?;
            fragment = "maintenance.paused";
        }
        Obstacle::UnavailableShard => {
            run.edit_cluster(json!({ "shards": 2, "image": { "tag": "missing" } })).await?;
            fragment = "not all shards";
        }
        Obstacle::EarlierRestore => {
            run.create(RESTORE, "a-first", spec.clone()).await?;
            wait_for_job(run, "a-first", 0).await?;
            fragment = "comes first";
        }
        Obstacle::InitialInto => spec["tenants"] = json!([{ "name": "acme", "into": "copy" }]),
        Obstacle::OtherCluster => spec["acknowledgeDataLoss"] = json!(OTHER_ID),
    }
    run.create(RESTORE, name, spec.clone()).await?;

    match obstacle {
        Obstacle::Failure => fail_job(run, &wait_for_job(run, name, 0).await?, EXIT_REFUSED, reason).await?,
        Obstacle::Interruptions => {
            let job = wait_for_job(run, name, 0).await?;
            wait_for_reason(run, name, "Waiting", "is starting").await?;
            // Four real attempts would wait for 150 s.
            let earlier = json!({ "count": 0, "interrupted": 4, "lastTime": job["metadata"]["creationTimestamp"], "inputsHash": "" });
            let path = format!("{}/status", RESTORE.path(&run.namespace, name));
            run.rest.merge(&path, &json!({ "status": { "failedAttempts": earlier } })).await?;
            fail_job(run, &job, 1, "Internal").await?;
        }
        Obstacle::MissingSecret => drop(block_pod(run, &wait_for_job(run, name, 0).await?).await?),
        _ => {}
    }
    wait_for_reason(run, name, reason, fragment).await?;
    delete_restore(run, name).await?;

    match obstacle {
        Obstacle::MissingBackup => create_backup(run).await?,
        Obstacle::ForeignJob => {
            let options = json!({ "propagationPolicy": "Background" });
            run.rest.call("DELETE", &JOB.path(&run.namespace, &job_name), &options).await?;
        }
        Obstacle::Pause => run.edit_cluster(json!({ "maintenance": { "paused": false } })).await?,
        Obstacle::UnavailableShard => {
            run.allow_deletion(POD);
            run.edit_cluster(json!({ "image": { "tag": "1.0.0" } })).await?;
        }
        Obstacle::EarlierRestore => delete_restore(run, "a-first").await?,
        Obstacle::InitialInto => {
            run.edit_cluster(json!({ "initialRestore": null })).await?;
            let is_released = |state: &SimState| state.cluster().at("/status/initialRestore").is_null();
            run.wait_for("the cluster does not wait", &is_released).await?;
        }
        _ => {}
    }
    Ok(spec)
}

async fn check_case(fleet: &Fleet, shared: &(TestRun<'_>, Value), number: u64, reason: &str, obstacle: Obstacle) -> Result<()> {
    let name = format!("undo-{number}");
    let own;
    let (run, spec) = match obstacle {
        Obstacle::InitialInto | Obstacle::UnavailableShard => {
            let run = TestRun::new(fleet, number).await?;
            let initial = matches!(obstacle, Obstacle::InitialInto).then_some(&name);
            let spec = start_cluster(&run, json!({ "initialRestore": initial })).await?;
            own = (run, spec);
            &own
        }
        _ => shared,
    };
    let spec = hold_up(run, &name, spec.clone(), reason, obstacle).await?;

    run.create(RESTORE, &name, spec).await?;
    if matches!(obstacle, Obstacle::OtherCluster) {
        wait_for_reason(run, &name, reason, "").await?;
        ensure!(run.get(JOB, &format!("{name}-restore")).is_err(), "the restore has a Job");
    } else {
        let job = wait_for_job(run, &name, 0).await?;
        let overwrites = flag(&job, "--overwrite").is_some() || consent_of(&job)?.expires_ms > 0;
        if overwrites {
            delete_restore(run, &name).await?;
            bail!("the KvRestore that was created again may replace records");
        }
    }
    delete_restore(run, &name).await
}

#[tokio::test]
async fn restore_that_is_created_again_has_no_consent_whatever_held_it_up() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = start_cluster(&run, json!({})).await?;
    let shared = (run, spec);

    let mut failures = Vec::new();
    for (number, (reason, obstacle)) in (1..).zip(CASES) {
        if let Err(error) = Box::pin(check_case(&fleet, &shared, number, reason, *obstacle)).await {
            failures.push(format!("{reason}, {obstacle:?}: {error:#}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Returns a function that reads the operator's note for the pod at this path.
async fn approval(run: &TestRun<'_>, job: &Value, pod: &str) -> Result<impl Fn(&SimState) -> Option<bool> + use<>> {
    let pod = run.rest.call("GET", pod, &Value::Null).await?;
    let variable = pod.items("/spec/containers/0/env").find(|own| own["name"] == POD_UID_VARIABLE);
    let field = variable.map(|variable| variable.text("/valueFrom/fieldRef/fieldPath"));
    ensure!(field == Some("metadata.uid"), "the pod does not know its uid");

    let transfer = flag(job, "--transfer").context("the Job has no transfer")?;
    let note = (transfer.to_owned(), approval_note(pod.uid()));
    Ok(move |state: &SimState| state.groups[&0].notes.get(&note)?.as_str()?.parse().ok())
}

async fn wait_for_approval(run: &TestRun<'_>, job: &Value, pod: &str) -> Result<bool> {
    let approval = approval(run, job, pod).await?;
    run.wait_for("a note for the pod", &|state| approval(state).is_some()).await?;
    approval(&run.state.borrow()).context("the note is gone")
}

/// The cluster's controller writes the Job's certificate while the pod starts, so a healthy pod can have such an event.
#[tokio::test]
async fn warning_of_a_pod_is_reported_only_if_it_does_not_start_soon() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = start_cluster(&run, json!({})).await?;
    run.create(RESTORE, "undo", spec).await?;
    let job = wait_for_job(&run, "undo", 0).await?;

    let before_creation = Timestamp::now().as_second();
    let path = create_pod(&run, &job).await?;
    let pod = run.rest.call("GET", &path, &Value::Null).await?;
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": { "name": "mount", "namespace": run.namespace },
        "type": "Warning", "reason": "FailedMount", "message": "secret not found", "lastTimestamp": format!("{:.0}", Timestamp::now()),
        "involvedObject": { "apiVersion": "v1", "kind": "Pod", "namespace": run.namespace, "name": pod.name(), "uid": pod.uid() },
    });
    let events = format!("/api/v1/namespaces/{}/events", run.namespace);
    run.rest.call("POST", &events, &event).await?;

    wait_for_reason(&run, "undo", "PodBlocked", "secret not found").await?;
    let age = Timestamp::now().as_second() - before_creation;
    ensure!(age >= 15, "the pod was reported as blocked after {age} s");
    Ok(())
}

#[tokio::test]
async fn only_a_running_pod_with_a_valid_consent_is_approved() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let mut spec = start_cluster(&run, json!({})).await?;
    spec["from"]["identitySecret"] = json!("key");
    run.create(RESTORE, "undo", spec).await?;

    // A pod that has not started gets no approval, and neither does its copy after a namespace restore.
    let first = wait_for_job(&run, "undo", 0).await?;
    let pod = block_pod(&run, &first).await?;
    wait_for_reason(&run, "undo", "PodBlocked", "").await?;
    ensure!(approval(&run, &first, &pod).await?(&run.state.borrow()).is_none());
    ensure!(run.get(RESTORE, "undo")?["status"]["consent"]["recorded"] == true);
    fleet.operator.kill();
    run.restore_namespace().await?;
    let running = json!({ "status": { "phase": "Running" } });
    run.rest.merge(&format!("{pod}/status"), &running).await?;
    let returned = approval(&run, &first, &pod).await?;
    fleet.operator.start();
    let second = next_owned_job(&run, first.name(), &first).await?;
    ensure!(flag(&second, "--overwrite").is_none() && returned(&run.state.borrow()).is_none());

    // A confirmation is approved, and so is the retry of an interrupted Job.
    let confirmed = refuse_and_confirm(&run, &second).await?;
    let pod = start_pod(&run, &confirmed, json!({})).await?;
    ensure!(wait_for_approval(&run, &confirmed, &pod).await?);
    run.fixed_point(converged).await?;
    end_job(&run, &confirmed, &pod, 137, json!({})).await?;
    let retry = next_owned_job(&run, first.name(), &confirmed).await?;
    let pod = start_pod(&run, &retry, json!({})).await?;
    ensure!(wait_for_approval(&run, &retry, &pod).await?);

    // A stalled restore continues by itself, but without its consent.
    let refusal = json!({ "finished": true, "failures": [{ "reason": "WrongKey", "message": "the cause" }] });
    end_job(&run, &retry, &pod, EXIT_REFUSED, refusal).await?;
    wait_for_reason(&run, "undo", "WrongKey", "").await?;
    let key = json!({ "apiVersion": SECRET.version, "kind": SECRET.name, "metadata": { "name": "key", "namespace": run.namespace } });
    run.rest.create(&key).await?;
    let continued = next_owned_job(&run, first.name(), &retry).await?;
    ensure!(flag(&continued, "--overwrite").is_none(), "a stalled restore may replace records");
    Ok(())
}

#[tokio::test]
async fn pod_is_rejected_if_the_consent_ends_before_it_starts() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = start_cluster(&run, json!({})).await?;
    run.create(RESTORE, "undo", spec).await?;
    let job = wait_for_job(&run, "undo", 0).await?;
    wait_for_reason(&run, "undo", "Waiting", "is starting").await?;

    // A running operator would replace the Job before its pod starts.
    fleet.operator.kill();
    let path = format!("{}/status", RESTORE.path(&run.namespace, "undo"));
    let expired = json!({ "status": { "consent": { "expiresAt": "2020-01-01T00:00:00Z" } } });
    run.rest.merge(&path, &expired).await?;
    let pod = start_pod(&run, &job, json!({})).await?;
    fleet.operator.start();
    ensure!(!wait_for_approval(&run, &job, &pod).await?, "a pod is approved after the hour");
    Ok(())
}
