//! Changes of members and shards under write load. No acknowledged write is lost, and no removed member id is reused.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context, Result};
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials},
    wait,
};

/// Long enough to start five members in sequence on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(240);

fn scale(namespace: &Namespace, cluster: &str, replicas: usize) -> Result<BTreeMap<String, String>> {
    namespace.kubectl(&["scale", &format!("kvcluster/{cluster}"), &format!("--replicas={replicas}")])?;
    let (voters, took) = wait::until(&format!("{replicas} members that vote"), TIMEOUT, || {
        let ready = namespace.condition(&format!("kvcluster/{cluster}"), "Ready", "True")?;
        Ok(Some(namespace.voters(cluster)?).filter(|voters| ready && voters.len() == replicas))
    })?;
    println!("{replicas} members after {took:?}");
    let pods: BTreeSet<String> = (0..replicas).map(|ordinal| format!("{cluster}-s0-{ordinal}")).collect();
    assert_eq!(voters.keys().cloned().collect::<BTreeSet<_>>(), pods);
    Ok(voters)
}

/// Scales 3 → 5 → 3 → 5 under load. The volumes of removed members are retained, and their ids are not reused.
#[test]
fn a_cluster_grows_and_shrinks_under_load() -> Result<()> {
    let namespace = Namespace::new("scaling")?;
    let (probe, acme) = probe::deploy(&namespace, "scaled", 3, "")?;
    let load = probe.load(&acme, "scaling", 8, probe::UNTIL_ENDED)?;

    let three = namespace.voters("scaled")?;
    let five = scale(&namespace, "scaled", 5)?;
    assert!(three.iter().all(|(pod, id)| five.get(pod) == Some(id)), "{three:?} {five:?}");
    let shrunk = scale(&namespace, "scaled", 3)?;
    assert_eq!(shrunk, three);
    wait::until_true("two pods are deleted", TIMEOUT, || {
        let pods = namespace.kubectl(&["get", "pods", "-l", "app.kubernetes.io/name=kvnode", "-o", "name"])?;
        Ok(pods.lines().count() == 3)
    })?;
    let claims = namespace.kubectl(&["get", "pvc", "-o", "name"])?;
    assert_eq!(claims.lines().count(), 5, "the volumes stay: {claims}");
    let grown = scale(&namespace, "scaled", 5)?;
    for ordinal in [3, 4] {
        let pod = format!("scaled-s0-{ordinal}");
        assert_ne!(grown[&pod], five[&pod], "{pod} reused the id of a removed member");
    }

    load.verify()?;
    namespace.ready("kvcluster/scaled")?;
    Ok(())
}

/// Deletes a claim and its pod under load. The pod returns with an empty volume and joins as a new member.
#[test]
fn a_member_that_lost_its_volume_is_replaced() -> Result<()> {
    let namespace = Namespace::new("volume")?;
    let (probe, acme) = probe::deploy(&namespace, "volume", 3, "")?;
    let before = namespace.voters("volume")?;
    let primary = namespace.primary("volume")?;
    let lost = before.keys().find(|pod| **pod != primary).context("a follower")?.clone();
    let load = probe.load(&acme, "volume", 8, probe::UNTIL_ENDED)?;

    namespace.kubectl(&["delete", "pvc", &format!("data-{lost}"), "--wait=false"])?;
    namespace.kubectl(&["delete", "pod", &lost, "--wait=false"])?;
    let (after, took) = wait::until("the member is replaced", TIMEOUT, || {
        let voters = namespace.voters("volume")?;
        let replaced = voters.len() == 3 && voters.get(&lost).is_some_and(|id| *id != before[&lost]);
        Ok(replaced.then_some(voters))
    })?;
    println!("replaced after {took:?}");
    for (pod, id) in before.iter().filter(|(pod, _)| **pod != lost) {
        assert_eq!(&after[pod], id, "{pod} keeps its id");
    }
    namespace.ready("kvcluster/volume")?;
    load.verify()?;

    // The new member counts towards the quorum: without the original primary, the other two hold all data.
    namespace.kubectl(&["delete", "pod", &primary])?;
    namespace.ready("kvcluster/volume")?;
    Ok(())
}

/// Scales from one shard to two. Nothing is lost or restarted, a new tenant is placed on the new shard, and every pod serves both tenants.
#[test]
fn shard_is_added_under_load_and_every_pod_serves_every_tenant() -> Result<()> {
    let namespace = Namespace::new("shards")?;
    let (probe, acme) = probe::deploy(&namespace, "wide", 3, "")?;
    let untouched = || -> Result<_> {
        Ok((
            namespace.field_of_pods("kvfleet.dev/shard=0", ".metadata.uid")?,
            namespace.field("tenant/acme", ".status.conditions[*].lastTransitionTime")?,
            namespace.field("kvcluster/wide", ".status.conditions[?(@.type=='Available')].lastTransitionTime")?,
            Credentials::of(&namespace, "acme")?.token,
        ))
    };
    let before = untouched()?;
    let load = probe.load(&acme, "growth", 4, probe::UNTIL_ENDED)?;

    namespace.patch("kvcluster/wide", r#"{"spec":{"shards":2}}"#)?;
    namespace.apply(&manifest::tenant("second", "wide", ""))?;
    namespace.ready("tenant/second")?;
    namespace.ready("kvcluster/wide")?;
    assert_eq!(namespace.field("tenant/second", ".status.shard")?, "1");
    load.verify()?;
    assert_eq!(untouched()?, before);

    // Both tenants have the id 1, each on its own shard.
    let second = Credentials::of(&namespace, "second")?;
    for pod in (0..6).map(|number| format!("wide-s{}-{}", number / 3, number % 3)) {
        for (name, tenant) in [("acme", &acme), ("second", &second)] {
            let put = probe.key(&tenant.at_pod(&namespace, &pod)?, "PUT", &pod, &["--body", name])?;
            assert_eq!(put.status, 201, "{name} at {pod}: {put:?}");
            assert_eq!(probe.key(tenant, "GET", &pod, &[])?.body, name);
        }
    }

    // Delete the member that the pod forwards to. `kubectl delete` returns when it has exited.
    let load = probe.load(&second.at_pod(&namespace, "wide-s0-1")?, "forwarded", 4, probe::UNTIL_ENDED)?;
    namespace.kubectl(&["delete", "pod", "wide-s1-1"])?;
    load.verify()?;
    Ok(())
}
