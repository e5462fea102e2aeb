//! Random edits of both resources. Each is reached, refused at admission by a message that names the field, or told in status and healed
//! by reverting it. The world judges every Ready on the way.

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use futures::future::try_join_all;
use serde_json::{Value, json};

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    objects::{CLUSTER, Json, Kind, TENANT},
    run::Run,
    sizes::{seeded, size},
    world::site::{PROD, Site},
};

const SIDE_BY_SIDE: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Reached,
    /// With this word in the message.
    Refused(&'static str),
    /// It cannot work, and a condition has these words.
    Told(&'static str),
}

/// A field of the spec, and its new value.
type Change = (&'static str, Value);

fn one_of(random: &mut Rng, values: Value) -> Value {
    random.choice(values.items("")).unwrap().clone()
}

fn good(random: &mut Rng, kind: Kind, object: &Value) -> Change {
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
    let (field, values) = random.choice(fields).unwrap();
    (field, one_of(random, values))
}

fn bad(random: &mut Rng, kind: Kind) -> (Change, Fate) {
    let edits = match kind {
        CLUSTER => vec![
            ("/replicas", json!([0, 2, 9]), Fate::Refused("replicas")),
            ("/storage/size", json!(["512Mi"]), Fate::Refused("size")),
            ("/storage/engine", json!(["memory"]), Fate::Refused("engine")),
            ("/storage/storageClassName", json!(["other"]), Fate::Refused("storageClassName")),
            ("/image/tag", json!(["missing"]), Fate::Told("cannot be pulled")),
            ("/image/tag", json!(["crashing"]), Fate::Told("CrashLoopBackOff")),
            ("/nodeSelector/nowhere", json!(["true"]), Fate::Told("cannot be scheduled")),
        ],
        _ => vec![
            ("/clusterRef/name", json!(["other"]), Fate::Refused("clusterRef")),
            ("/tenantName", json!(["other"]), Fate::Refused("tenantName")),
            ("/limits/maxKeyLength", json!([0, 5000]), Fate::Refused("maxKeyLength")),
            ("/limits/maxKeyLength", json!([1025]), Fate::Told("maxKeyLength")),
            ("/credentials/secretName", json!(["prod-ca"]), Fate::Told("prod-ca")),
        ],
    };
    let (field, values, fate) = random.choice(edits).unwrap();
    ((field, one_of(random, values)), fate)
}

fn patch(changes: impl IntoIterator<Item = Change>) -> Value {
    let mut patch = Value::Null;
    for (field, value) in changes {
        *field.split('/').skip(1).fold(&mut patch["spec"], |part, key| &mut part[key]) = value;
    }
    patch
}

async fn transition(run: &Run<'_>, random: &mut Rng) -> Result<Fate> {
    let (kind, name) = if random.u8(..5) < 3 { (CLUSTER, PROD) } else { (TENANT, "acme") };
    let before = run.get(kind, name)?;
    let mut changes: Vec<Change> = (0..random.u8(1..=3)).map(|_| good(random, kind, &before)).collect();
    let mut fate = Fate::Reached;
    if random.u8(..3) == 0 {
        let (change, its_fate) = bad(random, kind);
        changes.push(change);
        fate = its_fate;
    }
    // These only grow.
    let revertible = changes.iter().filter(|(field, _)| !["/storage/size", "/shards"].contains(field));
    let back = patch(revertible.map(|(field, _)| (*field, before["spec"].at(field).clone())));
    let edit = patch(changes);
    let steps = async {
        match (run.edit(kind, name, &edit).await, fate) {
            (Ok(()), Fate::Reached) => {}
            (Ok(()), Fate::Refused(_)) => bail!("it was admitted"),
            (Ok(()), Fate::Told(words)) => {
                run.until_so("status says what is wrong", &|site| tells(site, kind, name, words))
                    .await?;
                run.edit(kind, name, &back).await?;
            }
            (Err(error), _) => match (error.downcast_ref(), fate) {
                (Some(kube::Error::Api(status)), Fate::Refused(word)) => {
                    ensure!(status.code == 422 && status.message.contains(word), "{status:?}");
                }
                _ => return Err(error),
            },
        }
        run.until(&converged).await
    };
    steps
        .await
        .with_context(|| format!("{edit}, to be {fate:?}, of {}", before["spec"]))?;
    Ok(fate)
}

fn tells(site: &Site, kind: Kind, name: &str, words: &str) -> bool {
    let object = site.get(kind, name).unwrap();
    let says = |condition: &Value| condition["observedGeneration"] == object.generation() && condition.text("/message").contains(words);
    !object.is_ready() && object.items("/status/conditions").any(says)
}

async fn walk(fleet: &Fleet, number: u64, mut random: Rng) -> Result<Vec<Fate>> {
    let run = Run::serving(fleet, number).await?;
    run.edit_cluster(json!({ "tenancy": { "ceilings": { "limits": { "maxKeyLength": 1024 } } } }))
        .await?;
    run.until(&converged).await?;
    let mut fates = Vec::new();
    for _ in 0..size("KVFLEET_EDITS", 24).div_ceil(SIDE_BY_SIDE) {
        fates.push(transition(&run, &mut random).await?);
    }
    Ok(fates)
}

#[tokio::test]
async fn every_edit_is_reached_or_refused_or_healed_by_reverting_it() -> Result<()> {
    let (fleet, mut random) = (Fleet::start(Route::Proxied).await?, seeded());
    let fates = try_join_all((0..SIDE_BY_SIDE).map(|number| walk(&fleet, number, random.fork())))
        .await?
        .concat();
    let reached = fates.iter().filter(|fate| **fate == Fate::Reached).count();
    let refused = fates.iter().filter(|fate| matches!(fate, Fate::Refused(_))).count();
    println!(
        "{reached} edits reached, {refused} refused, {} told and reverted",
        fates.len() - reached - refused
    );
    Ok(())
}
