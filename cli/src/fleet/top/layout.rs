//! Lays out one frame of `top`.

use std::time::Duration;

use super::{
    fit::FittedPage,
    frame::{Frame, TenantLoad},
};
use crate::{
    fleet::{
        costs::TenantCosts,
        page::{Page, Row, Tone, latency, micros, millicores, number, or_unknown, percent, rate, share},
    },
    metrics::{MemberSample, Rates, TenantMetrics},
    output::{self, bytes},
};

const MEMBER_HEADER: [&str; 11] = [
    "MEMBER", "STATE", "REQ/S", "5XX/S", "429/S", "P99", "LAG", "USED", "FREE", "CPU", "MEMORY",
];
const TENANT_HEADER: [&str; 9] = ["TENANT", "NAMESPACE", "REQ/S", "5XX/S", "429/S", "P99", "4XX/S", "STORAGE", "KEYS"];
const COST_HEADER: [&str; 10] = [
    "TENANT",
    "NOW",
    "COST",
    "P99",
    "CPU",
    "BYTES",
    "LOG",
    "REQUESTS",
    "REFUSED",
    "THROTTLED",
];
/// The columns that a narrow terminal hides, in this order.
const MEMBER_OPTIONAL: [&str; 6] = ["USED", "MEMORY", "CPU", "429/S", "FREE", "LAG"];
const TENANT_OPTIONAL: [&str; 5] = ["NAMESPACE", "4XX/S", "KEYS", "STORAGE", "429/S"];
const COST_OPTIONAL: [&str; 7] = ["P99", "BYTES", "CPU", "THROTTLED", "REFUSED", "LOG", "REQUESTS"];

const SHOWN_COSTS: usize = 20;

/// Appends the frame to `page`. Notes precede the tables, so that a small terminal shows them.
pub fn page(frame: &Frame, mut page: FittedPage) -> Page {
    let name = frame
        .namespace
        .iter()
        .chain([&frame.name])
        .map(String::as_str)
        .collect::<Vec<_>>()
        .join("/");
    let total = frame.total.map(|total| {
        let bound = if frame.complete { "" } else { "at least " };
        let requests = rate(total.requests_per_second);
        let errors = rate(total.errors_per_second);
        let p99 = total
            .p99_seconds
            .map(|seconds| format!(", p99 {}", latency(seconds)))
            .unwrap_or_default();
        format!(": {bound}{requests} requests/s, {errors} errors/s{p99}")
    });
    page.line(
        Tone::Heading,
        format_args!("{name} at {}{}", frame.time.strftime("%H:%M:%S UTC"), total.unwrap_or_default()),
    );

    for member in &frame.members {
        if let Some(error) = &member.error {
            page.line(Tone::Bad, format_args!("{}: {error}", member.name));
        }
    }
    for warning in &frame.warnings {
        page.line(Tone::Warning, warning);
    }
    for diagnosis in frame.diagnoses.iter().filter(|diagnosis| diagnosis.is_incident()) {
        page.line(Tone::Warning, format_args!("Latency: {diagnosis}"));
    }
    if let Some(hint) = &frame.cost_hint {
        page.line(Tone::Plain, hint);
    }
    if frame.tenants.iter().any(|load| load.storage_bytes.is_some() && !load.usage_exact) {
        page.line(Tone::Plain, "STORAGE and KEYS move in steps of 1% of the quota.");
    }

    page.section(&MEMBER_HEADER, frame.members.iter().map(member).collect(), &MEMBER_OPTIONAL);
    costs(frame, &mut page);
    page.section(
        &TENANT_HEADER,
        frame.tenants.iter().map(|load| tenant(load, frame.tenant_metrics)).collect(),
        &TENANT_OPTIONAL,
    );
    page.page
}

/// Lists the tenants that have sent requests.
fn costs(frame: &Frame, page: &mut FittedPage) {
    let costs = frame.tenants.iter().filter_map(|load| Some((&load.name, load.cost?)));
    let active: Vec<_> = costs.filter(|(_, cost)| cost.total.requests > 0 || cost.rank() > 0.0).collect();
    if active.is_empty() {
        return;
    }

    let rows = active.iter().take(SHOWN_COSTS).map(|(name, cost)| cost_row(name, cost));
    page.section(&COST_HEADER, rows.collect(), &COST_OPTIONAL);
    if active.len() > SHOWN_COSTS {
        page.line(
            Tone::Plain,
            format_args!("… and {} more; -o json lists all", active.len() - SHOWN_COSTS),
        );
    }

    let span = match frame.cost_seconds.unwrap_or(0) {
        // The current minute is incomplete.
        840.. => "15m".to_owned(),
        seconds => output::age(Duration::from_secs(seconds)),
    };
    page.line(
        Tone::Plain,
        format_args!("NOW and P99 cover up to 30s, and the other columns the last {span}."),
    );
}

fn cost_row(name: &str, cost: &TenantCosts) -> Row {
    let total = &cost.total;
    let cells = vec![
        name.to_owned(),
        format!("{} ({})", millicores(cost.recent.cores), percent(cost.recent_share)),
        format!("{} ({})", millicores(cost.cores), percent(cost.share)),
        or_unknown((cost.recent.p99_us > 0).then(|| micros(cost.recent.p99_us))),
        micros(total.cpu_us),
        bytes(cost.transferred_bytes()),
        bytes(total.log_bytes),
        number(total.requests),
        number(total.refused),
        micros(total.throttled_us),
    ];
    let tone = if cost.recent.refused_per_second > 0.0 {
        Tone::Warning
    } else {
        Tone::Plain
    };
    (tone, cells)
}

fn rate_cells(rates: Option<Rates>) -> [String; 4] {
    [
        or_unknown(rates.map(|rates| rate(rates.requests_per_second))),
        or_unknown(rates.map(|rates| rate(rates.errors_per_second))),
        or_unknown(rates.map(|rates| rate(rates.throttled_per_second))),
        or_unknown(rates.and_then(|rates| rates.p99_seconds).map(latency)),
    ]
}

fn tone(rates: Option<Rates>) -> Tone {
    let has_failures = rates.is_some_and(|rates| rates.errors_per_second + rates.throttled_per_second > 0.0);
    if has_failures { Tone::Warning } else { Tone::Plain }
}

fn member(member: &MemberSample) -> Row {
    let (tone, state) = match &member.gauges {
        None => (Tone::Bad, "unreachable"),
        Some(gauges) if !gauges.ready => (Tone::Bad, "not ready"),
        Some(gauges) => (tone(member.rates), if gauges.primary { "primary" } else { "ready" }),
    };
    let gauges = member.gauges.clone().unwrap_or_default();
    let mut cells = vec![member.name.clone(), state.to_owned()];
    cells.extend(rate_cells(member.rates));
    cells.extend([
        or_unknown(member.lag.map(number)),
        or_unknown(gauges.storage_bytes.map(bytes)),
        or_unknown(gauges.free_bytes.map(bytes)),
        or_unknown(member.cpu_cores.map(millicores)),
        or_unknown(gauges.memory_bytes.map(bytes)),
    ]);
    (tone, cells)
}

fn tenant(load: &TenantLoad, metrics: TenantMetrics) -> Row {
    let mut rates = rate_cells(load.rates).to_vec();
    rates.push(or_unknown(load.rates.map(|rates| rate(rates.client_errors_per_second))));
    if !matches!(metrics, TenantMetrics::On | TenantMetrics::Partial) {
        rates.fill(String::new());
    }
    let mut cells = vec![load.name.clone(), load.namespace.clone().unwrap_or_default()];
    cells.extend(rates);
    cells.push(share(load.storage_bytes, load.storage_quota_bytes, bytes));
    cells.push(share(load.keys, load.key_quota, number));
    (tone(load.rates), cells)
}
