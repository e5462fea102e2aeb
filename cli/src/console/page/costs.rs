//! Shows what the members report of the last 15 minutes: the costs of tenants, and the diagnosis.

use std::collections::BTreeMap;

use maud::{Html, html};

use crate::{
    console::view::{
        self, Tone,
        chart::{Chart, Series, Unit},
        units,
    },
    fleet::{
        costs::{CostRates, TenantCosts, TenantNames, rates_by_tenant},
        diagnosis::Diagnosis,
        page::millicores,
        quotas::QuotaWarning,
    },
    metrics::Activity,
};

pub const HEADER: [&str; 8] = [
    "Cost in millicores",
    ">Now",
    ">CPU",
    ">Bytes",
    ">Log bytes",
    ">Requests",
    ">Refused",
    ">Throttled",
];
const COLORS: [&str; 4] = ["blue", "violet", "teal dashed", "amber dashed"];
const MINUTES: usize = 15;
const MAX_QUOTA_CALLOUTS: usize = 3;

/// Returns the cells below [`HEADER`].
pub fn cells(costs: &TenantCosts) -> Html {
    html! {
        td.meter { (view::share(&millicores(costs.cores), costs.share)) }
        td.number { (millicores(costs.recent.cores)) }
        td.number { (units::micros(costs.total.cpu_us)) }
        td.number { (units::size(costs.transferred_bytes())) }
        td.number { (units::size(costs.total.log_bytes)) }
        td.number { (units::compact(costs.total.requests as f64)) }
        td.number { (units::compact(costs.total.refused as f64)) }
        td.number { (units::micros(costs.total.throttled_us)) }
    }
}

/// Draws the cost and the requests of the first few `tenants`, by minute.
pub fn charts(activity: &Activity, names: &TenantNames, tenants: &[&str]) -> Html {
    let minutes = activity
        .reports
        .iter()
        .map(|report| report.minutes.len())
        .max()
        .unwrap_or(0)
        .min(MINUTES);

    // The recent period stands in for the current minute, which may have only just begun.
    let rates_of = |minutes_ago: usize| {
        let periods = activity.reports.iter().filter_map(|report| match minutes_ago {
            0 => Some(&report.recent),
            _ => report.minutes.iter().nth_back(minutes_ago),
        });
        rates_by_tenant(periods, names)
    };
    let points: Vec<_> = (0..minutes).rev().map(rates_of).collect();
    let ages: Vec<_> = (0..minutes).rev().map(|minutes_ago| minutes_ago as f64 * 60.0).collect();

    let chart = |title, unit, field: fn(&CostRates) -> f64| {
        let line = |(name, color): (&&str, &'static str)| {
            let value = |point: &BTreeMap<String, CostRates>| Some(point.get(*name).map_or(0.0, field));
            Series {
                name: (*name).to_owned(),
                color,
                values: points.iter().map(value).collect(),
            }
        };
        let series = tenants.iter().zip(COLORS).map(line).collect();
        let ages = &ages;
        Chart { title, unit, ages, series }.render_minutes()
    };
    html! { .charts {
        (chart("Cost in cores, by minute", Unit::Cores, |rates| rates.cores))
        (chart("Request rate, by minute", Unit::PerSecond, |rates| rates.requests_per_second))
    } }
}

/// Shows only incidents.
pub fn diagnosis_callouts<'a>(diagnoses: impl IntoIterator<Item = &'a Diagnosis>) -> Html {
    html! { @for diagnosis in diagnoses.into_iter().filter(|diagnosis| diagnosis.is_incident()) {
        @let body = view::message(&format!("{}. {}.", diagnosis.evidence, diagnosis.remedy));
        (view::callout(Tone::Warning, &format!("Latency: {}", diagnosis.summary), &html! { span.sentence { (body) } }))
    } }
}

pub fn quota_callouts(warnings: &[QuotaWarning]) -> Html {
    html! { @for warning in warnings.iter().take(MAX_QUOTA_CALLOUTS) {
        @let (tone, title) = quota_state(warning);
        (view::callout(tone, title, &html! { span.sentence { (view::message(&format!("{}.", warning.message))) } }))
    } }
}

pub fn quota_state(warning: &QuotaWarning) -> (Tone, &'static str) {
    if warning.is_reached() {
        (Tone::Bad, "Quota reached")
    } else {
        (Tone::Warning, "Near quota")
    }
}
