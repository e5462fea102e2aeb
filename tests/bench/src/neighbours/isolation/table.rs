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

/// The highest acceptable ratio of the slowest put after a load to the p99 of puts alone.
const SLOWEST_PUT_TARGET: f64 = 10.0;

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

    fn write_after_table(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.after.is_empty() {
            writeln!(
                formatter,
                "\n| after the neighbour has sent | slowest put, over the p99 alone | its start, s | slowest get, ms \
                 | longest send delay, ms | errors / elections / exits |\n|---|---|---|---|---|---|"
            )?;
        }
        for AfterRow { title, light, incidents } in &self.after {
            writeln!(
                formatter,
                "| {title} | {} | {:.1} | {:.2} | {:.2} | {incidents} |",
                ratio_cell(light.puts.quantile_ms(1.0), &self.alone.puts, SLOWEST_PUT_TARGET),
                light.slowest_put_offset.as_secs_f64(),
                light.gets.quantile_ms(1.0),
                light.send_delays.quantile_ms(1.0)
            )?;
        }
        Ok(())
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
                 | share of its rate alone | refused/s | errors / elections / exits |\n|---|---|---|---|---|---|---|---|---|"
            )?;
            writeln!(
                formatter,
                "| nothing | | {} | | | | {} |",
                self.latency_cells(&self.alone, DEFAULT_TARGETS),
                self.alone_incidents
            )?;
        }
        for row in &self.neighbours {
            let events = row.neighbour.events.map(|events| format!(", and {} events", rate(events)));
            writeln!(
                formatter,
                "| {} | {}× / {}× | {} | {}{} | {} | {} | {} |",
                row.title,
                row.targets.gets,
                row.targets.puts,
                self.latency_cells(&row.light, row.targets),
                rate(row.neighbour.successful),
                events.unwrap_or_default(),
                row.share.map(|share| format!("{share:.2}")).unwrap_or_default(),
                rate(row.neighbour.refused),
                row.incidents
            )?;
        }
        self.write_after_table(formatter)?;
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
