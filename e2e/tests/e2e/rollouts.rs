//! Rolling restarts: on request, under load, and with an image that does not exist.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result};
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Credentials, Probe},
    wait,
};

/// Returns the value at `jsonpath` for each pod of a three-member cluster.
fn pod_fields(namespace: &Namespace, cluster: &str, jsonpath: &str) -> Result<BTreeMap<String, String>> {
    let pods = (0..3).map(|ordinal| format!("{cluster}-s0-{ordinal}"));
    pods.map(|pod| {
        let value = namespace.pod_field(&pod, jsonpath)?;
        Ok((pod, value))
    })
    .collect()
}

/// All three members restart on request under write load, the primary last. No acknowledged write is lost.
#[test]
fn members_restart_on_request() -> Result<()> {
    let namespace = Namespace::new("rollout")?;
    let probe = Probe::start(&namespace)?;
    // Other tests can stall a member for longer than the default timeout. After an election, another member would rightly be last.
    namespace.apply(&manifest::cluster_with("rolled", 3, "  replication: {electionTimeout: 5s}"))?;
    namespace.apply(&manifest::tenant("acme", "rolled", ""))?;
    namespace.store_ready("rolled")?;
    let acme = Credentials::of(&namespace, "acme")?;
    let before = pod_fields(&namespace, "rolled", ".metadata.uid")?;
    let load = probe.load(&acme, "rollout", 8, probe::UNTIL_ENDED)?;
    let primary = namespace.primary("rolled")?;

    let now = manifest::now()?;
    let edit = format!(r#"{{"spec":{{"maintenance":{{"restartedAt":"{now}"}}}}}}"#);
    namespace.patch("kvcluster/rolled", &edit)?;
    let (_, took) = wait::until("three new pods, and Ready", TIMEOUT, || {
        // A pod may be missing while it is recreated.
        let Ok(after) = pod_fields(&namespace, "rolled", ".metadata.uid") else {
            return Ok(None);
        };
        let are_new = after.iter().all(|(pod, uid)| !uid.is_empty() && before.get(pod) != Some(uid));
        Ok((are_new && namespace.condition("kvcluster/rolled", "Ready", "True")?).then_some(()))
    })?;
    println!("three members restarted in {took:?}");
    let created = pod_fields(&namespace, "rolled", ".metadata.creationTimestamp")?;
    let last = created.values().max().context("three pods")?;
    assert_eq!(
        created.get(&primary),
        Some(last),
        "the primary {primary} restarts last: {created:?}"
    );

    load.verify()?;
    Ok(())
}

/// A nonexistent image is rolled out to only one member, and the others keep serving. Reverting the field repairs that member
/// automatically.
#[test]
fn a_wrong_image_stops_at_one_member() -> Result<()> {
    let namespace = Namespace::new("image")?;
    let (probe, acme) = probe::deploy(&namespace, "revert", 3, "")?;
    let template = || namespace.field("statefulset/revert-s0", ".spec.template.spec.containers[0].image");
    let image = template()?;
    namespace.await_field("kvcluster/revert", ".status.shards[0].image", &image)?;
    let before = pod_fields(&namespace, "revert", ".metadata.uid")?;
    let load = probe.load(&acme, "image", 1, probe::UNTIL_ENDED)?;

    namespace.patch("kvcluster/revert", r#"{"spec":{"image":{"tag":"nope"}}}"#)?;
    let stuck = namespace
        .await_reason("kvcluster/revert", "Degraded", "RolloutStuck", TIMEOUT)?
        .message;
    assert!(stuck.contains(":nope") && stuck.contains("cannot be pulled"), "{stuck}");
    assert_eq!(
        template()?,
        image,
        "a pod that is lost now must be recreated with the working image"
    );
    assert!(namespace.condition("kvcluster/revert", "Available", "True")?);
    let meanwhile = pod_fields(&namespace, "revert", ".metadata.uid")?;
    let changed: Vec<_> = meanwhile.iter().filter(|(pod, uid)| before.get(*pod) != Some(uid)).collect();
    assert_eq!(changed.len(), 1, "{before:?} {meanwhile:?}");

    namespace.patch("kvcluster/revert", r#"{"spec":{"image":null}}"#)?;
    let took = wait::until_true("all members run the previous image", Duration::from_secs(30), || {
        namespace.condition("kvcluster/revert", "Ready", "True")
    })?;
    println!("recovered in {took:?}");
    assert_eq!(template()?, image);
    let after = pod_fields(&namespace, "revert", ".metadata.uid")?;
    let untouched = before.iter().filter(|(pod, uid)| after.get(*pod) == Some(uid)).count();
    assert_eq!(untouched, 2, "no healthy member was restarted: {before:?} {after:?}");
    load.verify()?;
    Ok(())
}

/// Manual changes to the StatefulSet are reverted, and an unaffected pod keeps running.
#[test]
fn stateful_set_edits_are_reverted() -> Result<()> {
    let namespace = Namespace::new("set")?;
    namespace.apply(&manifest::cluster("edited", 1))?;
    namespace.ready("kvcluster/edited")?;
    let set = "statefulset/edited-s0";
    let spec = namespace.field(set, ".spec")?;
    let pod = namespace.pod_field("edited-s0-0", ".metadata.uid")?;
    let added = r#"{"spec":{"minReadySeconds":5,"template":{"spec":{"nodeSelector":{"no":"where"}}}}}"#;
    let edits: [&[&str]; 5] = [
        &["patch", set, "-p", added],
        &["set", "env", set, "KVNODE_LOG_LEVEL=trace"],
        &["set", "image", set, "kvnode=nope"],
        &["delete", set, "--cascade=orphan"],
        &["scale", set, "--replicas=2"],
    ];
    for edit in edits {
        namespace.kubectl(edit)?;
        wait::until_true(&edit.join(" "), TIMEOUT, || {
            Ok(namespace.field(set, ".spec").is_ok_and(|now| now == spec))
        })?;
    }
    namespace.ready("kvcluster/edited")?;
    assert_eq!(namespace.pod_field("edited-s0-0", ".metadata.uid")?, pod);
    Ok(())
}

/// Fences the primary. Another member takes over, and the pod stays unchanged and out of service until the field is removed.
#[test]
fn a_fenced_member_votes_and_does_not_serve() -> Result<()> {
    let namespace = Namespace::new("fence")?;
    namespace.apply(&manifest::cluster("fenced", 3))?;
    let cluster = "kvcluster/fenced";
    namespace.ready(cluster)?;
    let pod = namespace.primary("fenced")?;
    let before = pod_fields(&namespace, "fenced", ".metadata.uid")?;

    namespace.patch(
        cluster,
        &format!(r#"{{"spec":{{"podLabels":{{"a":"b"}},"maintenance":{{"fencedMembers":["{pod}"]}}}}}}"#),
    )?;
    wait::until_true("another member leads, and the fenced one is not ready", TIMEOUT, || {
        Ok(namespace.primary("fenced")? != pod && namespace.pod_field(&pod, ".status.containerStatuses[0].ready")? == "false")
    })?;
    namespace.await_reason(cluster, "Degraded", "MemberFenced", TIMEOUT)?;
    assert!(namespace.voters("fenced")?.contains_key(&pod));

    namespace.patch(cluster, r#"{"spec":{"podLabels":null,"maintenance":{"fencedMembers":null}}}"#)?;
    namespace.ready(cluster)?;
    assert_eq!(
        pod_fields(&namespace, "fenced", ".metadata.uid")?,
        before,
        "no pod is restarted while a member is fenced"
    );
    Ok(())
}
