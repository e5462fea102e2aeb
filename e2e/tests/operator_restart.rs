//! A restarted operator reconciles every existing cluster and Tenant. This is a separate test binary because it interrupts the operator for
//! all namespaces.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{kubectl, manifest, namespace::Namespace, wait};

#[test]
fn every_cluster_and_tenant_is_reconciled_after_a_restart() -> Result<()> {
    let namespace = Namespace::new("restart")?;
    let clusters = ["one", "two", "three"];
    for cluster in clusters {
        namespace.apply(&manifest::cluster(cluster, 1))?;
        namespace.apply(&manifest::tenant(&format!("t-{cluster}"), cluster, ""))?;
    }
    let objects = clusters.map(|cluster| [format!("kvcluster/{cluster}"), format!("tenant/t-{cluster}")]);
    for object in objects.as_flattened() {
        namespace.ready(object)?;
    }
    let operator = "app.kubernetes.io/name=kvfleet-operator";
    for level in ["debug", "info"] {
        kubectl::run(&["--namespace", "kvfleet-system", "delete", "pod", "-l", operator, "--timeout=60s"])?;
        for [cluster, tenant] in &objects {
            namespace.patch(cluster, &format!(r#"{{"spec":{{"logging":{{"level":"{level}"}}}}}}"#))?;
            let keys = 1_000 + level.len();
            namespace.patch(tenant, &format!(r#"{{"spec":{{"quota":{{"keys":{keys}}}}}}}"#))?;
        }
        for object in objects.as_flattened() {
            wait::until_true(&format!("{object} is reconciled"), Duration::from_secs(60), || {
                let object = namespace.json(&["get", object])?;
                Ok(object["metadata"]["generation"] == object["status"]["observedGeneration"])
            })?;
        }
    }
    Ok(())
}
