//! `make bench NAME=tenants`: measures bulk Tenant creation, edits while another cluster has no quorum, and deletion of populated
//! namespaces.
//!
//! Each benchmark runs real members, prints its result and fails if it exceeds its limit.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use kvfleet_e2e::{
    chart, kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Parser)]
struct Arguments {
    benchmarks: Vec<Benchmark>,
    /// Percentage of the full number of objects and edits, for a trial run.
    #[arg(long, default_value_t = 100)]
    percent: usize,
}

#[derive(Clone, Copy, ValueEnum)]
enum Benchmark {
    Thousand,
    Edits,
    /// Delete 25 namespaces while the operator runs.
    Namespaces,
    /// Delete 25 namespaces after `helm uninstall`, then reinstall the chart.
    Uninstalled,
}

fn main() -> Result<()> {
    let Arguments { benchmarks, percent } = Arguments::parse();
    let scale = |full: usize| (full * percent).div_ceil(100);
    for benchmark in benchmarks {
        match benchmark {
            Benchmark::Thousand => create_tenants(scale(1_000))?,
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
    let all: Vec<String> = (0..count)
        .map(|number| manifest::tenant(&format!("t{number}"), "prod", extra))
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
    wait::until_true(&format!("{count} Tenants report {reason}"), TIMEOUT, || {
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

/// Measures each edit from the start of kubectl until the new generation is Ready, which means that every member enforces it.
fn edits(waiting: usize, count: usize) -> Result<()> {
    let (lost, healthy) = (create_cluster("lost")?, Namespace::new("edits")?);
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
    let (median, p99) = (percentile(50)?, percentile(99)?);
    println!("{count} edits alongside {waiting} Tenants without quorum: median {median:.2?}, p99 {p99:.2?}; limit: 2 s");
    ensure!(*p99 <= Duration::from_secs(2), "limit exceeded");
    Ok(())
}

/// Creates namespaces that each hold a cluster, one Tenant per deletion policy, and a Tenant of the next namespace's cluster.
fn create_namespaces(count: usize) -> Result<Vec<Namespace>> {
    let namespaces = (0..count).map(|_| Namespace::new("doomed")).collect::<Result<Vec<_>>>()?;
    for (namespace, next) in namespaces.iter().zip(namespaces.iter().cycle().skip(1)) {
        let small = "  tenancy: {allowedNamespaces: {from: All}}\n  resources: {requests: {cpu: 10m}}";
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
