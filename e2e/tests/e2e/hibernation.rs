//! Hibernation and resumption under write load.

use anyhow::Result;
use kvfleet_e2e::{
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};

const CLUSTER: &str = "kvcluster/sleepy";

/// Members resume with their ids and claims, with every acknowledged write and with certificates that were reissued meanwhile.
#[test]
fn hibernated_cluster_resumes_with_its_members_and_data() -> Result<()> {
    let namespace = Namespace::new("hibernate")?;
    let (probe, acme) = probe::deploy(&namespace, "sleepy", 3, "")?;
    let claims = || namespace.kubectl(&["get", "pvc", "-o", "jsonpath={.items[*].metadata.uid}"]);
    let before = (namespace.voters("sleepy")?, claims()?);
    let load = probe.load(&acme, "sleepy", 2, probe::UNTIL_ENDED)?;

    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":true}}}"#)?;
    namespace.await_reason(CLUSTER, "Progressing", "Hibernated", TIMEOUT)?;
    assert_eq!(namespace.field_of_pods("app.kubernetes.io/instance=sleepy", ".metadata.name")?, "");
    assert_eq!(namespace.await_reason(CLUSTER, "Available", "Hibernated", TIMEOUT)?.status, "False");
    assert!(namespace.condition(CLUSTER, "Degraded", "False")?);
    namespace.await_reason("tenant/acme", "Ready", "ClusterHibernated", TIMEOUT)?;
    namespace.patch("secret/sleepy-peer-tls", r#"{"stringData":{"tls.crt":"unusable"}}"#)?;

    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":false}}}"#)?;
    wait::until_true("the cluster has resumed", TIMEOUT, || {
        assert_ne!(namespace.reason(CLUSTER, "Degraded")?, "FormationLost");
        namespace.condition(CLUSTER, "Ready", "True")
    })?;
    namespace.ready("tenant/acme")?;
    assert_eq!((namespace.voters("sleepy")?, claims()?), before);
    load.verify()?;
    Ok(())
}
