//! The full benchmark suite: measures every workload in several rounds, alternating between the systems.
//!
//! The compared systems all run the whole time, and one is loaded at a time, after the previous one has become idle. Drift in the machine's
//! speed therefore affects all of them equally, and each has the same small overhead from the others' heartbeats.
//! (covers rows 75, 91, 93, 121 of `proof/features.md`)

use std::{collections::BTreeMap, path::Path, time::Duration};

use anyhow::Result;

use super::{
    cluster::{Cluster, System},
    kvfleet::TenantKind,
    launcher::Launcher,
    report::{Comparison, Machine, ReportRow, SuiteReport},
    request::Operation,
    workload::{self, RunStats, Workload},
};

#[derive(Clone, Debug, clap::Args)]
pub struct SuiteOptions {
    /// Numbers of connections to measure.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256])]
    pub connections: Vec<usize>,
    /// Number of runs per workload. The median is reported.
    #[arg(long, env = "BENCH_ROUNDS", default_value_t = 3)]
    pub rounds: u32,
    /// Duration of each run in seconds.
    #[arg(long, env = "BENCH_SECONDS", default_value_t = 5)]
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

struct Series<'a> {
    options: &'a SuiteOptions,
    runs: BTreeMap<(Operation, usize, System), Vec<RunStats>>,
}

impl Series<'_> {
    fn workload(&self, operation: Operation, connections: usize) -> Workload {
        Workload {
            operation,
            connections,
            threads: self.options.threads,
            keys: self.options.keys,
            warm_up: Duration::from_secs(1),
            duration: Duration::from_secs(self.options.seconds),
        }
    }

    fn measure(&mut self, cluster: &mut Cluster, operation: Operation, connections: usize) -> Result<()> {
        let stats = workload::measure(cluster, &self.workload(operation, connections))?;
        eprintln!("{operation:?} at {connections}: {} {stats}", cluster.system.name());
        self.runs.entry((operation, connections, cluster.system)).or_default().push(stats);
        Ok(())
    }

    fn runs_for(&self, operation: Operation, connections: usize, system: System) -> &[RunStats] {
        self.runs.get(&(operation, connections, system)).map_or(&[], Vec::as_slice)
    }

    fn comparisons(&self, operation: Operation) -> BTreeMap<usize, Comparison> {
        let systems = [System::Kvfleet, System::Etcd, System::Bare];
        self.options
            .connections
            .iter()
            .map(|&connections| {
                let runs = systems.map(|system| (system, self.runs_for(operation, connections, system)));
                (
                    connections,
                    Comparison::from_runs(runs.into_iter().filter(|(_, runs)| !runs.is_empty())),
                )
            })
            .collect()
    }
}

/// Runs all benchmarks that need a running cluster.
pub fn run(launcher: &Launcher, options: &SuiteOptions) -> Result<SuiteReport> {
    let mut series = Series {
        options,
        runs: BTreeMap::new(),
    };
    let mut rows = Vec::new();
    let mut systems = [
        launcher.start(System::Kvfleet, 3)?,
        launcher.start(System::Etcd, 3)?,
        launcher.start(System::Bare, 1)?,
    ];
    let mut creates = BTreeMap::new();
    for cluster in systems.iter_mut().filter(|cluster| cluster.system != System::Bare) {
        creates.insert(cluster.system.name().to_owned(), workload::fill(cluster, options.keys)?);
        cluster.wait_idle()?;
    }
    for round in 0..options.rounds {
        eprintln!("round {} of {}", round + 1, options.rounds);
        for &connections in &options.connections {
            for operation in [Operation::Puts, Operation::Gets, Operation::Any] {
                for cluster in &mut systems {
                    // The bare handler supports only reads, and has no consistency levels.
                    if cluster.system != System::Bare || operation == Operation::Any {
                        series.measure(cluster, operation, connections)?;
                    }
                }
            }
        }
    }
    for _ in 0..options.rounds {
        for cluster in systems.iter_mut().filter(|cluster| cluster.system != System::Bare) {
            series.measure(cluster, Operation::Batches, CONNECTIONS)?;
        }
    }
    for system in [System::Kvfleet, System::Etcd] {
        let runs = series.runs_for(Operation::Batches, CONNECTIONS, system);
        rows.push(ReportRow::new("batches of 100 puts", system.name(), CONNECTIONS, runs));
    }
    let [mut kvfleet, etcd, bare] = systems;
    drop((etcd, bare));
    let mut modes: BTreeMap<Operation, Vec<RunStats>> = BTreeMap::new();
    for _ in 0..options.rounds {
        for operation in CONSISTENCY_MODES {
            let stats = workload::measure(&mut kvfleet, &series.workload(operation, CONNECTIONS))?;
            eprintln!("{operation:?} at {CONNECTIONS}: {stats}");
            modes.entry(operation).or_default().push(stats);
        }
    }
    for (operation, runs) in modes {
        rows.push(ReportRow::new("freshness and durability", operation.title(), CONNECTIONS, &runs));
    }
    for operation in Operation::COST_TABLE {
        workload::prepare(&mut kvfleet, operation, options.keys)?;
        let mut runs = Vec::new();
        for _ in 0..options.rounds {
            let stats = workload::measure(&mut kvfleet, &series.workload(operation, CONNECTIONS))?;
            eprintln!("{operation:?} at {CONNECTIONS}: {stats}");
            runs.push(stats);
        }
        rows.push(ReportRow::new("the price of each operation", operation.title(), CONNECTIONS, &runs));
    }

    // Compare one member with three, and the storage engines. The three-member cluster on disk is still running.
    let mut single = launcher.start(System::Kvfleet, 1)?;
    let memory = Some(Path::new(TMPFS_DIR)).filter(|memory| memory.is_dir());
    let mut in_memory = memory
        .map(|memory| launcher.start_on(Some(memory), System::Kvfleet, 3))
        .transpose()?;
    let mut cache = launcher.start_kvfleet(launcher.directory.as_deref(), 3, TenantKind::FullCache)?;
    workload::fill(&mut cache, options.keys)?;
    cache.wait_idle()?;
    let mut variants: BTreeMap<(&str, &str, usize), Vec<RunStats>> = BTreeMap::new();
    for _ in 0..options.rounds {
        for connections in [1, CONNECTIONS] {
            let workload = series.workload(Operation::Puts, connections);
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
    Ok(SuiteReport {
        machine: Machine::detect()?,
        rounds: options.rounds,
        seconds: options.seconds,
        puts: series.comparisons(Operation::Puts),
        gets: series.comparisons(Operation::Gets),
        any: series.comparisons(Operation::Any),
        creates,
        rows,
        log: None,
        point_reads: None,
    })
}
