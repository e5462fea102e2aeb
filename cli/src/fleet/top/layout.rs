//! Lays out one frame of `top`.

use super::{
    fit::FittedPage,
    frame::{Frame, TenantLoad},
};
use crate::{
    fleet::page::{Page, Row, Tone, UNKNOWN, number, or_unknown, share},
    metrics::{MemberSample, Rates, TenantMetrics},
};

const MEMBER_HEADER: [&str; 11] = [
    "MEMBER", "STATE", "REQ/S", "5XX/S", "429/S", "P99", "LAG", "USED", "FREE", "CPU", "MEMORY",
];
const TENANT_HEADER: [&str; 9] = ["TENANT", "NAMESPACE", "REQ/S", "5XX/S", "429/S", "P99", "4XX/S", "STORAGE", "KEYS"];
/// The columns that a narrow terminal hides, in this order.
const MEMBER_OPTIONAL: [&str; 6] = ["USED", "MEMORY", "CPU", "429/S", "FREE", "LAG"];
const TENANT_OPTIONAL: [&str; 5] = ["NAMESPACE", "4XX/S", "KEYS", "STORAGE", "429/S"];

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
    if let Some(hint) = metrics_hint(frame.tenant_metrics, frame.namespace.as_deref()) {
        page.line(Tone::Plain, hint);
    }
    if frame.namespace.is_some() && !frame.tenants.is_empty() {
        page.line(Tone::Plain, "STORAGE and KEYS move in steps of 1% of the quota.");
    }

    page.section(&MEMBER_HEADER, frame.members.iter().map(member).collect(), &MEMBER_OPTIONAL);
    page.section(
        &TENANT_HEADER,
        frame.tenants.iter().map(|load| tenant(load, frame.tenant_metrics)).collect(),
        &TENANT_OPTIONAL,
    );
    page.page
}

/// `namespace` is that of the KvCluster, or `None` without Kubernetes.
pub fn metrics_hint(metrics: TenantMetrics, namespace: Option<&str>) -> Option<&'static str> {
    Some(match metrics {
        TenantMetrics::On | TenantMetrics::Unknown => return None,
        TenantMetrics::Partial => "Only some members export tenant metrics, so the tenants' rates are too low.",
        TenantMetrics::Off if namespace.is_some() => "For the tenants' rates, set spec.monitoring.tenantMetrics: 20 in the KvCluster.",
        TenantMetrics::Off => "For the tenants' rates, start the members with --tenant-metrics 20.",
        TenantMetrics::Unsupported => "For the tenants' rates, upgrade the members: their release has no tenant metrics.",
    })
}

pub fn rate(per_second: f64) -> String {
    match per_second {
        ..=0.0 => "0".to_owned(),
        ..0.1 => "<0.1".to_owned(),
        ..100.0 => format!("{per_second:.1}"),
        _ => number(per_second.round() as u64),
    }
}

/// Formats bytes in at most five characters, such as `1.5Gi` or `120Mi`.
fn size(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut unit = "";
    for larger in ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"] {
        if value >= 999.5 {
            value /= 1024.0;
            unit = larger;
        }
    }
    let decimals = usize::from(value < 9.95 && !unit.is_empty());
    format!("{value:.decimals$}{unit}")
}

fn latency(seconds: f64) -> String {
    match seconds {
        ..0.01 => format!("{:.2}ms", seconds * 1e3),
        ..1.0 => format!("{:.0}ms", seconds * 1e3),
        _ => format!("{seconds:.1}s"),
    }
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
        or_unknown(gauges.storage_bytes.map(size)),
        or_unknown(gauges.free_bytes.map(size)),
        member
            .cpu_cores
            .map_or_else(|| UNKNOWN.to_owned(), |cores| format!("{:.0}m", cores * 1e3)),
        or_unknown(gauges.memory_bytes.map(size)),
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
    cells.push(share(load.storage_bytes, load.storage_quota_bytes, size));
    cells.push(share(load.keys, load.key_quota, number));
    (tone(load.rates), cells)
}
