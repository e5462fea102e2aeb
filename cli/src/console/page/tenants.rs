//! Lists of tenants: of the whole fleet, and of one cluster with their cost.

use std::collections::BTreeSet;

use kube::{ResourceExt, core::DeserializeGuard};
use kvfleet_crds::Tenant;
use maud::{Html, html};

use super::{costs, health, observed};
use crate::{
    connect::Kubernetes,
    console::{
        data::{Data, Objects},
        route::{ClusterId, TenantId},
        source::Loaded,
        view::{self, Icon, MAX_ROWS, matches, units},
    },
    fleet::{
        costs::{Costs, TenantCosts, TenantNames, hint},
        quotas::{self, QuotaWarning},
        related::TenantSummary,
    },
    metrics::{OTHER_TENANTS, Sample},
};

type Tenants = Objects<DeserializeGuard<Tenant>>;

fn readable(objects: &Tenants) -> impl Iterator<Item = &Tenant> {
    objects.items.iter().filter_map(|object| object.0.as_ref().ok())
}

/// Says which tenants the list lacks.
fn footnotes(objects: &Tenants, listed: usize) -> Html {
    html! {
        @if listed > MAX_ROWS { p.footnote { "Showing the first " (MAX_ROWS) " of " (listed) "." } }
        @if let Some(object) = objects.items.iter().find(|object| object.0.is_err()) {
            p.footnote { "Some Tenants, such as " (object.name_any()) ", cannot be read. A newer kubectl-kv may be needed." }
        }
        (health::scope_note(objects))
    }
}

fn name_cells(id: TenantId, summary: &TenantSummary) -> Html {
    let (tone, text) = match QuotaWarning::of(summary) {
        Some(warning) if summary.readiness.ready => costs::quota_state(&warning),
        _ => health::of_tenant(&summary.readiness),
    };
    html! {
        td.wrap { a.row href=(id.clone().url()) { (id.name) } span.sub { (id.namespace) } }
        td.wrap { (view::status(tone, text)) }
    }
}

pub fn render(data: &Data, kubernetes: &Kubernetes, filter: &str) -> Html {
    let clusters = observed::clusters(data, kubernetes).unwrap_or_default();
    let list = view::loaded(&data.tenants(kubernetes, &kubernetes.namespace), |objects| {
        let describe = |tenant| (TenantId::of(tenant), ClusterId::of_tenant(tenant), TenantSummary::of(tenant));
        let mut rows: Vec<_> = readable(objects).map(describe).collect();
        for cluster in clusters.iter().filter(|cluster| cluster.outdated.is_some()) {
            for (_, id, summary) in &mut rows {
                if id.name == cluster.name && cluster.namespace.as_ref() == Some(&id.namespace) {
                    cluster.check_tenant(summary);
                }
            }
        }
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
        (observed::callout(&clusters))
        (view::panel("tenants", "All tenants", "", &list))
    }
}

/// The tenants of one cluster, with their exact usage if the members have reported it.
pub struct ClusterTenants {
    objects: Loaded<Tenants>,
    listed: Vec<(TenantId, TenantSummary)>,
    pub names: TenantNames,
}

struct TenantRow {
    /// `None` if the caller may not list the Tenant.
    id: Option<TenantId>,
    summary: TenantSummary,
    costs: TenantCosts,
}

impl ClusterTenants {
    /// `sample` must be current.
    pub fn read(data: &Data, kubernetes: &Kubernetes, cluster: &ClusterId, sample: Option<&Sample>) -> Self {
        let objects = data.tenants(kubernetes, &cluster.namespace);
        let all = objects.value.iter().flat_map(|objects| readable(objects));
        let observed = observed::cluster(data, kubernetes, cluster);
        let mut listed = Vec::new();
        for tenant in all.filter(|tenant| ClusterId::of_tenant(tenant) == *cluster) {
            let mut summary = TenantSummary::of(tenant);
            if let Some(sample) = sample {
                quotas::set_exact_usage(&mut summary, &sample.activity);
            }
            if let Some(cluster) = &observed {
                cluster.check_tenant(&mut summary);
            }
            listed.push((TenantId::of(tenant), summary));
        }

        ClusterTenants {
            names: TenantNames::of(listed.iter().map(|(_, summary)| summary)),
            objects,
            listed,
        }
    }

    pub fn summaries(&self) -> impl Iterator<Item = &TenantSummary> {
        self.listed.iter().map(|(_, summary)| summary)
    }

    /// Returns the costliest tenants first, and then the largest.
    fn rows(&self, costs: Option<&Costs>) -> Vec<TenantRow> {
        let row = |id, summary: TenantSummary, is_measured: bool| {
            let name = is_measured.then_some(&summary.name);
            TenantRow {
                id,
                costs: name.and_then(|name| costs?.tenants.get(name).copied()).unwrap_or_default(),
                summary,
            }
        };

        // A Tenant that the cluster has rejected may claim the name of another.
        let listed = self.listed.iter();
        let mut rows: Vec<_> = listed
            .map(|(id, summary)| row(Some(id.clone()), summary.clone(), summary.shard.is_some()))
            .collect();

        // The members also report tenants whose objects the caller may not list.
        let placed: BTreeSet<_> = self
            .summaries()
            .filter(|summary| summary.shard.is_some())
            .map(|summary| &summary.name)
            .collect();
        for name in costs.iter().flat_map(|costs| costs.tenants.keys()) {
            let summary = TenantSummary {
                name: name.clone(),
                ..TenantSummary::default()
            };
            let unlisted = row(None, summary, !placed.contains(name));
            if unlisted.costs.rank() > 0.0 {
                rows.push(unlisted);
            }
        }

        rows.sort_by(|a, b| {
            let by_cost = b.costs.rank().total_cmp(&a.costs.rank());
            by_cost.then(b.summary.storage_bytes.cmp(&a.summary.storage_bytes))
        });
        rows
    }

    /// Lists all tenants, or those of one shard. `sample` must be current.
    pub fn panel(&self, shard: Option<u32>, sample: Option<&Sample>) -> Html {
        let costs = sample.and_then(|sample| Costs::of(&sample.activity, &self.names));
        let mut rows = self.rows(costs.as_ref());
        rows.retain(|row| shard.is_none() || row.summary.shard == shard);

        let has_costs = costs.is_some();
        let has_shards = shard.is_none() && rows.iter().any(|row| row.summary.shard > Some(0));
        let mut header = vec!["Tenant", "State"];
        header.extend(has_shards.then_some(">Shard"));
        let (titles, note): (&[&str], _) = if has_costs {
            (&costs::HEADER, "By cost. Totals cover the last 15 minutes")
        } else {
            (&[], "Usage moves in steps of 1% of the quota")
        };
        header.extend(titles);
        header.push("Storage");
        header.extend((!has_costs).then_some("Keys"));

        let body = html! { @for row in rows.iter().take(MAX_ROWS) {
            @let summary = &row.summary;
            tr data-key=(row.id.clone().map_or_else(|| summary.name.clone(), TenantId::url)) {
                @match &row.id {
                    Some(id) => (name_cells(id.clone(), summary)),
                    None if summary.name == OTHER_TENANTS => { td { "All other tenants" } td.muted { (units::NONE) } },
                    None => { td.wrap { (summary.name) } td.muted { (units::NONE) } },
                }
                @if has_shards { td.number { (units::or_none(summary.shard.map(u64::from), units::number)) } }
                @if has_costs { (costs::cells(&row.costs)) }
                td.meter { (view::quota(summary.storage_bytes, summary.storage_quota_bytes, units::size)) }
                @if !has_costs { td.meter { (view::quota(summary.keys, summary.key_quota, units::number)) } }
            }
        } };

        let active = rows.iter().filter(|row| row.costs.rank() > 0.0);
        let active: Vec<_> = active.map(|row| row.summary.name.as_str()).collect();
        let list = html! {
            @if !rows.is_empty() { .dense[has_costs] { (view::table(&header, &body)) } }
            (view::loaded(&self.objects, |objects| html! {
                @if rows.is_empty() { (view::empty(Icon::Tenant, "No tenants to show", "A Tenant appears once it is placed here.")) }
                (footnotes(objects, rows.len()))
            }))
            @if let Some(sample) = sample {
                @if !active.is_empty() { (costs::charts(&sample.activity, &self.names, &active)) }
                @if let Some(hint) = hint(sample) { p.footnote { (Icon::Info) (view::message(&hint)) } }
            }
        };
        let title = shard.map_or_else(|| "Tenants".to_owned(), |shard| format!("Tenants of shard {shard}"));
        view::panel("tenants", &title, note, &list)
    }
}
