//! The full benchmark suite: the comparison with the [`peers`], and then the variants of kvfleet, each in several rounds.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, Result};

use super::{
    cluster::{Cluster, System},
    kvfleet::TenantKind,
    launcher::Launcher,
    peers::{self, PeerOptions, Row},
    report::{ReportRow, SuiteReport},
    request::Operation,
    workload::{self, RunStats},
};

#[derive(Clone, Debug, clap::Args)]
pub struct SuiteOptions {
    /// Numbers of clients to measure.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256])]
    pub connections: Vec<usize>,
    /// Number of runs per workload. The median is reported.
    #[arg(long, default_value_t = 3)]
    pub rounds: u32,
    /// Duration of each run in seconds.
    #[arg(long, default_value_t = 5)]
    pub seconds: u64,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000)]
    pub keys: usize,
    /// Number of load generator threads.
    #[arg(long, default_value_t = 2)]
    pub threads: usize,
}

/// An in-memory directory on most Linux systems.
const TMPFS_DIR: &str = "/dev/shm";
/// Title of the table that compares storage engines.
const ENGINES: &str = "storage engines";
/// Number of connections in the tables that compare variants.
const CONNECTIONS: usize = 64;

/// Read consistency levels and write acknowledgement modes.
const CONSISTENCY_MODES: [Operation; 5] = [
    Operation::Gets,
    Operation::Leader,
    Operation::Any,
    Operation::Puts,
    Operation::PutsEverywhere,
];

impl SuiteOptions {
    fn peers(&self) -> PeerOptions {
        let row = |operation, clients| Row { operation, clients };
        let rows = |&clients: &usize| [Operation::Puts, Operation::Gets, Operation::Any].map(|operation| row(operation, clients));
        let batches = row(Operation::Batches, CONNECTIONS);
        PeerOptions {
            only: self.connections.iter().flat_map(rows).chain([batches]).collect(),
            systems: vec![System::Kvfleet, System::Etcd, System::Redis, System::Bare],
            rounds: self.rounds,
            seconds: self.seconds,
            keys: self.keys,
            threads: self.threads,
        }
    }
}

/// Runs all benchmarks that need a running cluster.
pub fn run(launcher: &Launcher, options: &SuiteOptions) -> Result<SuiteReport> {
    let options = options.peers();
    let mut clusters = peers::start(launcher, &options)?;
    let report = peers::measure(&mut clusters, &options)?;
    clusters.retain(|cluster| cluster.system == System::Kvfleet);
    let mut kvfleet = clusters.pop().context("kvfleet was not started")?;

    let mut rows = Vec::new();
    let mut modes: BTreeMap<Operation, Vec<RunStats>> = BTreeMap::new();
    for _ in 0..options.rounds {
        for operation in CONSISTENCY_MODES {
            let stats = workload::measure(&mut kvfleet, &options.workload(operation, CONNECTIONS))?;
            eprintln!("{operation:?} at {CONNECTIONS}: {stats}");
            modes.entry(operation).or_default().push(stats);
        }
    }
    for (operation, runs) in modes {
        rows.push(ReportRow::new("freshness and durability", operation.title(), CONNECTIONS, &runs));
    }

    // Compare one member with three, and the storage engines. The three-member cluster on disk is still running.
    let mut single = launcher.start(System::Kvfleet, 1)?;
    let mut on_tmpfs = launcher.clone();
    on_tmpfs.directory = Some(TMPFS_DIR.into());
    let has_tmpfs = Path::new(TMPFS_DIR).is_dir();
    let mut in_memory = has_tmpfs.then(|| on_tmpfs.start(System::Kvfleet, 3)).transpose()?;
    let (mut cache, _) = launcher.start_kvfleet(3, TenantKind::FullCache, "")?;
    workload::fill(&mut cache, options.keys)?;
    cache.wait_idle()?;
    let mut variants: BTreeMap<(&str, &str, usize), Vec<RunStats>> = BTreeMap::new();
    for _ in 0..options.rounds {
        for connections in [1, CONNECTIONS] {
            let workload = options.workload(Operation::Puts, connections);
            let mut measure = |cluster: &mut Cluster, rows: &[(&'static str, &'static str)]| -> Result<()> {
                let stats = workload::measure(cluster, &workload)?;
                for (section, name) in rows {
                    eprintln!("{name} at {connections}: {stats}");
                    variants.entry((*section, *name, connections)).or_default().push(stats.clone());
                }
                Ok(())
            };
            measure(&mut single, &[("one member and three", "1 member")])?;
            measure(&mut kvfleet, &[("one member and three", "3 members"), (ENGINES, "file")])?;
            if let Some(cluster) = &mut in_memory {
                measure(cluster, &[(ENGINES, "memory")])?;
            }
            measure(&mut cache, &[(ENGINES, "file, and a full cache: each put evicts")])?;
        }
    }
    for ((section, name, connections), runs) in variants {
        rows.push(ReportRow::new(section, name, connections, &runs));
    }
    Ok(SuiteReport { rows, ..report })
}
