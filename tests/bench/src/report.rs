//! The benchmark report, as JSON (`target/bench.json`) and as Markdown tables.

mod comparison;

use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    fs,
    thread::available_parallelism,
};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::comparison::Comparison;
use super::{request::Operation, workload::RunStats};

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
    /// Output of `cargo bench --bench log`.
    pub log: Option<Value>,
    /// Output of `cargo bench --bench reads`.
    pub point_reads: Option<Value>,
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
            log: None,
            point_reads: None,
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
        writeln!(formatter, "; {} rounds of {} s, medians\n", self.rounds, self.seconds)?;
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
            write_comparisons(formatter, title, comparisons)?;
            loads.extend(comparisons.iter().map(|(clients, comparison)| (operation, *clients, comparison)));
        }
        if let Some(table) = comparison::ratio_table(loads.into_iter()) {
            writeln!(formatter, "{table}")?;
        }
        for (system, rate) in &self.creates {
            writeln!(formatter, "{system}: {rate:.0} new keys a second from 64 clients.")?;
        }
        let mut section = "";
        for row in &self.rows {
            if row.section != section {
                section = &row.section;
                writeln!(formatter, "\n### kvfleet: {section}\n\n| what | connections {TABLE_HEADER}")?;
            }
            writeln!(formatter, "| {} | {} {}", row.name, row.connections, cells(&row.stats))?;
        }
        if let Some(log) = &self.log {
            writeln!(formatter, "\n### The log against raw `fdatasync`\n\n{}", table(log))?;
        }
        if let Some(reads) = &self.point_reads {
            writeln!(formatter, "\n### Point reads\n\n{}", table(reads))?;
        }
        Ok(())
    }
}

const TABLE_HEADER: &str = "| req/s | p50 ms | p99 ms | p99.9 ms | errors | members' CPU µs per request | load's | MiB per member | written per byte |\n\
                    |---|---|---|---|---|---|---|---|---|---|---|";

fn write_comparisons(formatter: &mut fmt::Formatter<'_>, title: &str, comparisons: &BTreeMap<usize, Comparison>) -> fmt::Result {
    writeln!(formatter, "### {title}\n\n| system | clients {TABLE_HEADER}")?;
    for (clients, comparison) in comparisons {
        for (system, stats) in &comparison.stats {
            writeln!(formatter, "| {system} | {clients} {}", cells(stats))?;
        }
    }
    writeln!(formatter)
}

fn cells(stats: &RunStats) -> String {
    let written = stats.written_per_stored.map_or_else(String::new, |written| format!("{written:.1}"));
    format!(
        "| {:.0} | {:.2} | {:.2} | {:.2} | {} | {:.0} | {:.0} | {} | {written} |",
        stats.rate,
        stats.p50_ms,
        stats.p99_ms,
        stats.p999_ms,
        stats.failed(),
        stats.members_cpu() * 1e3,
        stats.load_cpu_per_1000 * 1e3,
        stats.largest_resident() >> 20,
    )
}

/// Renders the `rows` of another benchmark's JSON output, an array of objects with the same fields, as a Markdown table.
fn table(json: &Value) -> String {
    let mut out = String::new();
    let rows = json.get("rows").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    for (number, row) in rows.iter().filter_map(Value::as_object).enumerate() {
        if number == 0 {
            let names: Vec<&str> = row.keys().map(String::as_str).collect();
            let _ = writeln!(out, "| {} |\n|{}", names.join(" | "), "---|".repeat(names.len()));
        }
        let cells: Vec<String> = row
            .values()
            .map(|cell| match cell.as_f64() {
                Some(number) if number.fract() == 0.0 || number.abs() >= 100.0 => format!("{number:.0}"),
                Some(number) => format!("{number:.2}"),
                None => cell.as_str().unwrap_or_default().to_owned(),
            })
            .collect();
        let _ = writeln!(out, "| {} |", cells.join(" | "));
    }
    out
}

#[cfg(test)]
mod tests {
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
            log: Some(serde_json::json!({"ratio": 0.9, "rows": [{"writers": 64, "ratio": 0.91}]})),
            ..SuiteReport::new(3, 5).unwrap()
        };
        let json = serde_json::to_value(&report).unwrap();
        // External consumers depend on these paths.
        for (path, expected) in [
            ("/puts/64/kvfleet", 200.0),
            ("/puts/64/etcd", 50.0),
            ("/puts/64/ratio", 4.0),
            ("/puts/64/p99_ratio", 0.5),
            ("/puts/64/of_redis", 0.5),
            ("/log/ratio", 0.9),
        ] {
            assert_eq!(json.pointer(path).and_then(Value::as_f64), Some(expected), "{path} in {json}");
        }
        let text = report.to_string();
        for line in ["| put | 64 | etcd | **4.00** | 2.00 to 5.00 | 0.50 |", "| 0.91 | 64 |"] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        assert!(text.contains("| kvfleet | 64 | 200 | 0.00 | 3.00 | 0.00 | 7 |"), "{text}");
    }
}
