//! A table of ratios between a load and its baseline, and whether each meets its target.

use crate::{compare::Ratio, workload::median};

pub const HEADER: &str = "| load | baseline | metric | value | baseline's value | ratio | target | result |\n\
                          |---|---|---|---|---|---|---|---|";

#[derive(Clone, Copy)]
pub enum Target {
    AtLeast(f64),
    AtMost(f64),
}

/// One row of the table.
pub struct Comparison<'a> {
    pub load: &'a str,
    pub baseline: &'a str,
    pub metric: &'a str,
    pub target: Option<Target>,
}

impl Comparison<'_> {
    /// Like [`Comparison::render`], with the ratio of the medians.
    pub fn render_medians(&self, rounds: &[(f64, f64)]) -> String {
        let (values, baselines): (Vec<_>, Vec<_>) = rounds.iter().copied().unzip();
        if values.iter().chain(&baselines).all(|value| value.is_normal()) {
            self.render(&[(median(values), median(baselines))])
        } else {
            self.render(rounds)
        }
    }

    /// Renders the row from each round's value and baseline.
    pub fn render(&self, rounds: &[(f64, f64)]) -> String {
        let (values, baselines): (Vec<_>, Vec<_>) = rounds.iter().copied().unzip();
        let ratio = Ratio::from_pairs(rounds.iter().copied());
        let result = |is_met| if is_met { "met" } else { "**missed**" };
        let verdict = match self.target {
            // The ratio omits such a round, which would hide a stall.
            _ if !values.iter().chain(&baselines).all(|value| value.is_normal()) => "| **invalid**: a round had no sample".to_owned(),
            Some(Target::AtLeast(limit)) => format!("≥ {limit} | {}", result(ratio.mean >= limit)),
            Some(Target::AtMost(limit)) => format!("≤ {limit} | {}", result(ratio.mean <= limit)),
            None => "|".to_owned(),
        };
        let ratio = match rounds {
            [_] => format!("{:.3}", ratio.mean),
            _ => ratio.to_string(),
        };
        let medians = [values, baselines].map(median);
        let medians = medians.map(|value| format!("{value:.*}", if value < 100.0 { 2 } else { 0 }));
        let Comparison {
            load, baseline, metric, ..
        } = self;
        format!("| {load} | {baseline} | {metric} | {} | {ratio} | {verdict} |", medians.join(" | "))
    }
}
