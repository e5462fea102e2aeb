//! The overview of a tenant: its quota, limits, cost and slow requests.

use std::sync::Arc;

use kube::ResourceExt;
use kvfleet_api::usage::Usage;
use kvfleet_crds::{Tenant, variant_name};
use maud::{Html, html};

use super::{costs, health, load, moves, observed, slowlog, tenants::ClusterTenants};
use crate::{
    connect::Kubernetes,
    console::{
        data::Data,
        route::{ClusterId, KeyQuery, TenantRef},
        view::{self, Icon, Tone, units},
    },
    fleet::{
        costs::{Costs, TenantCosts, TenantNames, hint},
        diagnosis::diagnose,
        moves::MoveSummary,
        quotas,
        related::TenantSummary,
        summary::STALE_STATUS,
    },
    metrics::{Sample, TenantMetrics},
    output,
};

pub fn render(data: &Arc<Data>, tenant: &TenantRef) -> Html {
    match data.tenant_object(tenant).zip(data.kubernetes()) {
        Some((object, kubernetes)) => view::loaded(&object, |object| with_object(data, kubernetes, tenant, object)),
        None => {
            let usage = data.usage(tenant);
            let slow_log = data.slow_log(tenant);
            let named = TenantSummary {
                name: data.tenant_name(tenant).to_owned(),
                ..TenantSummary::default()
            };
            let subtitle = html! { "Connected directly, with the rights of your token." };
            html! {
                (view::heading(data.tenant_name(tenant), &html! {}, &subtitle, &browse(tenant)))
                (view::loaded(&usage, |usage| html! {
                    @let summary = with_usage(named, usage);
                    (costs::quota_callouts(&quotas::warnings([&summary])))
                    .tiles #tiles {
                        (quota_tiles(&summary))
                        (view::tile("Change history", &units::size(usage.history.used), &html! { "Not part of the quota" }))
                        (view::tile("Tombstones", &units::size(usage.tombstones.used), &html! { "Not part of the quota" }))
                    }
                    (slowlog::panels(&slow_log))
                    (view::panel("limits", "Limits", "", &limits(usage)))
                }))
            }
        }
    }
}

fn browse(tenant: &TenantRef) -> Html {
    html! { a.button.primary href=(tenant.keys_url(KeyQuery::default())) { (Icon::Key) "Browse keys" } }
}

/// Replaces the rounded usage of status with the exact one.
fn with_usage(summary: TenantSummary, usage: &Usage) -> TenantSummary {
    TenantSummary {
        storage_bytes: Some(usage.storage.used),
        storage_quota_bytes: Some(usage.storage.provisioned),
        keys: Some(usage.keys.used),
        key_quota: Some(usage.keys.provisioned),
        usage_exact: true,
        limits: Some(usage.limits.clone()),
        ..summary
    }
}

fn with_object(data: &Arc<Data>, kubernetes: &Kubernetes, tenant: &TenantRef, object: &Tenant) -> Html {
    let usage = data.usage(tenant);
    let cluster = ClusterId::of_tenant(object);
    let namespace = object.namespace().unwrap_or_default();
    let history = data.history(kubernetes, &cluster);
    let sample = load::current(&history);

    let mut summary = TenantSummary::of(object);
    if let Some(current) = usage.current() {
        summary = with_usage(summary, current);
    } else if let Some(sample) = sample {
        quotas::set_exact_usage(&mut summary, &sample.activity);
    }
    if let Some(cluster) = observed::cluster(data, kubernetes, &cluster) {
        cluster.check_tenant(&mut summary);
    }
    let (tone, state) = health::of_tenant(&summary.readiness);

    // Another tenant may be the cause of this one's latency.
    let neighbours = ClusterTenants::read(data, kubernetes, &cluster, None);
    let names = TenantNames::of(neighbours.summaries().chain([&summary]));
    let mut diagnoses = sample.map(|sample| diagnose(&sample.activity, &names)).unwrap_or_default();
    diagnoses.retain(|diagnosis| diagnosis.shard == summary.shard);

    let all_costs = sample.and_then(|sample| Costs::of(&sample.activity, &names));
    let own_costs = all_costs.map(|all| summary.shard.and(all.tenants.get(&summary.name).copied()).unwrap_or_default());
    let has_rates = sample.is_none_or(|sample| sample.tenant_metrics != TenantMetrics::Off);
    let hint = sample.and_then(hint);

    // An absent tenant is idle, unless the members count some tenants together.
    let rates = |sample: &Sample| {
        let is_idle = sample.tenant_metrics == TenantMetrics::On && sample.complete;
        let other = sample.tenants.get(crate::metrics::OTHER_TENANTS);
        let idle = (is_idle && other.is_none_or(|other| other.requests_per_second == 0.0)).then(Default::default);
        summary.shard.and(sample.tenants.get(&summary.name).copied().or(idle))
    };
    let subtitle = html! {
        span { "Namespace " (namespace) }
        span { "Cluster " a href=(cluster.url()) { (cluster.name) } }
        @if let Some(shard) = summary.shard { span { "Shard " (shard) } }
        @if let Some(grant) = &tenant.grant { span { "Using grant " (grant) } }
    };
    // The owner of a Tenant may lack the permission to read its KvCluster.
    let clusters = data.cluster(kubernetes, &cluster);
    let current = if summary.shard.is_some() { clusters.current() } else { None };
    let status = current.and_then(|objects| objects.items.first()?.0.as_ref().ok()?.status.as_ref());
    let own_move = status.and_then(|status| status.moves.iter().find(|entry| entry.tenant == summary.name));
    let is_own_event = |event: &k8s_openapi::api::core::v1::Event| {
        event.involved_object.kind.as_deref() == Some("Tenant") && event.involved_object.name == object.metadata.name
    };
    html! {
        (view::heading(&object.name_any(), &view::badge(tone, state), &subtitle, &browse(tenant)))
        @if !summary.readiness.ready { (view::callout(Tone::Warning, state, &view::message(&summary.readiness.message))) }
        @if let Some(entry) = own_move { (moves::callout(&MoveSummary::of(entry))) }
        (costs::quota_callouts(&quotas::warnings([&summary])))
        (costs::diagnosis_callouts(&diagnoses))
        .tiles #tiles {
            (quota_tiles(&summary))
            @match &own_costs {
                Some(own) if !has_rates => (recent_tiles(own)),
                _ => (load::tiles(sample.and_then(rates))),
            }
        }
        @if let Some((own, sample)) = own_costs.as_ref().zip(sample) {
            (view::panel("cost", "Cost", "Totals cover the last 15 minutes", &html! {
                (view::table(&costs::HEADER, &html! { tr { (costs::cells(own)) } }))
                (costs::charts(&sample.activity, &names, &[&summary.name]))
                @if let Some(hint) = &hint { p.footnote { (Icon::Info) (view::message(hint)) } }
            }))
        }
        @if has_rates || own_costs.is_none() {
            (load::panel(&history, |plotter| html! {
                @if has_rates {
                    .charts { (plotter.traffic(rates)) }
                    @if let (Some(hint), None) = (&hint, &own_costs) { p.footnote { (Icon::Info) (view::message(hint)) } }
                    (load::missing_members(sample))
                } @else {
                    (view::empty(Icon::Pulse, "No metrics by tenant", hint.as_deref().unwrap_or_default()))
                }
            }))
        }
        (slowlog::panels(&data.slow_log(tenant)))
        .columns #details {
            (view::panel("limits", "Limits", "", &view::loaded(&usage, limits)))
            .stack {
                (health::conditions(object.status.as_ref().map_or(&[], |status| &status.conditions), summary.readiness.reason == STALE_STATUS))
                (health::events(&data.events(kubernetes, &namespace), is_own_event))
            }
        }
    }
}

/// Shows the last 20 to 30 seconds, which need no tenant metrics.
fn recent_tiles(costs: &TenantCosts) -> Html {
    let recent = &costs.recent;
    let p99 = units::or_none((recent.p99_us > 0).then_some(recent.p99_us), units::micros);
    html! {
        (view::tile("Requests", &units::rate(recent.requests_per_second), &html! { (units::rate(recent.refused_per_second)) " refused" }))
        (view::tile("Latency, p99", &p99, &html! { "On the slowest member" }))
    }
}

fn quota_tiles(summary: &TenantSummary) -> Html {
    let tile =
        |label, used, limit, format: fn(u64) -> String| view::tile(label, &units::or_none(used, format), &view::quota(used, limit, format));
    html! {
        (tile("Storage", summary.storage_bytes, summary.storage_quota_bytes, units::size))
        (tile("Keys", summary.keys, summary.key_quota, units::number))
    }
}

fn limits(usage: &Usage) -> Html {
    let limits = &usage.limits;
    let when_full = if limits.evicts() {
        "Evict the least recently used keys"
    } else {
        "Reject writes"
    };
    let settings = [
        ("Access", variant_name(&limits.access)),
        ("At the quota", when_full.to_owned()),
        ("Read consistency", usage.consistency.as_str().to_owned()),
    ];
    let facts = settings.into_iter().chain(output::limits(limits));
    view::facts(&Vec::from_iter(facts.map(|(label, value)| (label, Some(value)))))
}
