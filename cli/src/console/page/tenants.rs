//! Lists of tenants: of the whole fleet, and of one cluster with their load.

use kube::{ResourceExt, core::DeserializeGuard};
use kvfleet_crds::Tenant;
use maud::{Markup, html};

use super::health;
use crate::{
    connect::Kubernetes,
    console::{
        data::{Data, Objects},
        route::{ClusterId, TenantId},
        view::{self, Icon, MAX_ROWS, matches, units},
    },
    fleet::related::TenantSummary,
    metrics::{OTHER_TENANTS, Rates, Sample, TenantMetrics},
};

type Tenants = Objects<DeserializeGuard<Tenant>>;

fn readable(objects: &Tenants) -> impl Iterator<Item = &Tenant> {
    objects.items.iter().filter_map(|object| object.0.as_ref().ok())
}

/// Says which tenants the list lacks.
fn footnotes(objects: &Tenants, listed: usize) -> Markup {
    html! {
        @if listed > MAX_ROWS { p.footnote { "Showing the first " (MAX_ROWS) " of " (listed) "." } }
        @if let Some(object) = objects.items.iter().find(|object| object.0.is_err()) {
            p.footnote { "Some Tenants, such as " (object.name_any()) ", cannot be read. A newer kubectl-kv may be needed." }
        }
        (health::scope_note(objects))
    }
}

fn name_cells(id: TenantId, summary: &TenantSummary) -> Markup {
    let (tone, text) = health::of_tenant(&summary.readiness);
    html! {
        td { a.row href=(id.clone().url()) { (id.name) } span.sub { (id.namespace) } }
        td { (view::status(tone, text)) }
    }
}

pub fn render(data: &Data, kubernetes: &Kubernetes, filter: &str) -> Markup {
    let list = view::loaded(&data.tenants(kubernetes, &kubernetes.namespace), |objects| {
        let describe = |tenant| (TenantId::of(tenant), ClusterId::of_tenant(tenant), TenantSummary::of(tenant));
        let mut rows: Vec<_> = readable(objects).map(describe).collect();
        rows.retain(|(id, cluster, summary)| {
            let name = format!("{}/{}", id.namespace, id.name);
            matches(filter, &[&name, &summary.name, &cluster.name, &summary.readiness.reason])
        });
        rows.sort_by_key(|(.., summary)| summary.readiness.ready);
        let body = html! { @for (id, cluster, summary) in rows.iter().take(MAX_ROWS) {
            tr data-key=(id.clone().url()) {
                (name_cells(id.clone(), summary))
                td { a href=(cluster.url()) { (cluster.name) } }
                td.meter { (view::quota(summary.storage_bytes, summary.storage_quota_bytes, units::size)) }
                td.meter { (view::quota(summary.keys, summary.key_quota, units::number)) }
            }
        } };
        html! {
            @if objects.items.is_empty() {
                (view::empty(Icon::Tenant, "No tenants yet", "Create a Tenant, and it appears here."))
            } @else if rows.is_empty() {
                (view::empty(Icon::Search, "No tenant matches", "The filter searches names, namespaces, clusters and states."))
            } @else {
                (view::table(&["Tenant", "State", "Cluster", "Storage", "Keys"], &body))
            }
            (footnotes(objects, rows.len()))
        }
    });
    let subtitle = html! { "Usage comes from status, and moves in steps of 1% of the quota." };
    html! {
        (view::heading("Tenants", &html! {}, &subtitle, &view::search("q", filter, "Filter tenants")))
        (view::panel("tenants", "All tenants", "", &list))
    }
}

/// Lists the tenants of a cluster or of one of its shards, the busiest first and then the largest. `sample` must be current.
pub fn of_cluster(data: &Data, kubernetes: &Kubernetes, cluster: &ClusterId, shard: Option<u32>, sample: Option<&Sample>) -> Markup {
    let objects = data.tenants(kubernetes, &cluster.namespace);
    let measured = sample.filter(|sample| matches!(sample.tenant_metrics, TenantMetrics::On | TenantMetrics::Partial));
    let mut rates = measured.map(|sample| sample.tenants.clone()).unwrap_or_default();
    let total: f64 = rates.values().map(|rates| rates.requests_per_second).sum();
    let own = objects.value.iter().flat_map(|objects| readable(objects));
    let mut rows = Vec::new();
    for tenant in own.filter(|tenant| ClusterId::of_tenant(tenant) == *cluster) {
        let summary = TenantSummary::of(tenant);
        // A Tenant that the cluster has rejected may claim the name of another.
        let load = summary.shard.and_then(|_| rates.remove(&summary.name));
        rows.push((Some(TenantId::of(tenant)), summary, load));
    }
    // The members also name tenants whose objects the caller may not list.
    rates.retain(|_, load| load.requests_per_second > 0.0);
    rows.extend(rates.into_iter().map(|(name, load)| {
        let name = if name == OTHER_TENANTS {
            "All other tenants".to_owned()
        } else {
            name
        };
        (
            None,
            TenantSummary {
                name,
                ..TenantSummary::default()
            },
            Some(load),
        )
    }));
    rows.retain(|(_, summary, _)| shard.is_none() || summary.shard == shard);
    let requests = |load: &Option<Rates>| load.map_or(0.0, |load| load.requests_per_second);
    rows.sort_by(|a, b| {
        requests(&b.2)
            .total_cmp(&requests(&a.2))
            .then(b.1.storage_bytes.cmp(&a.1.storage_bytes))
    });
    let has_shards = shard.is_none() && rows.iter().any(|(_, summary, _)| summary.shard > Some(0));
    let body = html! { @for (id, summary, load) in rows.iter().take(MAX_ROWS) {
        tr data-key=(id.clone().map_or_else(|| summary.name.clone(), TenantId::url)) {
            @match id {
                Some(id) => (name_cells(id.clone(), summary)),
                None => { td { (summary.name) } td.muted { (units::NONE) } },
            }
            @if has_shards { td.number { (units::or_none(summary.shard.map(u64::from), units::number)) } }
            @if measured.is_some() { (load_cells(*load, total)) }
            td.meter { (view::quota(summary.storage_bytes, summary.storage_quota_bytes, units::size)) }
            @if measured.is_none() { td.meter { (view::quota(summary.keys, summary.key_quota, units::number)) } }
        }
    } };
    let mut header = vec!["Tenant", "State"];
    header.extend(has_shards.then_some(">Shard"));
    match measured {
        Some(_) => header.extend(["Share of requests", ">p99", ">Errors", ">Throttled", "Storage"]),
        None => header.extend(["Storage", "Keys"]),
    }
    let list = html! {
        @if !rows.is_empty() { (view::table(&header, &body)) }
        (view::loaded(&objects, |objects| html! {
            @if rows.is_empty() { (view::empty(Icon::Tenant, "No tenants to show", "A Tenant appears once it is placed here.")) }
            (footnotes(objects, rows.len()))
        }))
        @if let Some(hint) = sample.and_then(metrics_hint) { p.footnote { (Icon::Info) (view::message(hint)) } }
    };
    let title = shard.map_or_else(|| "Tenants".to_owned(), |shard| format!("Tenants of shard {shard}"));
    view::panel(
        "tenants",
        &title,
        measured.map_or("Usage moves in steps of 1% of the quota", |_| "Who is loading this cluster"),
        &list,
    )
}

fn load_cells(load: Option<Rates>, total: f64) -> Markup {
    let share = load.map_or(0.0, |load| load.requests_per_second / total.max(f64::MIN_POSITIVE));
    let rate = |field: fn(Rates) -> f64| units::or_none(load.map(field), units::rate);
    html! {
        td.meter { .quota {
            .numbers { span { (rate(|load| load.requests_per_second)) } span.muted { (format!("{:.0}%", share * 100.0)) } }
            (view::bar(share, "accent"))
        } }
        td.number { (units::or_none(load.and_then(|load| load.p99_seconds), units::latency)) }
        td.number { (rate(|load| load.errors_per_second)) }
        td.number { (rate(|load| load.throttled_per_second)) }
    }
}

pub fn metrics_hint(sample: &Sample) -> Option<&'static str> {
    match sample.tenant_metrics {
        TenantMetrics::Off => Some("To see requests by tenant, set `spec.monitoring.tenantMetrics: 20` in the KvCluster."),
        TenantMetrics::Unsupported => Some("The members run a release without metrics by tenant. Upgrade them to see requests by tenant."),
        TenantMetrics::Partial => Some("Only some members export metrics by tenant, so the rates are too low."),
        TenantMetrics::On | TenantMetrics::Unknown => None,
    }
}
