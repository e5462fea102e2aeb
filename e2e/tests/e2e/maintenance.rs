//! Maintenance of a whole cluster under write load: rebuild after a quorum loss, CA rotation and hibernation.

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};
use serde_json::json;

const CLUSTER: &str = "kvcluster/prod";

fn followers(namespace: &Namespace) -> Result<Vec<String>> {
    let primary = namespace.primary("prod")?;
    Ok(namespace.voters("prod")?.into_keys().filter(|pod| *pod != primary).collect())
}

/// The primary survives, so every acknowledged write must too. Both followers return with their data, and are a majority of the old group.
#[test]
fn a_lost_quorum_is_rebuilt_once() -> Result<()> {
    let namespace = Namespace::new("rebuild")?;
    let (probe, acme) = probe::deploy(&namespace, "prod", 3, "")?;
    let load = probe.load(&acme, "prod", 2, probe::UNTIL_ENDED)?;
    // Pause, or the operator would restore the pods' image.
    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"paused":true}}}"#)?;
    namespace.await_reason(CLUSTER, "Progressing", "Paused", TIMEOUT)?;
    let survivor = namespace.primary("prod")?;
    let lost = followers(&namespace)?;
    for pod in &lost {
        namespace.kubectl(&["set", "image", &format!("pod/{pod}"), "kvnode=localhost/absent:0"])?;
    }
    wait::until_true("both followers have stopped", TIMEOUT, || {
        let running = namespace.field_of_pods(
            "app.kubernetes.io/instance=prod",
            ".status.containerStatuses[0].state.running.startedAt",
        )?;
        Ok(running.split_whitespace().count() == 1)
    })?;
    let loss = namespace.await_reason(CLUSTER, "Available", "QuorumLost", TIMEOUT)?;
    assert!(!loss.message.contains("spec.rebuild"), "no data is gone: {loss:?}");
    let request_rebuild = |id: &str| {
        let rebuild = json!({ "survivors": [survivor], "acknowledgeDataLoss": id });
        namespace.patch(CLUSTER, &json!({ "spec": { "rebuild": rebuild } }).to_string())
    };
    request_rebuild("another")?;
    assert!(
        namespace
            .await_reason(CLUSTER, "Degraded", "RebuildRefused", TIMEOUT)?
            .message
            .contains("acknowledgeDataLoss")
    );

    request_rebuild(&namespace.field(CLUSTER, ".status.clusterId")?)?;
    let record = || namespace.field(CLUSTER, ".status.shards[0].rebuild");
    wait::until_true("the request is accepted", TIMEOUT, || Ok(record()?.contains("Accepted")))?;
    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"paused":false}}}"#)?;
    let took = wait::until_true("three voters again", TIMEOUT, || {
        Ok(namespace.condition(CLUSTER, "Ready", "True")? && namespace.voters("prod")?.len() == 3)
    })?;
    println!("rebuilt in {took:?}");
    for pod in &lost {
        assert!(
            namespace.kubectl(&["logs", pod])?.contains("rebuilt without it"),
            "{pod} was not fenced"
        );
    }
    namespace.ready("tenant/acme")?;
    load.verify()?;
    let completed = record()?;
    assert!(completed.contains("Completed"), "{completed}");

    for pod in followers(&namespace)? {
        namespace.kubectl(&["delete", "--wait=false", &format!("pvc/data-{pod}"), &format!("pod/{pod}")])?;
    }
    let loss = namespace.await_reason(CLUSTER, "Degraded", "FormationLost", TIMEOUT)?;
    assert!(loss.message.contains("spec.rebuild"), "{loss:?}");
    assert_eq!(record()?, completed, "a leftover spec.rebuild must not start a second rebuild");
    Ok(())
}

/// Rotates the CA on request, and then by deleting its Secret. No member restarts and no write fails.
#[test]
fn ca_is_rotated_under_load() -> Result<()> {
    let namespace = Namespace::new("trust")?;
    let (probe, acme) = probe::deploy(&namespace, "prod", 3, "")?;
    let containers = || namespace.field_of_pods("app.kubernetes.io/instance=prod", ".status.containerStatuses[0].containerID");
    let before = containers()?;
    let load = probe.load(&acme, "trust", 2, probe::UNTIL_ENDED)?;
    let now = manifest::now()?;

    for is_lost in [false, true] {
        let old = namespace.secret("prod-ca")?["tls.crt"].clone();
        if is_lost {
            namespace.kubectl(&["delete", "secret", "prod-ca"])?;
        } else {
            namespace.patch(
                CLUSTER,
                &json!({ "spec": { "maintenance": { "trustRotatedAt": now } } }).to_string(),
            )?;
        }
        let took = wait::until_true("only the new CA is trusted", TIMEOUT, || {
            let new = &namespace.secret("prod-ca")?["tls.crt"];
            Ok(*new != old && namespace.secret("prod-peer-tls")?["ca.crt"] == *new && namespace.condition(CLUSTER, "Ready", "True")?)
        })?;
        println!("rotated in {took:?}");
    }
    assert_eq!(load.verify()?.failed, 0);
    assert_eq!(containers()?, before, "no member was restarted");
    assert_ne!(namespace.field(CLUSTER, ".status.trust.certificatesExpireAt")?, "");

    // Open connections outlive a rotation, so only new ones show that the members trust each other.
    namespace.kubectl(&["delete", "pod", "prod-s0-1"])?;
    wait::until_true("the restarted member reads", TIMEOUT, || {
        Ok(probe.key(&acme.at_pod(&namespace, "prod-s0-1")?, "GET", "absent", &[])?.status == 404)
    })?;
    Ok(())
}

/// Members resume with their ids and claims, with every acknowledged write and with certificates that were reissued meanwhile.
#[test]
fn hibernated_cluster_resumes_with_its_members_and_data() -> Result<()> {
    let namespace = Namespace::new("hibernate")?;
    let (probe, acme) = probe::deploy(&namespace, "prod", 3, "")?;
    let claims = || namespace.kubectl(&["get", "pvc", "-o", "jsonpath={.items[*].metadata.uid}"]);
    let before = (namespace.voters("prod")?, claims()?);
    let load = probe.load(&acme, "prod", 2, probe::UNTIL_ENDED)?;

    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":true}}}"#)?;
    namespace.await_reason(CLUSTER, "Progressing", "Hibernated", TIMEOUT)?;
    assert_eq!(namespace.field_of_pods("app.kubernetes.io/instance=prod", ".metadata.name")?, "");
    assert_eq!(namespace.await_reason(CLUSTER, "Available", "Hibernated", TIMEOUT)?.status, "False");
    assert!(namespace.condition(CLUSTER, "Degraded", "False")?);
    namespace.await_reason("tenant/acme", "Ready", "ClusterHibernated", TIMEOUT)?;
    namespace.patch("secret/prod-peer-tls", r#"{"stringData":{"tls.crt":"unusable"}}"#)?;

    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":false}}}"#)?;
    wait::until_true("the cluster has resumed", TIMEOUT, || {
        assert_ne!(namespace.reason(CLUSTER, "Degraded")?, "FormationLost");
        namespace.condition(CLUSTER, "Ready", "True")
    })?;
    namespace.ready("tenant/acme")?;
    assert_eq!((namespace.voters("prod")?, claims()?), before);
    load.verify()?;
    Ok(())
}
