//! `kvbench compare`: measures kvfleet, etcd, Redis and the bare handler under the same loads. kvfleet also serves a quiet tenant.
//!
//! All systems run the whole time, and one is loaded at a time, after the previous one has become idle. Drift in the machine's speed
//! therefore affects all of them equally, and each has the same small overhead from the others' heartbeats.

use std::{collections::BTreeMap, str::FromStr, time::Duration};

use anyhow::{Result, ensure};
use clap::{ValueEnum, builder::RangedU64ValueParser, value_parser};

use super::{
    cluster::{Cluster, System},
    launcher::Launcher,
    quiet::QuietTenant,
    report::{Comparison, SuiteReport},
    request::Operation,
    workload::{self, RunStats, Workload},
};

/// A row of the comparison: an operation and a number of clients, written as `puts-64`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    pub operation: Operation,
    pub clients: usize,
}

impl FromStr for Row {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Row, Self::Err> {
        let parse = || {
            let (operation, clients) = text.trim().rsplit_once('-')?;
            let operation = Operation::from_str(operation, true).ok()?;
            let clients = clients.parse().ok().filter(|clients| *clients > 0)?;
            System::Etcd.supports(operation).then_some(Row { operation, clients })
        };
        parse().ok_or("expected puts, gets, any or batches, a hyphen and a positive number of clients, such as puts-64")
    }
}

impl Row {
    fn includes(self, system: System) -> bool {
        // The bare handler has no consistency levels, so it is the baseline only of local gets.
        system.supports(self.operation) && (system != System::Bare || self.operation == Operation::Any)
    }
}

fn parse_system(text: &str) -> Result<System, &'static str> {
    System::from_str(text.trim(), true).map_err(|_| "expected kvfleet, etcd, redis or bare")
}

#[derive(Clone, Debug, clap::Args)]
pub struct PeerOptions {
    /// Rows to measure: `puts`, `gets`, `any` or `batches`, each with its number of clients.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "puts-1,puts-16,puts-64,puts-256,gets-64,gets-256,any-64"
    )]
    pub only: Vec<Row>,
    /// Systems to measure.
    #[arg(long, value_delimiter = ',', value_parser = parse_system, default_value = "kvfleet,etcd,redis,bare")]
    pub systems: Vec<System>,
    /// Number of runs per row and system. The median is reported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Duration of each run in seconds. A warm-up of a fifth of that comes first.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..))]
    pub seconds: u64,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000, value_parser = RangedU64ValueParser::<usize>::new().range(100..=10_000_000))]
    pub keys: usize,
    /// Number of load generator threads, and of gRPC connections.
    #[arg(long, default_value_t = 2)]
    pub threads: usize,
}

impl PeerOptions {
    pub fn workload(&self, operation: Operation, connections: usize) -> Workload {
        let duration = Duration::from_secs(self.seconds);
        Workload {
            operation,
            connections,
            threads: self.threads,
            keys: self.keys,
            warm_up: duration / 5,
            duration,
            has_sequences: false,
        }
    }
}

/// Starts the selected systems that have at least one of the selected rows.
pub fn start(launcher: &Launcher, options: &PeerOptions) -> Result<Vec<Cluster>> {
    let is_needed = |system: &System| options.systems.contains(system) && options.only.iter().any(|row| row.includes(*system));
    let systems: Vec<System> = System::value_variants().iter().copied().filter(is_needed).collect();
    ensure!(
        !systems.is_empty(),
        "no system in --systems supports a row in --only: add kvfleet or etcd"
    );
    let start = |system| match system {
        System::Kvfleet => Ok(launcher.start_with_redis(3, "")?.0),
        system => launcher.start(system, 3),
    };
    systems.into_iter().map(start).collect()
}

/// Writes all keys to each system, and then measures the selected rows.
pub fn measure(clusters: &mut [Cluster], options: &PeerOptions) -> Result<SuiteReport> {
    let mut report = SuiteReport::new(options.rounds, options.seconds)?;
    for cluster in clusters.iter_mut().filter(|cluster| cluster.system.supports(Operation::Puts)) {
        let name = cluster.system.name();
        report
            .versions
            .extend(cluster.version.clone().map(|version| (name.to_owned(), version)));
        report.creates.insert(name.to_owned(), workload::fill(cluster, options.keys)?);
        cluster.wait_idle()?;
    }
    let mut runs: BTreeMap<Row, BTreeMap<System, Vec<RunStats>>> = BTreeMap::new();
    // Batches come after all other rounds, because they multiply the history that etcd keeps.
    let (batches, others): (Vec<Row>, Vec<Row>) = options.only.iter().partition(|row| row.operation == Operation::Batches);
    for rows in [others, batches] {
        for (round, row) in (1..=options.rounds).flat_map(|round| rows.iter().map(move |row| (round, *row))) {
            let Row { operation, clients } = row;
            for cluster in clusters.iter_mut().filter(|cluster| row.includes(cluster.system)) {
                let measure = |cluster: &mut Cluster| workload::measure(cluster, &options.workload(operation, clients));
                let stats = match cluster.system {
                    System::Kvfleet => QuietTenant::READER.beside(cluster, measure)?.0,
                    _ => measure(cluster)?,
                };
                eprintln!("round {round}, {operation:?} at {clients}: {} {stats}", cluster.system.name());
                runs.entry(row).or_default().entry(cluster.system).or_default().push(stats);
            }
        }
    }
    for (row, runs) in runs {
        let comparisons = match row.operation {
            Operation::Puts => &mut report.puts,
            Operation::Gets => &mut report.gets,
            Operation::Batches => &mut report.batches,
            _ => &mut report.any,
        };
        let runs = runs.iter().map(|(system, runs)| (*system, runs.as_slice()));
        comparisons.insert(row.clients, Comparison::from_runs(runs));
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_is_a_compared_operation_and_a_number_of_clients() {
        let operation = Operation::Puts;
        let clients = 64;
        for text in ["puts-64", " Puts-64 "] {
            assert_eq!(text.parse(), Ok(Row { operation, clients }));
        }
        for text in ["puts", "puts-0", "puts-many", "deletes-64", "-64", ""] {
            assert!(text.parse::<Row>().unwrap_err().contains("such as puts-64"), "{text}");
        }
    }

    #[test]
    fn linearizable_gets_are_compared_only_with_etcd() {
        let row: Row = "gets-64".parse().unwrap();
        let systems: Vec<_> = System::value_variants().iter().filter(|system| row.includes(**system)).collect();
        assert_eq!(systems, [&System::Kvfleet, &System::Etcd]);
    }
}
