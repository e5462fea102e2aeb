//! Builds charts and tiles from the history of a cluster's metrics.

use k8s_openapi::jiff::Timestamp;
use maud::{Html, html};

use crate::{
    console::{
        data::History,
        source::Loaded,
        view::{
            self, Icon,
            chart::{Chart, Series, Unit},
            units,
        },
    },
    metrics::{Rates, Sample},
};

/// Returns the latest sample, unless it is stale.
pub fn current(history: &Loaded<History>) -> Option<&Sample> {
    history.current()?.back().map(|sample| &**sample)
}

pub struct Plotter<'a> {
    history: &'a History,
    ages: Vec<f64>,
}

/// Shows charts, or the reason why there are none.
pub fn panel(history: &Loaded<History>, charts: impl FnOnce(&Plotter<'_>) -> Html) -> Html {
    let end = current(history).map_or_else(Timestamp::now, |sample| sample.time);
    let body = view::loaded(history, |history| {
        let ages = history.iter().map(|sample| end.duration_since(sample.time).as_secs_f64().max(0.0));
        charts(&Plotter {
            history,
            ages: ages.collect(),
        })
    });
    view::panel("load", "Load", "Sampled while the console runs", &body)
}

/// Names the members that the latest sample lacks.
pub fn missing_members(sample: Option<&Sample>) -> Html {
    let members = sample.iter().flat_map(|sample| &sample.members);
    let failures: Vec<_> = members
        .filter_map(|member| Some((member.name.as_str(), member.error.as_ref()?)))
        .collect();
    html! { @if let Some((_, cause)) = failures.first() {
        p.footnote { (Icon::Warning) span {
            "No metrics from " (failures.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")) ", so rates may be too low: " (cause)
        } }
    } }
}

pub fn tiles(rates: Option<Rates>) -> Html {
    let detail = |label: &str, text: Option<String>| html! { @match text { Some(text) => { (label) (text) }, None => "No current data" } };
    let requests = units::or_none(rates, |rates| units::rate(rates.requests_per_second));
    let failures = rates.map(|rates| {
        format!(
            "{} errors · {} throttled",
            units::rate(rates.errors_per_second),
            units::rate(rates.throttled_per_second)
        )
    });
    let p99 = units::or_none(rates.and_then(|rates| rates.p99_seconds), units::latency);
    html! {
        (view::tile("Requests", &requests, &detail("", failures)))
        (view::tile("Latency, p99", &p99, &detail("Median ", rates.and_then(|rates| rates.p50_seconds).map(units::latency))))
    }
}

impl Plotter<'_> {
    pub fn series(&self, name: &str, color: &'static str, value: impl Fn(&Sample) -> Option<f64>) -> Series {
        Series {
            name: name.to_owned(),
            color,
            values: self.history.iter().map(|sample| value(sample)).collect(),
        }
    }

    pub fn chart(&self, title: &str, unit: Unit, series: Vec<Series>) -> Html {
        let ages = &self.ages;
        Chart { title, unit, ages, series }.render()
    }

    /// Draws the requests and the latency of a cluster, a member or a tenant.
    pub fn traffic(&self, rates: impl Fn(&Sample) -> Option<Rates>) -> Html {
        let series = |name, color, field: fn(Rates) -> Option<f64>| self.series(name, color, |sample| field(rates(sample)?));
        let requests = vec![
            series("All", "blue", |rates| Some(rates.requests_per_second)),
            series("Throttled", "amber dashed", |rates| Some(rates.throttled_per_second)),
            series("Errors", "red dotted", |rates| Some(rates.errors_per_second)),
        ];
        let latency = vec![
            series("p99", "violet", |rates| rates.p99_seconds),
            series("Median", "teal dashed", |rates| rates.p50_seconds),
        ];
        html! { (self.chart("Requests per second", Unit::PerSecond, requests)) (self.chart("Latency", Unit::Seconds, latency)) }
    }
}
