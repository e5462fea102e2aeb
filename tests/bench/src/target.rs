//! A table of ratios between a load and its baseline, and whether each meets its target.

use crate::{
    compare::Ratio,
    table::{self, Row},
    workload::median,
};

/// Renders the rows of [`Comparison`].
pub fn table(rows: impl IntoIterator<Item = Row>) -> String {
    let columns = [
        "load",
        "baseline",
        "metric",
        "value",
        "baseline's value",
        "ratio",
        "target",
        "result",
    ];
    table::render(&columns, rows)
}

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
    /// Like [`Comparison::row`], with the ratio of the medians.
    pub fn row_of_medians(&self, rounds: &[(f64, f64)]) -> Row {
        let (values, baselines): (Vec<_>, Vec<_>) = rounds.iter().copied().unzip();
        if values.iter().chain(&baselines).all(|value| value.is_normal()) {
            self.row(&[(median(values), median(baselines))])
        } else {
            self.row(rounds)
        }
    }

    /// Builds the row from each round's value and baseline.
    pub fn row(&self, rounds: &[(f64, f64)]) -> Row {
        let (values, baselines): (Vec<_>, Vec<_>) = rounds.iter().copied().unzip();
        let ratio = Ratio::from_pairs(rounds.iter().copied());
        let verdict = |is_met| if is_met { "met" } else { "**missed**" };
        let (target, result) = match self.target {
            // The ratio omits such a round, which would hide a stall.
            _ if !values.iter().chain(&baselines).all(|value| value.is_normal()) => (String::new(), "**invalid**: a round had no sample"),
            Some(Target::AtLeast(limit)) => (format!("≥ {limit}"), verdict(ratio.mean >= limit)),
            Some(Target::AtMost(limit)) => (format!("≤ {limit}"), verdict(ratio.mean <= limit)),
            None => (String::new(), ""),
        };
        let ratio = match rounds {
            [_] => format!("{:.3}", ratio.mean),
            _ => ratio.to_string(),
        };
        let medians = [values, baselines].map(median);
        let [value, baseline] = medians.map(|value| format!("{value:.*}", if value < 100.0 { 2 } else { 0 }));
        let cells = [self.load, self.baseline, self.metric, &value, &baseline, &ratio, &target, result];
        cells.map(str::to_owned).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_have_a_lower_limit_and_latencies_an_upper_limit() {
        for (target, value, expected) in [
            (Target::AtLeast(0.8), 81.0, "≥ 0.8 | met"),
            (Target::AtLeast(0.8), 79.0, "missed"),
            (Target::AtLeast(0.8), 0.0, "invalid"),
            (Target::AtMost(3.0), 299.0, "≤ 3 | met"),
            (Target::AtMost(3.0), 301.0, "missed"),
            (Target::AtMost(3.0), 0.0, "invalid"),
        ] {
            let comparison = Comparison {
                load: "",
                baseline: "",
                metric: "",
                target: Some(target),
            };
            let text = comparison.row(&[(value, 100.0)]).join(" | ");
            assert!(text.contains(expected), "{text}");
        }
    }
}
