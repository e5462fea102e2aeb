//! Resources that are deleted or retained with a KvCluster, and their adoption when it is applied again.

use anyhow::Result;
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Credentials},
    wait,
};

/// Deleting a KvCluster retains its volumes and its CA and signing keys. When it is applied again, it serves its data to an old token. The
/// keys are deleted with the last volume, and the namespace terminates.
#[test]
fn volumes_outlive_the_cluster_and_the_namespace_terminates() -> Result<()> {
    let namespace = Namespace::new("deletion")?;
    let (probe, acme) = probe::deploy(&namespace, "deletion", 3, "  deletionPolicy: Delete")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);

    namespace.kubectl(&["delete", "kvcluster", "deletion", "--timeout=60s"])?;
    let remaining = || {
        let kinds = "statefulsets,services,secrets,poddisruptionbudgets,pods";
        let remaining = namespace.kubectl(&["get", kinds, "-l", "app.kubernetes.io/instance=deletion", "-o", "name"])?;
        let mut remaining: Vec<String> = remaining.lines().map(str::to_owned).collect();
        remaining.sort();
        Ok::<_, anyhow::Error>(remaining)
    };
    let keys = ["secret/deletion-ca", "secret/deletion-jwt"];
    wait::until_true("pods, Services and the other Secrets are deleted", TIMEOUT, || {
        Ok(remaining()? == keys)
    })?;
    let claims = namespace.kubectl(&["get", "persistentvolumeclaims", "-o", "name"])?;
    assert_eq!(claims.lines().count(), 3, "the volumes stay: {claims}");

    // The Tenant still exists, so its data was retained and the recreated KvCluster serves it.
    namespace.apply(&manifest::cluster("deletion", 3))?;
    namespace.store_ready("deletion")?;
    assert_eq!(
        probe.key(&acme, "GET", "kept", &[])?.body,
        "x",
        "the old volumes are reused, and the old token is still valid"
    );
    assert_eq!(Credentials::of(&namespace, "acme")?.token, acme.token);

    namespace.kubectl(&["delete", "tenant", "acme", "--timeout=60s"])?;
    namespace.kubectl(&["delete", "kvcluster", "deletion", "--timeout=60s"])?;
    namespace.kubectl(&["delete", "persistentvolumeclaims", "--all", "--timeout=120s"])?;
    wait::until_true("the keys are deleted with the last volume", TIMEOUT, || Ok(remaining()?.is_empty()))?;

    kubectl::run(&["delete", "namespace", &namespace.name, "--timeout=240s"])?;
    Ok(())
}
