//! Tenants move, and their shards are removed. This is a separate test binary because it kills the operator for all namespaces.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::{thread, time::Duration};

use anyhow::{Result, ensure};
use kvfleet_e2e::{
    bucket::{Bucket, await_recovery_time},
    manifest,
    namespace::{Namespace, TIMEOUT},
    operator,
    probe::{self, Credentials, Probe},
    wait,
};
use serde_json::{Value, json};

const CLUSTER: &str = "kvcluster/prod";
/// Each tenant starts on the shard of its index.
const TENANTS: [&str; 3] = ["t0", "t1", "t2"];
/// Each surplus shard keeps a tenant's rows for a minute after the move, and is removed a minute later.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(600);
/// Bounds the keys that a load of several minutes has to read back.
const WRITES_PER_SECOND: u32 = 50;

/// The value and the ETag of the key `marker`, for each tenant.
type Markers = Vec<(String, String)>;

/// A cluster with one member and one tenant per shard, and the tenants' first tokens.
struct Store<'a> {
    namespace: &'a Namespace,
    probe: Probe<'a>,
    tenants: Vec<Credentials>,
}

fn pins(shards: &[usize]) -> Value {
    let pin = |(tenant, shard)| json!({ "tenant": tenant, "shard": shard });
    json!({ "placement": TENANTS.iter().zip(shards).map(pin).collect::<Vec<_>>() })
}

impl<'a> Store<'a> {
    fn deploy(namespace: &'a Namespace, shards: usize) -> Result<Self> {
        let placement = Vec::from_iter(0..shards);
        let spec = format!("  shards: {shards}\n  tenancy: {}", pins(&placement));
        namespace.apply(&manifest::cluster_with("prod", 1, &spec))?;
        // The other shards start only after the first has formed.
        namespace.await_field(CLUSTER, ".status.shards[1].index", "1")?;
        namespace.ready(CLUSTER)?;
        let mut tenants = Vec::new();
        for name in &TENANTS[..shards] {
            namespace.apply(&manifest::tenant(name, "prod", ""))?;
            namespace.ready(&format!("tenant/{name}"))?;
            tenants.push(Credentials::of(namespace, name)?);
        }
        let probe = Probe::start(namespace)?;
        let store = Store { namespace, probe, tenants };
        store.await_placement(&placement)?;
        Ok(store)
    }

    fn edit(&self, shards: usize, pinned: &[usize]) -> Result<()> {
        let change = json!({ "spec": { "shards": shards, "tenancy": pins(pinned) } });
        self.namespace.patch(CLUSTER, &change.to_string())
    }

    fn await_placement(&self, shards: &[usize]) -> Result<()> {
        for (name, shard) in TENANTS.iter().zip(shards) {
            let description = format!("{name} is on shard {shard} in {}", self.namespace.name);
            let took = wait::until_true(&description, REMOVAL_TIMEOUT, || {
                Ok(self.namespace.field(&format!("tenant/{name}"), ".status.shard")? == shard.to_string())
            })?;
            println!("{description} after {took:?}");
        }
        Ok(())
    }

    /// Edits the cluster, and runs `steps` while a move has begun and cannot advance, because a quota rejects the pod of its Job.
    fn during_move<T>(&self, shards: usize, pinned: &[usize], steps: impl FnOnce() -> Result<T>) -> Result<T> {
        let namespace = self.namespace;
        namespace.kubectl(&["create", "quota", "no-pods", "--hard=pods=0"])?;
        namespace.await_field("resourcequota/no-pods", ".status.hard.pods", "0")?;
        self.edit(shards, pinned)?;
        wait::until_true("a move is Copying", TIMEOUT, || {
            Ok(namespace.field(CLUSTER, ".status.moves[*].phase")?.contains("Copying"))
        })?;
        let result = steps()?;
        namespace.kubectl(&["delete", "resourcequota/no-pods"])?;
        Ok(result)
    }

    fn await_one_shard(&self) -> Result<()> {
        let namespace = self.namespace;
        let took = wait::until_true("only shard 0 remains", REMOVAL_TIMEOUT, || {
            let found = [
                namespace.field(CLUSTER, ".status.shards[*].index")?,
                namespace.field(CLUSTER, ".status.moves[*].phase")?,
                namespace.field("statefulsets,jobs", ".items[*].metadata.name")?,
                namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".metadata.name")?,
            ];
            ensure!(
                found == ["0", "", "prod-s0", "prod-s0-0"],
                "shards, moves, workloads and pods: {found:?}"
            );
            Ok(true)
        })?;
        println!("only shard 0 remains in {} after {took:?}", namespace.name);
        namespace.ready(CLUSTER).map(drop)
    }

    /// Requests the key `marker`, and returns the body and the ETag. Repeats the request only while the tenant is throttled or unavailable.
    fn request(&self, tenant: &Credentials, method: &str, extra: &[&str]) -> Result<(String, String)> {
        let description = format!("{method} {}/keys/marker", tenant.endpoint);
        let (response, _) = wait::until(&description, TIMEOUT, || {
            let response = self.probe.key(tenant, method, "marker", extra)?;
            ensure!(![429, 503, 504].contains(&response.status), "{response:?}");
            Ok(Some(response))
        })?;
        ensure!(response.status < 300, "{description}: {response:?}");
        Ok((response.body, response.headers["etag"].clone()))
    }

    fn write(&self, text: &str) -> Result<Markers> {
        let put = |(name, tenant)| {
            let value = format!("{name}-{text}");
            let (_, etag) = self.request(tenant, "PUT", &["--body", &value])?;
            Ok((value, etag))
        };
        TENANTS.iter().zip(&self.tenants).map(put).collect()
    }

    fn read_at(&self, pod: &str) -> Result<Markers> {
        let get = |tenant: &Credentials| self.request(&tenant.at_pod(self.namespace, pod)?, "GET", &[]);
        self.tenants.iter().map(get).collect()
    }

    /// Writes the markers, and returns them with a time at which the backup has them.
    fn back_up(&self, text: &str) -> Result<(String, Markers)> {
        let markers = self.write(text)?;
        Ok((await_recovery_time(self.namespace)?, markers))
    }
}

#[test]
fn three_shards_shrink_to_one_and_grow_again_under_writes() -> Result<()> {
    let namespace = Namespace::new("shrink")?;
    namespace.check(|| {
        let store = Store::deploy(&namespace, 3)?;
        let secrets = || Result::<Vec<_>>::from_iter(TENANTS.map(|name| namespace.secret(&format!("{name}-kv-credentials"))));
        let first_secrets = secrets()?;
        let markers = store.write("first")?;
        let first_pod = namespace.pod_field("prod-s0-0", ".metadata.uid")?;
        let mut loads = Vec::new();
        for (name, tenant) in TENANTS.iter().zip(&store.tenants) {
            namespace.set_rate(name, WRITES_PER_SECOND)?;
            // A load fails on a 401.
            loads.push(store.probe.load(tenant, name, 1, probe::UNTIL_ENDED)?);
        }

        store.during_move(1, &[], || operator::signal(&operator::active()?, "KILL"))?;
        store.await_placement(&[0, 0, 0])?;
        store.await_one_shard()?;
        assert_eq!(store.read_at("prod-s0-0")?, markers);
        assert_eq!(secrets()?, first_secrets);

        // t1 returns to the shard that its token names, and t0 takes the shard that the token of t2 names.
        let markers = store.write("second")?;
        store.edit(3, &[2, 1, 0])?;
        store.await_placement(&[2, 1, 0])?;
        for (name, mut load) in TENANTS.iter().zip(loads) {
            load.end();
            namespace.set_rate(name, 1_000_000)?;
            load.verify()?;
        }
        wait::until_true("all moves have ended", REMOVAL_TIMEOUT, || {
            Ok(namespace.field(CLUSTER, ".status.moves[*].phase")?.is_empty())
        })?;
        namespace.ready(CLUSTER)?;
        for pod in ["prod-s0-0", "prod-s1-0", "prod-s2-0"] {
            assert_eq!(store.read_at(pod)?, markers, "at {pod}");
        }
        store.write("third")?;
        assert_eq!(secrets()?, first_secrets);
        assert_eq!(namespace.pod_field("prod-s0-0", ".metadata.uid")?, first_pod);
        namespace.await_field(CLUSTER, ".status.tenants", "3")
    });
    Ok(())
}

/// The restores run after the tenant's first shard has been removed.
#[test]
fn every_tenant_is_restored_to_times_before_during_and_after_a_move() -> Result<()> {
    let bucket = Bucket::start()?;
    let namespace = Namespace::new("move-restore")?;
    namespace.check(|| {
        let store = Store::deploy(&namespace, 2)?;
        bucket.back_up(&namespace, "prod")?;

        let before = store.back_up("before")?;
        let copying = store.during_move(2, &[0, 0], || store.back_up("copying"))?;
        store.await_placement(&[0, 0])?;
        // The target may have no full copy at this time.
        let switched = (manifest::now()?, copying.1.clone());
        thread::sleep(Duration::from_secs(1));
        let finishing = store.back_up("finishing")?;
        store.edit(1, &[])?;
        store.await_one_shard()?;
        let after = store.back_up("after")?;
        namespace.await_condition("kvbackup/prod", "Current", "True")?;

        let cluster_id = namespace.field(CLUSTER, ".status.clusterId")?;
        for (name, (time, markers)) in [
            ("before", before),
            ("copying", copying),
            ("switched", switched),
            ("finishing", finishing),
            ("after", after),
        ] {
            store.write("overwritten")?;
            let spec = json!({
                "clusterRef": { "name": "prod" }, "from": { "backupRef": "prod" }, "time": time, "acknowledgeDataLoss": cluster_id,
            });
            namespace.apply(&manifest::resource("KvRestore", name, &spec))?;
            let took = namespace.ready(&format!("kvrestore/{name}"))?;
            println!("KvRestore {name} returned to {time} in {took:?}");
            assert_eq!(store.read_at("prod-s0-0")?, markers, "KvRestore {name}");
        }
        Ok(())
    });
    Ok(())
}
