//! `make bench NAME=tenants`: measures bulk Tenant creation, edits while another cluster has no quorum, and deletion of populated
//! namespaces. `make bench NAME=promotion` measures the promotion of a standby.
//!
//! Each benchmark runs real members, prints its result and fails if it exceeds its limit.

use std::{
    num::NonZeroUsize,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use kvfleet_e2e::{
    bucket::{self, Bucket},
    chart, kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Probe},
    wait,
};
use serde_json::json;

const MINUTE: Duration = Duration::from_secs(60);
const PASSWORD: &str = "benchmark-0123456789abcdef";

#[derive(Parser)]
struct Arguments {
    benchmarks: Vec<Benchmark>,
    /// Percentage of the full number of objects and edits, for a trial run.
    #[arg(long, default_value_t = 100)]
    percent: usize,
    /// Full number of Tenants that `thousand` creates and `promotion` promotes.
    #[arg(long, default_value = "1000")]
    tenants: NonZeroUsize,
}

#[derive(Clone, Copy, ValueEnum)]
enum Benchmark {
    Thousand,
    Edits,
    /// Delete 25 namespaces while the operator runs.
    Namespaces,
    /// Delete 25 namespaces after `helm uninstall`, then reinstall the chart.
    Uninstalled,
    /// Promote a standby after the loss of its primary.
    Promotion,
}

fn main() -> Result<()> {
    let Arguments {
        benchmarks,
        percent,
        tenants,
    } = Arguments::parse();
    let scale = |full: usize| (full * percent).div_ceil(100);
    for benchmark in benchmarks {
        match benchmark {
            Benchmark::Thousand => create_tenants(scale(tenants.get()))?,
            Benchmark::Promotion => promote(scale(tenants.get()))?,
            Benchmark::Edits => edits(scale(200), scale(100))?,
            Benchmark::Namespaces => delete_namespaces(&create_namespaces(scale(25))?)?,
            Benchmark::Uninstalled => {
                let namespaces = create_namespaces(scale(25))?;
                chart::make("uninstall")?;
                let deleted = delete_namespaces(&namespaces);
                chart::make("install")?;
                deleted?;
            }
        }
    }
    Ok(())
}

/// Applies `count` Tenants through several kubectl processes, because each one is rate-limited.
fn apply_tenants(namespace: &Namespace, count: usize, extra: &str) -> Result<()> {
    apply_tenants_of(namespace, namespace, count, extra)
}

/// Like [`apply_tenants`], for the KvCluster in the namespace `cluster`.
fn apply_tenants_of(cluster: &Namespace, namespace: &Namespace, count: usize, extra: &str) -> Result<()> {
    let all: Vec<String> = (0..count)
        .map(|number| manifest::remote_tenant(&format!("t{number}"), &cluster.name, "prod", extra))
        .collect();
    let arguments = ["-n", &namespace.name, "apply", "--server-side", "-f", "-"];
    in_parallel(all.chunks(250), |part| kubectl::run_with_input(&arguments, &part.join("---\n")))
}

fn in_parallel<T: Send>(parts: impl Iterator<Item = T>, work: impl Fn(T) -> Result<String> + Sync) -> Result<()> {
    thread::scope(|scope| {
        let threads: Vec<_> = parts.map(|part| scope.spawn(|| work(part))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().ok().context("kubectl's thread panicked")?.map(drop))
    })
}

fn await_tenants(namespace: &Namespace, count: usize, reason: &str) -> Result<Duration> {
    wait::until_true(&format!("{count} Tenants report {reason}"), 5 * TIMEOUT, || {
        let table = namespace.kubectl(&["get", "tenants", "--no-headers", "-o", "wide"])?;
        let all = table.split_whitespace().filter(|word| *word == reason).count() == count;
        if !all {
            // Listing without a pause would take CPU from the cluster under test.
            thread::sleep(Duration::from_secs(1));
        }
        Ok(all)
    })
}

fn create_cluster(purpose: &str) -> Result<Namespace> {
    let namespace = Namespace::new(purpose)?;
    namespace.apply(&manifest::cluster("prod", 3))?;
    namespace.ready("kvcluster/prod")?;
    Ok(namespace)
}

fn create_tenants(count: usize) -> Result<()> {
    let namespace = create_cluster("thousand")?;
    let start = Instant::now();
    apply_tenants(&namespace, count, "")?;
    let applied = start.elapsed();
    await_tenants(&namespace, count, "Ready")?;
    let took = start.elapsed();
    println!("{count} Tenants Ready {took:.1?} after the first was applied (applying took {applied:.1?}); limit: 60 s");
    ensure!(took <= MINUTE, "limit exceeded");
    // Wait for the deletion, so that it does not affect the next measurement.
    kubectl::run(&["delete", "namespace", &namespace.name, "--timeout=240s"]).map(drop)
}

/// Sends a request for the key `<prefix><number>` to each tenant in turn, from the probe in `client`, and returns the joined bodies.
/// A request that fails is repeated every second.
fn request_each(cluster: &Namespace, client: &Namespace, count: usize, prefix: &str, options: &str) -> Result<String> {
    let url = |number| {
        format!(
            "url http://prod.{}.svc:8080/api/v1/tenants/t{number}/keys/{prefix}{number}",
            cluster.name
        )
    };
    let urls: Vec<String> = (0..count).map(url).collect();
    let command = format!(
        "-n {} exec --stdin probe -- curl -sS --fail --fail-early --max-time 10 --retry 600 --retry-delay 1 --retry-all-errors \
         --oauth2-bearer {PASSWORD} --config - {options}",
        client.name
    );
    kubectl::run_with_input(&Vec::from_iter(command.split_whitespace()), &urls.join("\n"))
}

/// Measures from the patch to `Force` until every tenant has accepted a write with its old password.
fn promote(count: usize) -> Result<()> {
    let bucket = Bucket::start()?;
    let primary = Namespace::new("primary")?;
    let standby = Namespace::new("standby")?;
    let grant = "  grants: [{name: app, passwordFrom: {name: app, key: password}, rules: [{scopes: [read, write]}]}]";
    primary.apply(&manifest::cluster_with("prod", 3, "  tenancy: {allowedNamespaces: {from: All}}"))?;
    primary.ready("kvcluster/prod")?;
    standby.kubectl(&["create", "secret", "generic", "app", &format!("--from-literal=password={PASSWORD}")])?;
    // Only a Tenant with the same namespace and name adopts the data, so the primary's Tenants are in the standby's namespace.
    apply_tenants_of(&primary, &standby, count, grant)?;
    await_tenants(&standby, count, "Ready")?;
    Probe::start(&standby)?;
    request_each(&primary, &standby, count, "old", "-X PUT -d kept")?;
    bucket.back_up(&primary, "prod")?;
    bucket::await_recovery_point(&primary)?;

    bucket.repository(&standby)?;
    let backup = primary.json(&["get", "kvbackup/prod"])?;
    let from = json!({ "repository": backup.pointer("/spec/repository"), "clusterId": backup.pointer("/status/clusterId") });
    let spec = json!({ "clusterRef": { "name": "prod" }, "from": from, "standby": "Follow" });
    standby.apply(&manifest::cluster_with("prod", 3, "  initialRestore: dr"))?;
    standby.apply(&manifest::resource("KvRestore", "dr", &spec))?;
    standby.check(|| standby.kubectl(&["wait", "--for=condition=Current", "kvrestore/dr", "--timeout=15m"]));

    kubectl::run(&["delete", "namespace", &primary.name, "--timeout=240s"])?;
    standby.kubectl(&["delete", "tenants", "--all", "--wait=false"])?;
    wait::until_true("the primary's Tenants are deleted", 5 * TIMEOUT, || {
        Ok(standby.kubectl(&["get", "tenants", "-o", "name"])?.is_empty())
    })?;
    apply_tenants(&standby, count, grant)?;
    await_tenants(&standby, count, "Standby")?;
    // A real standby's API server does not have the primary's Secrets.
    wait::until_true("the primary's Secrets are deleted", 5 * TIMEOUT, || {
        Ok(!standby.kubectl(&["get", "secrets", "-o", "name"])?.contains("-kv-credentials"))
    })?;

    let start = Instant::now();
    standby.patch("kvrestore/dr", r#"{"spec":{"standby":"Force"}}"#)?;
    request_each(&standby, &standby, 1, "new", "-X PUT -d written")?;
    let first = start.elapsed();
    request_each(&standby, &standby, count, "new", "-X PUT -d written")?;
    let took = start.elapsed();
    let values = request_each(&standby, &standby, count, "old", "--retry 0")?;
    ensure!(values == "kept".repeat(count), "the promoted tenants have other values: {values}");
    standby.ready("kvrestore/dr")?;
    println!("{count} Tenants serve {took:.1?} after the promotion patch (t0 after {first:.1?}); limit: 60 s");
    ensure!(took <= MINUTE, "limit exceeded");
    Ok(())
}

/// Measures each edit from the start of kubectl until the new generation is Ready, which means that every member enforces it.
fn edits(waiting: usize, count: usize) -> Result<()> {
    let lost = create_cluster("lost")?;
    let healthy = Namespace::new("edits")?;
    let (probe, acme) = probe::deploy(&healthy, "prod", 3, "")?;
    apply_tenants(&lost, waiting, "")?;
    await_tenants(&lost, waiting, "Ready")?;
    // The quota keeps the pods from being recreated. The edits start while the operator is still detecting the outage.
    lost.kubectl(&["create", "quota", "none", "--hard=pods=0"])?;
    wait::until_true("the quota is enforced", MINUTE, || {
        Ok(lost.field("quota/none", ".status.hard.pods")? == "0")
    })?;
    lost.kubectl(&["delete", "pod", "prod-s0-0", "prod-s0-1", "--wait=false"])?;
    let mut times = Vec::new();
    thread::scope(|scope| {
        let others = scope.spawn(|| apply_tenants(&lost, waiting, "  quota: {keys: 7}"));
        for keys in 1..=count {
            let start = Instant::now();
            healthy.patch("tenant/acme", &format!(r#"{{"spec":{{"quota":{{"keys":{keys}}}}}}}"#))?;
            healthy.ready("tenant/acme")?;
            times.push(start.elapsed());
            let member = acme.at_pod(&healthy, &format!("prod-s0-{}", keys % 3))?;
            let usage = probe.tenant(&member, "GET", "usage", &[])?.json()?;
            ensure!(
                usage.pointer("/keys/provisioned") == Some(&keys.into()),
                "Ready, but a member reports {usage}"
            );
        }
        others.join().ok().context("kubectl's thread panicked")?
    })?;
    await_tenants(&lost, waiting, "ClusterUnavailable")?;
    times.sort();
    let percentile = |percent: usize| times.get((count * percent).div_ceil(100).saturating_sub(1)).context("no edits");
    let median = percentile(50)?;
    let p99 = percentile(99)?;
    println!("{count} edits alongside {waiting} Tenants without quorum: median {median:.2?}, p99 {p99:.2?}; limit: 2 s");
    ensure!(*p99 <= Duration::from_secs(2), "limit exceeded");
    Ok(())
}

/// Creates namespaces that each hold a cluster, one Tenant per deletion policy, and a Tenant of the next namespace's cluster.
fn create_namespaces(count: usize) -> Result<Vec<Namespace>> {
    let namespaces = (0..count).map(|_| Namespace::new("doomed")).collect::<Result<Vec<_>>>()?;
    for (namespace, next) in namespaces.iter().zip(namespaces.iter().cycle().skip(1)) {
        let small = "  tenancy: {allowedNamespaces: {from: All}}\n  resources: {requests: {cpu: 10m, memory: 64Mi}}";
        let objects = [
            manifest::cluster_with("prod", 1, small),
            manifest::tenant("retained", "prod", ""),
            manifest::tenant("deleted", "prod", "  deletionPolicy: Delete"),
            manifest::remote_tenant("guest", &next.name, "prod", "  deletionPolicy: Delete"),
        ];
        namespace.apply(&objects.join("---\n"))?;
    }
    for namespace in &namespaces {
        await_tenants(namespace, 3, "Ready")?;
    }
    Ok(namespaces)
}

fn delete_namespaces(namespaces: &[Namespace]) -> Result<()> {
    let start = Instant::now();
    let deleted_first = [
        None,
        Some("kvclusters"),
        Some("tenants"),
        Some("rolebindings,secrets"),
        Some("statefulsets,pods"),
    ];
    in_parallel(namespaces.iter().zip(deleted_first.iter().cycle()), |(namespace, first)| {
        if let Some(kinds) = first {
            namespace.kubectl(&["delete", kinds, "--all", "--wait=false"])?;
        }
        kubectl::run(&["delete", "namespace", &namespace.name, "--wait=false"])
    })?;
    let mut arguments = vec!["delete", "namespace", "--ignore-not-found", "--timeout=120s"];
    arguments.extend(namespaces.iter().map(|namespace| namespace.name.as_str()));
    kubectl::run(&arguments)?;
    let took = start.elapsed();
    println!("{} namespaces deleted after {took:.1?}; limit: 60 s", namespaces.len());
    ensure!(took <= MINUTE, "limit exceeded");
    Ok(())
}
