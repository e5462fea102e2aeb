//! A default cluster keeps serving beside a pod that uses all CPU time. This is a separate test binary, because the pod would starve other
//! tests.
#![allow(missing_docs)]

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials, Probe},
};
use serde_json::json;

const BUSY_TIME: Duration = Duration::from_mins(5);
const BUSY_LOOPS: &str = "for _ in 1 2 3 4 5 6 7 8; do (while :; do :; done) < /dev/null > /dev/null 2>&1 & done";

#[test]
fn default_cluster_has_no_failed_write_restart_or_election_beside_busy_loops() -> Result<()> {
    let namespace = Namespace::new("neighbour")?;
    let spec = json!({ "replicas": 3, "storage": { "size": "1Gi" } });
    namespace.apply(&manifest::resource("KvCluster", "store", &spec))?;
    namespace.apply(&manifest::tenant("acme", "store", ""))?;
    namespace.store_ready("store")?;
    let acme = Credentials::of(&namespace, "acme")?;
    // The client must not be the one that starves.
    let probe = Probe::start_with_cpu(&namespace, "100m")?;
    // This request waits until the new Service is routed.
    assert_eq!(probe.tenant(&acme, "GET", "usage", &[])?.status, 200);
    probe::start_pod(&namespace, "busy", &["idle"], None)?;

    let containers = || namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".status.containerStatuses[0].containerID");
    let term = || namespace.field("kvcluster/store", ".status.shards[0].term");
    let containers_before = containers()?;
    let term_before = term()?;
    let load = probe.paced_load(&acme)?;

    namespace.kubectl(&["exec", "busy", "--", "sh", "-c", BUSY_LOOPS])?;
    std::thread::sleep(BUSY_TIME);
    let processes = namespace.kubectl(&["exec", "busy", "--", "sh", "-c", "cat /proc/[0-9]*/stat"])?;
    assert!(processes.matches("(sh) R").count() >= 8, "the loops have ended: {processes}");
    namespace.kubectl(&["delete", "pod", "busy"])?;

    assert_eq!(load.verify()?.failed, 0, "a write failed");
    namespace.ready("kvcluster/store")?;
    assert_eq!(containers()?, containers_before, "a member was restarted");
    assert_eq!(term()?, term_before, "there was an election");
    Ok(())
}
