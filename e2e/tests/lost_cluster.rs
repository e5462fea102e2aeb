//! Manifests, the bucket's files and the key recover every tenant after the kind cluster is deleted. `make test-disasters` runs this
//! test, which creates both kind clusters itself.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use kvfleet_e2e::{
    age::Key,
    bucket::{AGENT, Bucket, await_recovery_point},
    chart::script,
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{Credentials, Probe},
    process::PodProcess,
    wait,
};
use serde_json::json;

const TENANTS: [&str; 6] = ["t0", "t1", "t2", "t3", "t4", "t5"];
const KEYS: [&str; 4] = ["kept", "replaced", "deleted", "added"];

/// The body and ETag of each existing record, by tenant and key.
type Records = BTreeMap<(&'static str, &'static str), (String, String)>;

fn create_kind_cluster() -> Result<()> {
    script("dev/cluster/up", &[])?;
    script("dev/cluster/load", &[])?;
    script("dev/cluster/load", &["localhost/kvfleet-probe:dev", "localhost/kvfleet-s3:dev"])?;
    script("dev/cluster/install", &[]).map(drop)
}

/// `extra` holds additional lines of the KvCluster's `spec`.
fn apply_store(namespace: &Namespace, extra: &str) -> Result<()> {
    namespace.apply(&manifest::cluster_with("prod", 1, extra))?;
    namespace.apply(&TENANTS.map(|tenant| manifest::tenant(tenant, "prod", "")).join("---\n"))
}

fn apply_backup(namespace: &Namespace, bucket: &Bucket, key: &Key) -> Result<()> {
    let repository = bucket.repository(namespace)?;
    let encryption = key.encryption(namespace)?;
    let spec = json!({ "clusterRef": { "name": "prod" }, "interval": "1s", "repository": repository, "encryption": encryption });
    namespace.apply(&manifest::resource("KvBackup", "prod", &spec))
}

fn credentials(namespace: &Namespace, tenant: &str) -> Result<Credentials> {
    namespace.ready(&format!("tenant/{tenant}"))?;
    Credentials::of(namespace, tenant)
}

/// Sends the requests, as method and key, for every tenant but the first, which stays empty. Each tenant writes other values.
fn write(namespace: &Namespace, probe: &Probe<'_>, round: u32, requests: &[(&str, &str)]) -> Result<()> {
    for tenant in &TENANTS[1..] {
        let credentials = credentials(namespace, tenant)?;
        for (method, key) in requests {
            let body = format!("{tenant}-{key}-{round}");
            let extra: &[&str] = if *method == "PUT" { &["--body", &body] } else { &[] };
            let response = probe.key(&credentials, method, key, extra)?;
            ensure!(response.status < 300, "{method} {key} of {tenant}: {response:?}");
        }
    }
    Ok(())
}

fn read(namespace: &Namespace, probe: &Probe<'_>) -> Result<Records> {
    let mut records = Records::new();
    for tenant in TENANTS {
        let credentials = credentials(namespace, tenant)?;
        for key in KEYS {
            let response = probe.key(&credentials, "GET", key, &[])?;
            ensure!([200, 404].contains(&response.status), "GET {key} of {tenant}: {response:?}");
            if response.status == 200 {
                records.insert((tenant, key), (response.body, response.headers["etag"].clone()));
            }
        }
    }
    Ok(records)
}

#[test]
fn new_kind_cluster_with_more_shards_recovers_every_tenant() -> Result<()> {
    let cluster = std::env::var("CLUSTER").unwrap_or_default();
    ensure!(
        cluster.ends_with("-lost"),
        "this test deletes the kind cluster $CLUSTER: run `make test-disasters`"
    );
    let folder = tempfile::tempdir()?;
    let key = Key::generate()?;
    let archive = folder.path().join("bucket.tar");

    create_kind_cluster()?;
    let bucket = Bucket::start()?;
    let namespace = Namespace::new("lost")?;
    let before = namespace.check(|| {
        apply_store(&namespace, "  shards: 2")?;
        namespace.ready("kvcluster/prod")?;
        let probe = Probe::start(&namespace)?;
        write(&namespace, &probe, 1, &[("PUT", "kept"), ("PUT", "replaced"), ("PUT", "deleted")])?;
        apply_backup(&namespace, &bucket, &key)?;
        namespace.await_condition("kvbackup/prod", "Current", "True")?;
        // Only increments have these changes.
        write(
            &namespace,
            &probe,
            2,
            &[("PUT", "replaced"), ("DELETE", "deleted"), ("PUT", "added")],
        )?;
        await_recovery_point(&namespace)?;
        let records = read(&namespace, &probe)?;
        // No writer may change the files while they are copied. A drill writes markers.
        namespace.await_condition("kvbackup/prod", "Verified", "True")?;
        let agent = namespace.field_of_pods(AGENT, ".metadata.name")?;
        PodProcess::find(&namespace.name, &agent, "kvbackup")?.signal("STOP")?;
        wait::until("the bucket's files are copied", TIMEOUT, || bucket.save(&archive).map(Some))?;
        Ok(records)
    });
    assert_eq!(before.len(), 15, "{before:?}");

    script("dev/cluster/down", &[])?;
    create_kind_cluster()?;
    let bucket = Bucket::start()?;
    namespace.create()?;
    namespace.check(|| {
        bucket.load(&archive)?;
        apply_store(&namespace, "  shards: 3\n  initialRestore: recover")?;
        apply_backup(&namespace, &bucket, &key)?;
        let spec = json!({ "clusterRef": { "name": "prod" }, "from": { "backupRef": "prod" } });
        namespace.apply(&manifest::resource("KvRestore", "recover", &spec))?;
        namespace.ready("kvcluster/prod")?;
        namespace.ready("kvrestore/recover")?;
        assert_eq!(namespace.field("kvrestore/recover", ".status.restored")?, TENANTS.len().to_string());
        assert_eq!(namespace.field("kvrestore/recover", ".status.records")?, before.len().to_string());
        let probe = Probe::start(&namespace)?;
        assert_eq!(read(&namespace, &probe)?, before);
        write(&namespace, &probe, 3, &[("PUT", "replaced")])?;
        namespace.await_condition("kvbackup/prod", "Verified", "True")
    });
    Ok(())
}
