//! The benchmark report, as JSON (`target/bench.json`) and as Markdown tables.

mod comparison;

use std::{collections::BTreeMap, fmt, fs, thread::available_parallelism};

use anyhow::Result;
use serde::{Deserialize, Serialize};

pub use self::comparison::Comparison;
use super::{
    request::Operation,
    table::{self, Row},
    workload::RunStats,
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SuiteReport {
    pub machine: Machine,
    /// Versions of etcd and Redis.
    pub versions: BTreeMap<String, String>,
    /// Number of runs per workload. The reported metrics are medians.
    pub rounds: u32,
    /// Duration of each run.
    pub seconds: u64,
    /// Durable writes, by number of clients.
    pub puts: BTreeMap<usize, Comparison>,
    /// Linearizable reads.
    pub gets: BTreeMap<usize, Comparison>,
    /// Reads from the member's local state.
    pub any: BTreeMap<usize, Comparison>,
    /// Batches of 100 durable writes.
    pub batches: BTreeMap<usize, Comparison>,
    /// Writes of new keys per second, by system. One run with 64 clients.
    pub creates: BTreeMap<String, f64>,
    /// Results outside the main comparison, grouped by section.
    pub rows: Vec<ReportRow>,
}

impl SuiteReport {
    /// Creates a report without results for this machine.
    pub fn new(rounds: u32, seconds: u64) -> Result<SuiteReport> {
        Ok(SuiteReport {
            machine: Machine::detect()?,
            versions: BTreeMap::new(),
            rounds,
            seconds,
            puts: BTreeMap::new(),
            gets: BTreeMap::new(),
            any: BTreeMap::new(),
            batches: BTreeMap::new(),
            creates: BTreeMap::new(),
            rows: Vec::new(),
        })
    }
}

/// A table row: the result of one variant of a workload.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportRow {
    /// Title of the table.
    pub section: String,
    /// Name of the variant.
    pub name: String,
    pub connections: usize,
    /// Medians over all rounds.
    pub stats: RunStats,
}

impl ReportRow {
    pub fn new(section: &str, name: &str, connections: usize, runs: &[RunStats]) -> ReportRow {
        ReportRow {
            section: section.to_owned(),
            name: name.to_owned(),
            connections,
            stats: RunStats::median(runs),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Machine {
    pub processors: usize,
    /// CPU model name.
    pub model: String,
    pub kernel: String,
}

impl Machine {
    pub fn detect() -> Result<Machine> {
        let cpus = fs::read_to_string("/proc/cpuinfo")?;
        let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
        Ok(Machine {
            processors: available_parallelism()?.get(),
            model: model.map_or_else(|| "unknown".to_owned(), |(_, model)| model.trim().to_owned()),
            kernel: fs::read_to_string("/proc/sys/kernel/osrelease")?.trim().to_owned(),
        })
    }
}

impl fmt::Display for SuiteReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Machine { processors, model, kernel } = &self.machine;
        write!(formatter, "{processors} processors ({model}), Linux {kernel}")?;
        for (system, version) in &self.versions {
            write!(formatter, ", {system} {version}")?;
        }
        writeln!(formatter, "; {} rounds of {} s, medians", self.rounds, self.seconds)?;
        let sections = [
            ("Durable puts, 3 members", Operation::Puts, &self.puts),
            ("Linearizable gets, 3 members", Operation::Gets, &self.gets),
            (
                "Local gets (`consistency=any`; etcd: `serializable`; Redis: `GET`)",
                Operation::Any,
                &self.any,
            ),
            ("Batches of 100 puts (etcd: a transaction)", Operation::Batches, &self.batches),
        ];
        let mut loads = Vec::new();
        for (title, operation, comparisons) in sections.into_iter().filter(|(.., comparisons)| !comparisons.is_empty()) {
            let rows = comparisons.iter().flat_map(|(clients, comparison)| {
                let systems = comparison.stats.iter();
                systems.map(|(system, stats)| stats_row(system, *clients, stats))
            });
            write!(formatter, "\n### {title}\n{}", table::render(&COLUMNS, rows))?;
            loads.extend(comparisons.iter().map(|(clients, comparison)| (operation, *clients, comparison)));
        }
        writeln!(formatter, "{}", comparison::ratio_table(loads.into_iter()))?;
        for (system, rate) in &self.creates {
            writeln!(formatter, "{system}: {rate:.0} new keys a second from 64 clients.")?;
        }
        for section in self.rows.chunk_by(|row, next| row.section == next.section) {
            let title = section.first().map_or("", |row| &row.section);
            let rows = section.iter().map(|row| stats_row(&row.name, row.connections, &row.stats));
            write!(formatter, "\n### kvfleet: {title}\n{}", table::render(&COLUMNS, rows))?;
        }
        Ok(())
    }
}

const COLUMNS: [&str; 11] = [
    "what",
    "clients",
    "req/s",
    "p50 ms",
    "p99 ms",
    "p99.9 ms",
    "errors",
    "members' CPU µs per request",
    "load's",
    "MiB per member",
    "written per byte",
];

fn stats_row(name: &str, clients: usize, stats: &RunStats) -> Row {
    vec![
        name.to_owned(),
        clients.to_string(),
        format!("{:.0}", stats.rate),
        format!("{:.2}", stats.p50_ms),
        format!("{:.2}", stats.p99_ms),
        format!("{:.2}", stats.p999_ms),
        stats.failed().to_string(),
        format!("{:.0}", stats.members_cpu() * 1e3),
        format!("{:.0}", stats.load_cpu_per_1000 * 1e3),
        (stats.largest_resident() >> 20).to_string(),
        stats.written_per_stored.map_or_else(String::new, |written| format!("{written:.1}")),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::cluster::System;

    fn run(rate: f64, p99_ms: f64, errors: u64) -> RunStats {
        let mut stats = RunStats {
            rate,
            p99_ms,
            ..RunStats::default()
        };
        if errors > 0 {
            stats.errors.insert("503".to_owned(), errors);
        }
        stats
    }

    #[test]
    fn comparison_uses_medians_and_sums_errors() {
        let kvfleet = [run(100.0, 4.0, 0), run(300.0, 2.0, 2), run(200.0, 3.0, 5)];
        let etcd = [run(50.0, 6.0, 0), run(60.0, 9.0, 0), run(40.0, 6.0, 0)];
        let redis = [run(400.0, 1.0, 0), run(400.0, 1.0, 0), run(500.0, 1.0, 0)];
        let runs = [
            (System::Kvfleet, &kvfleet[..]),
            (System::Etcd, &etcd[..]),
            (System::Redis, &redis[..]),
        ];
        let comparison = Comparison::from_runs(runs.into_iter());
        assert_eq!(
            (comparison.kvfleet, comparison.etcd, comparison.ratio, comparison.p99_ratio),
            (200.0, 50.0, 4.0, 0.5)
        );
        assert_eq!(comparison.stats["kvfleet"].failed(), 7);
        let report = SuiteReport {
            puts: BTreeMap::from([(64, comparison)]),
            ..SuiteReport::new(3, 5).unwrap()
        };
        let json = serde_json::to_value(&report).unwrap();
        for (path, expected) in [
            ("/puts/64/kvfleet", 200.0),
            ("/puts/64/etcd", 50.0),
            ("/puts/64/ratio", 4.0),
            ("/puts/64/p99_ratio", 0.5),
            ("/puts/64/of_redis", 0.5),
        ] {
            assert_eq!(json.pointer(path).and_then(Value::as_f64), Some(expected), "{path} in {json}");
        }
        let text = report.to_string();
        for line in [
            "| put | 64 | etcd | **4.00** | 2.00 to 5.00 | 0.50 |",
            "| kvfleet | 64 | 200 | 0.00 | 3.00 | 0.00 | 7 |",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }
}
