//! `make bench-tenants`: many Tenants at once, edits beside a cluster without quorum, and namespaces that are deleted with all in them.
//!
//! Each prints its figure and fails above its bar. Members are real.

use std::{
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::{Namespace, PATIENCE},
    probe, wait,
};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Parser)]
struct Arguments {
    bars: Vec<Bar>,
    /// The share of the full numbers of objects and edits, for a trial.
    #[arg(long, default_value_t = 100)]
    percent: usize,
}

#[derive(Clone, Copy, ValueEnum)]
enum Bar {
    Thousand,
    Edits,
    /// 25 namespaces, with the operator.
    Namespaces,
    /// 25 more, after `helm uninstall`. It installs the chart again.
    Uninstalled,
}

fn main() -> Result<()> {
    let Arguments { bars, percent } = Arguments::parse();
    let share = |full: usize| (full * percent).div_ceil(100);
    for bar in bars {
        match bar {
            Bar::Thousand => thousand(share(1_000))?,
            Bar::Edits => edits(share(200), share(100))?,
            Bar::Namespaces => delete(&fill(share(25))?)?,
            Bar::Uninstalled => {
                let namespaces = fill(share(25))?;
                chart("uninstall")?;
                let deleted = delete(&namespaces);
                chart("install")?;
                deleted?;
            }
        }
    }
    Ok(())
}

/// Through several kubectl processes, because each limits its own rate.
fn apply_tenants(namespace: &Namespace, count: usize, more: &str) -> Result<()> {
    let all: Vec<String> = (0..count)
        .map(|number| manifest::tenant(&format!("t{number}"), "prod", more))
        .collect();
    let arguments = ["-n", &namespace.name, "apply", "--server-side", "-f", "-"];
    side_by_side(all.chunks(250), |part| kubectl::run_with_input(&arguments, &part.join("---\n")))
}

fn side_by_side<T: Send>(parts: impl Iterator<Item = T>, work: impl Fn(T) -> Result<String> + Sync) -> Result<()> {
    thread::scope(|scope| {
        let threads: Vec<_> = parts.map(|part| scope.spawn(|| work(part))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().ok().context("kubectl's thread panicked")?.map(drop))
    })
}

fn await_tenants(namespace: &Namespace, count: usize, reason: &str) -> Result<Duration> {
    wait::until_true(&format!("{count} Tenants say {reason}"), PATIENCE, || {
        let table = namespace.kubectl(&["get", "tenants", "--no-headers", "-o", "wide"])?;
        let all = table.split_whitespace().filter(|word| *word == reason).count() == count;
        if !all {
            // Long lists without a pause would take the processor from what is measured.
            thread::sleep(Duration::from_secs(1));
        }
        Ok(all)
    })
}

fn cluster(purpose: &str) -> Result<Namespace> {
    let namespace = Namespace::new(purpose)?;
    namespace.apply(&manifest::cluster("prod", 3))?;
    namespace.ready("kvcluster/prod")?;
    Ok(namespace)
}

fn thousand(count: usize) -> Result<()> {
    let namespace = cluster("thousand")?;
    let begun = Instant::now();
    apply_tenants(&namespace, count, "")?;
    let applied = begun.elapsed();
    await_tenants(&namespace, count, "Ready")?;
    let took = begun.elapsed();
    println!("{count} Tenants Ready {took:.1?} after the first was applied (applying took {applied:.1?}); bar: 60 s");
    ensure!(took <= MINUTE, "above the bar");
    // So that their deletion is not a part of the next figure.
    kubectl::run(&["delete", "namespace", &namespace.name, "--timeout=240s"]).map(drop)
}

/// From before kubectl starts until Ready is read for the new generation, which says that every member enforces it.
fn edits(waiting: usize, count: usize) -> Result<()> {
    let (lost, healthy) = (cluster("lost")?, Namespace::new("edits")?);
    let (probe, acme) = probe::store(&healthy, "prod", 3, "")?;
    apply_tenants(&lost, waiting, "")?;
    await_tenants(&lost, waiting, "Ready")?;
    // The quota keeps the pods from coming back. The edits begin while the operator finds that out.
    lost.kubectl(&["create", "quota", "none", "--hard=pods=0"])?;
    wait::until_true("the quota holds", MINUTE, || {
        Ok(lost.field("quota/none", ".status.hard.pods")? == "0")
    })?;
    lost.kubectl(&["delete", "pod", "prod-s0-0", "prod-s0-1", "--wait=false"])?;
    let mut times = Vec::new();
    thread::scope(|scope| {
        let others = scope.spawn(|| apply_tenants(&lost, waiting, "  quota: {keys: 7}"));
        for keys in 1..=count {
            let begun = Instant::now();
            healthy.patch("tenant/acme", &format!(r#"{{"spec":{{"quota":{{"keys":{keys}}}}}}}"#))?;
            healthy.ready("tenant/acme")?;
            times.push(begun.elapsed());
            let member = acme.at_pod(&healthy, &format!("prod-s0-{}", keys % 3))?;
            let usage = probe.tenant(&member, "GET", "usage", &[])?.json()?;
            ensure!(
                usage.pointer("/keys/provisioned") == Some(&keys.into()),
                "Ready, but a member says {usage}"
            );
        }
        others.join().ok().context("kubectl's thread panicked")?
    })?;
    await_tenants(&lost, waiting, "ClusterUnavailable")?;
    times.sort();
    let percentile = |percent: usize| times.get((count * percent).div_ceil(100).saturating_sub(1)).context("no edits");
    let (median, p99) = (percentile(50)?, percentile(99)?);
    println!("{count} edits beside {waiting} Tenants without quorum: median {median:.2?}, p99 {p99:.2?}; bar: 2 s");
    ensure!(*p99 <= Duration::from_secs(2), "above the bar");
    Ok(())
}

/// Each namespace has a cluster, a Tenant of either deletion policy, and a Tenant of the next namespace's cluster.
fn fill(count: usize) -> Result<Vec<Namespace>> {
    let namespaces = (0..count).map(|_| Namespace::new("doomed")).collect::<Result<Vec<_>>>()?;
    for (namespace, next) in namespaces.iter().zip(namespaces.iter().cycle().skip(1)) {
        let small = "  tenancy: {allowedNamespaces: {from: All}}\n  resources: {requests: {cpu: 10m}}";
        let objects = [
            manifest::cluster_with("prod", 1, small),
            manifest::tenant("retained", "prod", ""),
            manifest::tenant("deleted", "prod", "  deletionPolicy: Delete"),
            manifest::guest("guest", &next.name, "prod", "  deletionPolicy: Delete"),
        ];
        namespace.apply(&objects.join("---\n"))?;
    }
    for namespace in &namespaces {
        await_tenants(namespace, 3, "Ready")?;
    }
    Ok(namespaces)
}

fn delete(namespaces: &[Namespace]) -> Result<()> {
    let begun = Instant::now();
    let firsts = [
        None,
        Some("kvclusters"),
        Some("tenants"),
        Some("rolebindings,secrets"),
        Some("statefulsets,pods"),
    ];
    side_by_side(namespaces.iter().zip(firsts.iter().cycle()), |(namespace, first)| {
        if let Some(kinds) = first {
            namespace.kubectl(&["delete", kinds, "--all", "--wait=false"])?;
        }
        kubectl::run(&["delete", "namespace", &namespace.name, "--wait=false"])
    })?;
    let mut arguments = vec!["delete", "namespace", "--ignore-not-found", "--timeout=120s"];
    arguments.extend(namespaces.iter().map(|namespace| namespace.name.as_str()));
    kubectl::run(&arguments)?;
    let took = begun.elapsed();
    println!("{} namespaces gone after {took:.1?}; bar: 60 s", namespaces.len());
    ensure!(took <= MINUTE, "above the bar");
    Ok(())
}

fn chart(target: &str) -> Result<()> {
    let status = Command::new("make")
        .args(["--no-print-directory", target])
        .env("KUBECONFIG", kubectl::kubeconfig()?)
        .status()?;
    ensure!(status.success(), "make {target} failed");
    Ok(())
}
