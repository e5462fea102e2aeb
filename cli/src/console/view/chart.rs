//! Line charts as SVG.
//!
//! Lines are in a nested `svg` that stretches. Text is positioned in percent, so it keeps its size at any width.

use std::fmt::Write;

use maud::{Html, html};

use super::units;

/// The lengths of the time axis in seconds, with the distance between its labels.
const WINDOWS: [(u32, usize); 5] = [(60, 15), (120, 30), (180, 60), (240, 60), (300, 60)];
/// A line is broken where samples are further apart than this many intervals.
const MAX_GAP: f64 = 4.0;
/// The usual time between samples, in seconds.
const SAMPLE_INTERVAL: f64 = 3.0;
/// The time axis of a chart with one value per minute.
const MINUTES_WINDOW: (u32, usize) = (900, 300);
const MAX_READOUTS: usize = 40;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    PerSecond,
    Seconds,
    Bytes,
    Cores,
    Entries,
}

impl Unit {
    fn format(self, value: f64) -> String {
        match self {
            Unit::PerSecond => units::rate(value),
            Unit::Seconds => units::latency(value),
            Unit::Bytes => units::fractional_size(value),
            Unit::Cores | Unit::Entries => units::compact(value),
        }
    }

    /// Returns a round distance between grid lines, of which four or fewer cover `highest`.
    fn step(self, highest: f64) -> f64 {
        let least = match self {
            Unit::Seconds => 0.000_1,
            Unit::Cores => 0.01,
            Unit::PerSecond | Unit::Bytes | Unit::Entries => 1.0,
        };
        let needed = (highest / 4.0).max(least);
        if self == Unit::Bytes {
            return needed.log2().ceil().exp2();
        }
        let magnitude = 10_f64.powf(needed.log10().floor());
        let steps = [1.0, 2.0, 5.0].map(|factor| factor * magnitude);
        steps.into_iter().find(|step| *step >= needed).unwrap_or(10.0 * magnitude)
    }
}

pub struct Series {
    pub name: String,
    /// The CSS class with its colour.
    pub color: &'static str,
    /// One for each age of the chart. `None` breaks the line.
    pub values: Vec<Option<f64>>,
}

pub struct Chart<'a> {
    pub title: &'a str,
    pub unit: Unit,
    /// The age of each sample in seconds, oldest first.
    pub ages: &'a [f64],
    pub series: Vec<Series>,
}

struct Scale {
    window: f64,
    /// The usual time between values, in seconds.
    interval: f64,
    top: f64,
}

impl Scale {
    fn x(&self, age: f64) -> f64 {
        100.0 - 100.0 * age / self.window
    }

    fn y(&self, value: f64) -> f64 {
        100.0 - 100.0 * value / self.top
    }
}

fn percent(position: f64) -> String {
    format!("{position:.2}%")
}

fn age_label(seconds: u32) -> String {
    match seconds {
        0 => "now".to_owned(),
        _ if seconds.is_multiple_of(60) => format!("−{}m", seconds / 60),
        _ => format!("−{seconds}s"),
    }
}

impl Chart<'_> {
    pub fn render(&self) -> Html {
        // The time axis is the shortest window that holds the oldest sample.
        let oldest = self.ages.first().copied().unwrap_or_default();
        let [.., longest] = WINDOWS;
        let axis = WINDOWS.into_iter().find(|(window, _)| f64::from(*window) >= oldest);
        self.draw(axis.unwrap_or(longest), SAMPLE_INTERVAL)
    }

    /// Draws the last 15 minutes from one value per minute.
    pub fn render_minutes(&self) -> Html {
        self.draw(MINUTES_WINDOW, 60.0)
    }

    fn draw(&self, (window, label_step): (u32, usize), interval: f64) -> Html {
        // The value axis ends at a grid line, and has two to four steps.
        let visible = |series| self.points(series, f64::from(window)).filter_map(|(_, value)| value);
        let highest = self.series.iter().flat_map(visible).fold(0.0, f64::max);
        let step = self.unit.step(highest);
        let lines = (highest / step).ceil().clamp(2.0, 4.0) as u32;
        let scale = Scale {
            window: f64::from(window),
            interval,
            top: step * f64::from(lines),
        };

        html! { figure.chart data-key=(self.title) {
            figcaption { (self.title) }
            svg.plot role="img" aria-label=(format!("{}, at most {}", self.title, self.unit.format(highest))) {
                @for value in (0..=lines).map(|line| step * f64::from(line)) {
                    @let y = percent(scale.y(value));
                    line.grid x1="0" x2="100%" y1=(y) y2=(y) {}
                    text x="-8" y=(y) dy="4" text-anchor="end" { (self.unit.format(value)) }
                }
                @for age in (0..=window).step_by(label_step) {
                    @let anchor = if age == 0 { "end" } else { "middle" };
                    text x=(percent(scale.x(f64::from(age)))) y="100%" dy="18" text-anchor=(anchor) { (age_label(age)) }
                }
                svg viewBox="0 0 100 100" preserveAspectRatio="none" {
                    @for series in self.series.iter().rev() {
                        @let (line, area) = self.paths(series, &scale);
                        g class=(series.color) { path.area d=(area) {} path.line d=(line) {} }
                    }
                }
                @if self.series.iter().flat_map(visible).next().is_none() {
                    text x="50%" y="30%" text-anchor="middle" { "No data in this period" }
                }
                (self.readouts(&scale))
            }
            ul.legend { @for series in &self.series {
                li class=(series.color) {
                    i {} span { (series.name) }
                    b { (units::or_none(series.values.last().copied().flatten(), |value| self.unit.format(value))) }
                }
            } }
        } }
    }

    fn points<'a>(&'a self, series: &'a Series, window: f64) -> impl Iterator<Item = (f64, Option<f64>)> + 'a {
        let points = self.ages.iter().copied().zip(series.values.iter().copied());
        points.filter(move |(age, _)| *age <= window)
    }

    /// Returns the paths of a line, and of the area below it.
    fn paths(&self, series: &Series, scale: &Scale) -> (String, String) {
        let points: Vec<_> = self.points(series, scale.window).collect();
        let mut line = String::new();
        let mut area = String::new();
        for run in points.chunk_by(|a, b| a.1.is_some() && b.1.is_some() && a.0 - b.0 <= MAX_GAP * scale.interval) {
            let Some((first, Some(_))) = run.first() else { continue };
            let Some((last, _)) = run.last() else { continue };
            let point = |(age, value): &(f64, Option<f64>)| Some(format!("{:.2} {:.1}", scale.x(*age), scale.y((*value)?)));
            let path = run.iter().filter_map(point).collect::<Vec<_>>().join("L");
            // `h0` draws a single sample as a dot.
            let _ = write!(line, "M{path}h0");
            let _ = write!(area, "M{:.2} 100L{path}L{:.2} 100z", scale.x(*first), scale.x(*last));
        }
        (line, area)
    }

    /// Columns that show their values while the pointer is over them.
    fn readouts(&self, scale: &Scale) -> Html {
        let stride = self.ages.len().div_ceil(MAX_READOUTS).max(1);
        let samples = self.ages.iter().enumerate().rev().step_by(stride);
        let width = 100.0 * scale.interval * stride as f64 / scale.window;
        html! { g { @for (index, age) in samples.filter(|(_, age)| **age <= scale.window) {
            @let x = scale.x(*age);
            g.readout {
                rect x=(percent(x - width / 2.0)) width=(percent(width)) height="100%" {}
                line x1=(percent(x)) x2=(percent(x)) y2="100%" {}
                text x="100%" y="-14" text-anchor="end" {
                    (age_label(*age as u32))
                    @for series in &self.series {
                        tspan class=(series.color) dx="8" {
                            (units::or_none(series.values.get(index).copied().flatten(), |value| self.unit.format(value)))
                        }
                    }
                }
            }
        } } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_samples_break_the_line() {
        let series = Series {
            name: String::new(),
            color: "",
            values: vec![Some(0.0), Some(5.0), None, Some(10.0), Some(10.0)],
        };
        let chart = Chart {
            title: "",
            unit: Unit::Entries,
            ages: &[50.0, 48.0, 46.0, 44.0, 0.0],
            series: Vec::new(),
        };
        let scale = Scale {
            window: 100.0,
            interval: SAMPLE_INTERVAL,
            top: 10.0,
        };
        let (line, _) = chart.paths(&series, &scale);
        assert_eq!(line, "M50.00 100.0L52.00 50.0h0M56.00 0.0h0M100.00 0.0h0");
    }

    #[test]
    fn four_steps_cover_the_highest_value() {
        assert_eq!(
            [0.0, 7.0, 830.0, 2_100.0].map(|highest| Unit::PerSecond.step(highest)),
            [1.0, 2.0, 500.0, 1_000.0]
        );
        assert_eq!(Unit::Bytes.step(3_000.0), 1_024.0);
    }
}
