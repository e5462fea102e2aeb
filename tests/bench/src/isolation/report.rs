//! The results of the scenarios, and their failures.

use std::fmt;

use super::{
    busy::BusyStats,
    client::ErrorCounts,
    light::LightStats,
    loads::Targets,
    members::{Disruptions, WEIGHTED},
};
use crate::{histogram::Latencies, table};

/// The highest acceptable ratio of the slowest put after a load to the p99 of puts alone.
const SLOWEST_PUT_TARGET: f64 = 10.0;
/// Title of the column that shows [`Incidents`].
const INCIDENTS: &str = "errors / elections / exits";

/// The events that make a run fail.
#[derive(Default)]
pub(super) struct Incidents {
    errors: ErrorCounts,
    disruptions: Disruptions,
}

impl Incidents {
    pub(super) fn add_errors(&mut self, tenant: &str, errors: &ErrorCounts) {
        for (error, count) in errors {
            *self.errors.entry(format!("{tenant}: {error}")).or_default() += count;
        }
    }

    pub(super) fn add_disruptions(&mut self, disruptions: Disruptions) {
        self.disruptions.elections += disruptions.elections;
        self.disruptions.exits += disruptions.exits;
    }

    fn failures(&self, scenario: &str) -> Vec<String> {
        let errors = self.errors.iter().map(|(error, count)| (error.as_str(), *count));
        let Disruptions { elections, exits } = self.disruptions;
        let all = errors.chain([("election", elections), ("member exit", exits as u64)]);
        let occurred = all.filter(|(_, count)| *count > 0);
        occurred
            .map(|(incident, count)| format!("{scenario}: {incident} ({count}×)"))
            .collect()
    }
}

impl fmt::Display for Incidents {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Disruptions { elections, exits } = self.disruptions;
        write!(formatter, "{} / {elections} / {exits}", self.errors.values().sum::<u64>())
    }
}

pub(super) struct NeighbourRow {
    pub title: &'static str,
    pub targets: Targets,
    pub light: LightStats,
    pub neighbour: BusyStats,
    /// The neighbour's rate, relative to its rate alone.
    pub share: Option<f64>,
    pub incidents: Incidents,
}

/// The light tenant's requests after a load has ended.
pub(super) struct AfterRow {
    pub title: &'static str,
    pub light: LightStats,
    pub incidents: Incidents,
}

pub(super) struct WeightRow {
    pub title: &'static str,
    /// Successful requests per second, in the order of [`WEIGHTED`].
    pub rates: [f64; 2],
    pub incidents: Incidents,
}

#[derive(Default)]
pub(super) struct Report {
    /// The baseline, without a neighbour.
    pub alone: LightStats,
    pub alone_incidents: Incidents,
    pub neighbours: Vec<NeighbourRow>,
    pub after: Vec<AfterRow>,
    pub weights: Vec<WeightRow>,
}

impl Report {
    pub(super) fn failures(&self) -> Vec<String> {
        let mut failures = self.alone_incidents.failures("alone");
        failures.extend(self.neighbours.iter().flat_map(|row| row.incidents.failures(row.title)));
        failures.extend(
            self.after
                .iter()
                .flat_map(|row| row.incidents.failures(&format!("after {}", row.title))),
        );
        failures.extend(
            self.weights
                .iter()
                .flat_map(|row| row.incidents.failures(&format!("weights, {}", row.title))),
        );
        failures
    }

    fn neighbours_table(&self) -> String {
        let columns = [
            "the neighbour sends",
            "targets",
            "p99 of gets",
            "p99 of puts",
            "p50 of gets / puts, ms",
            "neighbour: successful/s",
            "share of its rate alone",
            "refused/s",
            INCIDENTS,
        ];
        let rows = self.neighbours.iter().map(|row| {
            let events = row.neighbour.events.map(|events| format!(", and {} events", rate(events)));
            vec![
                row.title.to_owned(),
                format!("{}× / {}×", row.targets.gets, row.targets.puts),
                p99_cell(&row.light.gets, &self.alone.gets, row.targets.gets),
                p99_cell(&row.light.puts, &self.alone.puts, row.targets.puts),
                format!("{:.2} / {:.2}", row.light.gets.quantile_ms(0.5), row.light.puts.quantile_ms(0.5)),
                rate(row.neighbour.successful) + &events.unwrap_or_default(),
                row.share.map(|share| format!("{share:.2}")).unwrap_or_default(),
                rate(row.neighbour.refused),
                row.incidents.to_string(),
            ]
        });
        table::render(&columns, rows)
    }

    fn after_table(&self) -> String {
        let columns = [
            "after the neighbour has sent",
            "slowest put, over the p99 alone",
            "its start, s",
            "slowest get, ms",
            "longest send delay, ms",
            INCIDENTS,
        ];
        let rows = self.after.iter().map(|AfterRow { title, light, incidents }| {
            vec![
                (*title).to_owned(),
                ratio_cell(light.puts.quantile_ms(1.0), &self.alone.puts, SLOWEST_PUT_TARGET),
                format!("{:.1}", light.slowest_put_offset.as_secs_f64()),
                format!("{:.2}", light.gets.quantile_ms(1.0)),
                format!("{:.2}", light.send_delays.quantile_ms(1.0)),
                incidents.to_string(),
            ]
        });
        table::render(&columns, rows)
    }

    fn weights_table(&self) -> String {
        let [low, high] = WEIGHTED.map(|(_, weight)| format!("weight {weight}: successful/s"));
        let columns = ["both tenants send", &low, &high, "ratio", INCIDENTS];
        let rows = self.weights.iter().map(|WeightRow { title, rates, incidents }| {
            let [low, high] = *rates;
            let ratio = format!("{:.2}", high / low);
            vec![(*title).to_owned(), rate(low), rate(high), ratio, incidents.to_string()]
        });
        table::render(&columns, rows)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.alone.requests() > 0 {
            let [gets, puts] = [&self.alone.gets, &self.alone.puts].map(|latencies| {
                let [p50, p99] = [0.5, 0.99].map(|quantile| latencies.quantile_ms(quantile));
                format!("p50 {p50:.2} ms, p99 {p99:.2} ms")
            });
            writeln!(formatter, "\nThe light tenant alone: gets {gets}; puts {puts}")?;
        }
        write!(
            formatter,
            "{}{}{}",
            self.neighbours_table(),
            self.after_table(),
            self.weights_table()
        )
    }
}

fn p99_cell(latencies: &Latencies, alone: &Latencies, target: f64) -> String {
    ratio_cell(latencies.quantile_ms(0.99), alone, target)
}

/// Formats a latency relative to the p99 of `alone`. A ratio above `target` is bold.
fn ratio_cell(latency_ms: f64, alone: &Latencies, target: f64) -> String {
    let ratio = latency_ms / alone.quantile_ms(0.99);
    let mark = if ratio > target { "**" } else { "" };
    format!("{mark}{ratio:.1}×{mark} ({latency_ms:.2} ms)")
}

/// Formats a rate with a thousands separator, or with one decimal if it is low.
fn rate(per_second: f64) -> String {
    match per_second.round() as u64 {
        ..10 if per_second > 0.0 => format!("{per_second:.1}"),
        whole @ ..1_000 => whole.to_string(),
        whole => format!("{},{:03}", whole / 1_000, whole % 1_000),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn ratio_above_the_target_is_bold() {
        let [alone, near, far] = [10, 19, 21].map(|ms| {
            let mut latencies = Latencies::default();
            latencies.record(Duration::from_millis(ms));
            latencies
        });
        assert!(p99_cell(&near, &alone, 2.0).starts_with("1.9× ("));
        assert!(p99_cell(&far, &alone, 2.0).starts_with("**2.1×** ("));
    }

    #[test]
    fn errors_elections_and_exits_are_failures() {
        let mut report = Report::default();
        assert!(report.failures().is_empty());
        let incidents = &mut report.alone_incidents;
        incidents.add_errors("light tenant", &[("503 no-leader".to_owned(), 3)].into());
        incidents.add_disruptions(Disruptions { elections: 2, exits: 1 });
        assert_eq!(incidents.to_string(), "3 / 2 / 1");
        assert_eq!(
            report.failures(),
            [
                "alone: light tenant: 503 no-leader (3×)",
                "alone: election (2×)",
                "alone: member exit (1×)"
            ]
        );
    }

    #[test]
    fn rates_are_readable() {
        assert_eq!([0.0, 2.44, 57.2, 999.7, 48_012.0].map(rate), ["0", "2.4", "57", "1,000", "48,012"]);
    }
}
