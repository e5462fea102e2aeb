//! Formats the results as Markdown tables, and lists the failures.

use std::fmt;

use super::{
    busy::BusyStats,
    client::ErrorCounts,
    light::LightStats,
    loads::{DEFAULT_TARGETS, Targets},
    testbed::{Disruptions, WEIGHTED},
};
use crate::histogram::Latencies;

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
    pub weights: Vec<WeightRow>,
}

impl Report {
    pub(super) fn failures(&self) -> Vec<String> {
        let mut failures = self.alone_incidents.failures("alone");
        failures.extend(self.neighbours.iter().flat_map(|row| row.incidents.failures(row.title)));
        failures.extend(
            self.weights
                .iter()
                .flat_map(|row| row.incidents.failures(&format!("weights, {}", row.title))),
        );
        failures
    }

    fn latency_cells(&self, light: &LightStats, targets: Targets) -> String {
        format!(
            "{} | {} | {:.2} / {:.2}",
            p99_cell(&light.gets, &self.alone.gets, targets.gets),
            p99_cell(&light.puts, &self.alone.puts, targets.puts),
            light.gets.quantile_ms(0.5),
            light.puts.quantile_ms(0.5)
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.alone.requests() > 0 {
            writeln!(
                formatter,
                "\n| the neighbour sends | targets | p99 of gets | p99 of puts | p50 of gets / puts, ms | neighbour: successful/s \
                 | refused/s | errors / elections / exits |\n|---|---|---|---|---|---|---|---|"
            )?;
            writeln!(
                formatter,
                "| nothing | | {} | | | {} |",
                self.latency_cells(&self.alone, DEFAULT_TARGETS),
                self.alone_incidents
            )?;
        }
        for row in &self.neighbours {
            let events = row.neighbour.events.map(|events| format!(", and {} events", rate(events)));
            writeln!(
                formatter,
                "| {} | {}× / {}× | {} | {}{} | {} | {} |",
                row.title,
                row.targets.gets,
                row.targets.puts,
                self.latency_cells(&row.light, row.targets),
                rate(row.neighbour.successful),
                events.unwrap_or_default(),
                rate(row.neighbour.refused),
                row.incidents
            )?;
        }
        if !self.weights.is_empty() {
            let [(_, low), (_, high)] = WEIGHTED;
            writeln!(
                formatter,
                "\n| both tenants send | weight {low}: successful/s | weight {high}: successful/s | ratio | errors / elections / exits |\n\
                 |---|---|---|---|---|"
            )?;
        }
        for WeightRow { title, rates, incidents } in &self.weights {
            let [low, high] = *rates;
            writeln!(
                formatter,
                "| {title} | {} | {} | {:.2} | {incidents} |",
                rate(low),
                rate(high),
                high / low
            )?;
        }
        Ok(())
    }
}

/// A ratio above `target` is bold.
fn p99_cell(latencies: &Latencies, alone: &Latencies, target: f64) -> String {
    let p99 = latencies.quantile_ms(0.99);
    let ratio = p99 / alone.quantile_ms(0.99);
    let mark = if ratio > target { "**" } else { "" };
    format!("{mark}{ratio:.1}×{mark} ({p99:.2} ms)")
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
