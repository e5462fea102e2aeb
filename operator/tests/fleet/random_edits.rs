//! Applies random edits to a KvCluster and a Tenant. Each edit is applied, rejected at admission with a message that names the field, or
//! reported in status and fixed by reverting it. The simulator verifies every `Ready` condition along the way.

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use futures::future::try_join_all;
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, ObjectKind, TENANT},
    params::seeded_rng,
    run::TestRun,
    simulator::state::{PROD, SimState},
};

const CONCURRENCY: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Applied,
    /// Admission rejects the edit with a message that contains this text.
    Rejected(&'static str),
    /// The edit is admitted but cannot work, and a condition's message contains this text.
    Reported(&'static str),
}

/// A JSON pointer into the spec, and the new value.
type Change = (&'static str, Value);

fn one_of(rng: &mut Rng, values: Value) -> Value {
    rng.choice(values.items("")).unwrap().clone()
}

fn valid_change(rng: &mut Rng, kind: ObjectKind, object: &Value) -> Change {
    let gibibytes: u64 = object.text("/spec/storage/size").trim_end_matches("Gi").parse().unwrap_or_default();
    let fields = match kind {
        CLUSTER => vec![
            ("/replicas", json!([1, 3, 5, 7])),
            ("/image/tag", json!(["1.0.0", "1.0.1", "1.0.2", null])),
            ("/logging/level", json!(["debug", "warn", null])),
            ("/storage/size", json!([format!("{}Gi", gibibytes + 1)])),
            ("/shards", json!([2])),
            ("/service/type", json!(["ClusterIP", "NodePort"])),
            ("/networkPolicy/enabled", json!([true, false])),
            ("/inheritedMetadata/labels/team", json!(["one", "other", null])),
            ("/logging/format", json!(["text", "json"])),
            ("/limits/scanItems", json!([1, 1000, null])),
            ("/resources/requests/memory", json!(["256Mi", "1Gi", null])),
            ("/storage/retention/whenDeleted", json!(["Retain", "Delete"])),
            ("/storage/retention/whenScaled", json!(["Retain", "Delete"])),
            ("/tenancy/defaults/quota/keys", json!([10, 500, null])),
        ],
        _ => vec![
            ("/quota/keys", json!([1, 5000, null])),
            ("/limits/maxKeyLength", json!([1, 64, 1024, null])),
            ("/access", json!(["ReadWrite", "ReadOnly", "Suspended"])),
            ("/eviction", json!(["Reject", "LeastRecentlyUsed"])),
            ("/deletionPolicy", json!(["Retain", "Delete"])),
            ("/credentials/secretName", json!(["one", "other", null])),
        ],
    };
    let (field, values) = rng.choice(fields).unwrap();
    (field, one_of(rng, values))
}

fn invalid_change(rng: &mut Rng, kind: ObjectKind) -> (Change, Outcome) {
    let edits = match kind {
        CLUSTER => vec![
            ("/replicas", json!([0, 2, 9]), Outcome::Rejected("replicas")),
            ("/storage/size", json!(["512Mi"]), Outcome::Rejected("size")),
            ("/storage/engine", json!(["memory"]), Outcome::Rejected("engine")),
            ("/storage/storageClassName", json!(["other"]), Outcome::Reported("storageClassName")),
            ("/image/tag", json!(["missing"]), Outcome::Reported("cannot be pulled")),
            ("/image/tag", json!(["crashing"]), Outcome::Reported("CrashLoopBackOff")),
            ("/nodeSelector/nowhere", json!(["true"]), Outcome::Reported("cannot be scheduled")),
        ],
        _ => vec![
            ("/clusterRef/name", json!(["other"]), Outcome::Rejected("clusterRef")),
            ("/tenantName", json!(["other"]), Outcome::Rejected("tenantName")),
            ("/limits/maxKeyLength", json!([0, 9000]), Outcome::Rejected("maxKeyLength")),
            ("/limits/maxKeyLength", json!([1025]), Outcome::Reported("maxKeyLength")),
            ("/credentials/secretName", json!(["prod-ca"]), Outcome::Reported("prod-ca")),
        ],
    };
    let (field, values, outcome) = rng.choice(edits).unwrap();
    ((field, one_of(rng, values)), outcome)
}

fn patch(changes: impl IntoIterator<Item = Change>) -> Value {
    let mut patch = Value::Null;
    for (field, value) in changes {
        *field.split('/').skip(1).fold(&mut patch["spec"], |part, key| &mut part[key]) = value;
    }
    patch
}

async fn apply_random_edit(run: &TestRun<'_>, rng: &mut Rng) -> Result<Outcome> {
    let (kind, name) = if rng.u8(..5) < 3 { (CLUSTER, PROD) } else { (TENANT, "acme") };
    let before = run.get(kind, name)?;
    let mut changes: Vec<Change> = (0..rng.u8(1..=3)).map(|_| valid_change(rng, kind, &before)).collect();
    let mut outcome = Outcome::Applied;
    if rng.u8(..3) == 0 {
        let (change, expected) = invalid_change(rng, kind);
        changes.push(change);
        outcome = expected;
    }
    // These fields cannot be decreased.
    let revertible = changes.iter().filter(|(field, _)| !["/storage/size", "/shards"].contains(field));
    let revert = patch(revertible.map(|(field, _)| (*field, before["spec"].at(field).clone())));
    let edit = patch(changes);
    let steps = async {
        match (run.edit(kind, name, &edit).await, outcome) {
            (Ok(()), Outcome::Applied) => {}
            (Ok(()), Outcome::Rejected(_)) => bail!("the edit was admitted"),
            (Ok(()), Outcome::Reported(fragment)) => {
                run.wait_for("status reports the error", &|state| reports_error(state, kind, name, fragment))
                    .await?;
                run.edit(kind, name, &revert).await?;
            }
            (Err(error), _) => match (error.downcast_ref(), outcome) {
                (Some(kube::Error::Api(status)), Outcome::Rejected(field_name)) => {
                    ensure!(status.code == 422 && status.message.contains(field_name), "{status:?}");
                }
                _ => return Err(error),
            },
        }
        run.wait_until(&converged).await
    };
    steps
        .await
        .with_context(|| format!("edit {edit}, expected outcome {outcome:?}, previous spec {}", before["spec"]))?;
    Ok(outcome)
}

fn reports_error(state: &SimState, kind: ObjectKind, name: &str, fragment: &str) -> bool {
    let object = state.get(kind, name).unwrap();
    let matches_error =
        |condition: &Value| condition["observedGeneration"] == object.generation() && condition.text("/message").contains(fragment);
    !object.is_ready() && object.items("/status/conditions").any(matches_error)
}

async fn random_walk(fleet: &Fleet, number: u64, mut rng: Rng) -> Result<Vec<Outcome>> {
    let run = TestRun::with_tenant(fleet, number).await?;
    run.edit_cluster(json!({ "tenancy": { "ceilings": { "limits": { "maxKeyLength": 1024 } } } }))
        .await?;
    // A cluster without a mode cannot be exposed.
    run.edit_cluster(json!({ "tls": { "mode": "Optional" } })).await?;
    run.wait_until(&converged).await?;
    let mut outcomes = Vec::new();
    for _ in 0..kvfleet_harness::cases::scaled(24_u64).div_ceil(CONCURRENCY) {
        outcomes.push(apply_random_edit(&run, &mut rng).await?);
    }
    Ok(outcomes)
}

#[tokio::test]
async fn every_edit_is_applied_rejected_or_revertible() -> Result<()> {
    let fleet = Fleet::start().await?;
    let mut rng = seeded_rng();
    let outcomes = try_join_all((0..CONCURRENCY).map(|number| random_walk(&fleet, number, rng.fork())))
        .await?
        .concat();
    let applied = outcomes.iter().filter(|outcome| **outcome == Outcome::Applied).count();
    let rejected = outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Rejected(_))).count();
    println!(
        "{applied} edits applied, {rejected} rejected, {} reported and reverted",
        outcomes.len() - applied - rejected
    );
    Ok(())
}
