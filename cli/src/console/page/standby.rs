//! Standbys: a list for the fleet, and the lag of each tenant for a cluster.

use k8s_openapi::jiff::Timestamp;
use kube::core::DeserializeGuard;
use kvfleet_crds::{KvRestore, variant_name};
use maud::{Html, html};

use super::health;
use crate::{
    connect::Kubernetes,
    console::{
        data::{Data, Objects},
        route::ClusterId,
        source::Loaded,
        view::{self, Icon, MAX_ROWS, Tone, units},
    },
    error::{Error, Result},
    fleet::summary::{StandbySummary, StandbyTenantSummary},
};

type Restores = Objects<DeserializeGuard<KvRestore>>;

/// Returns `None` while they are loading. The lag keeps growing if the API server stops responding.
pub fn summaries(data: &Data, kubernetes: &Kubernetes, restores: &Loaded<Restores>) -> Option<Result<Vec<StandbySummary>>> {
    let clock = data.clock_offset(kubernetes);
    if let Some(objects) = &restores.value
        && let Some(offset) = &clock.value
    {
        let now = Timestamp::now().checked_add(**offset).map_err(Error::other);
        Some(now.map(|now| {
            objects
                .items
                .iter()
                .filter_map(|object| StandbySummary::of_guarded(object, now))
                .collect()
        }))
    } else {
        restores.error.clone().or(clock.error).map(Err)
    }
}

/// Lists the standbys that match `filter`, the least healthy first. It is empty if there are none.
pub fn list(data: &Data, kubernetes: &Kubernetes, filter: &str) -> Html {
    let restores = data.restores(kubernetes);
    let mut standbys = match summaries(data, kubernetes, &restores) {
        Some(Ok(standbys)) => standbys,
        Some(Err(error)) => return html! { p.footnote { (Icon::Warning) span { "Standbys are not listed: " (error.message) "." } } },
        None => Vec::new(),
    };
    standbys.retain(|standby| {
        let name = format!("{}/{}", standby.namespace, standby.name);
        view::matches(
            filter,
            &[&name, standby.cluster.as_deref().unwrap_or_default(), &standby.verdict.reason],
        )
    });
    standbys.sort_by_key(|standby| standby.verdict.health);
    let header = ["Standby", "State", "Cluster", "Mode", "Lag", "Loaded"];
    html! { @if !standbys.is_empty() {
        (view::panel("standbys", "Standbys", "", &view::loaded(&restores, |objects| html! {
            (view::table(&header, &html! { @for standby in standbys.iter().take(MAX_ROWS) { (row(standby)) } }))
            @if standbys.len() > MAX_ROWS { p.footnote { "Showing the first " (MAX_ROWS) " of " (standbys.len()) "." } }
            (health::scope_note(objects))
        })))
    } }
}

fn row(standby: &StandbySummary) -> Html {
    let verdict = &standby.verdict;
    let cluster = standby.cluster.clone().map(|name| ClusterId {
        namespace: standby.namespace.clone(),
        name,
    });
    html! { tr data-key=(format!("{}/{}", standby.namespace, standby.name)) {
        td { a.row href=[cluster.as_ref().map(ClusterId::url)] { (standby.name) } span.sub { (standby.namespace) } }
        td data-label="State" title=(verdict.message) { (view::status(health::tone(verdict.health), &verdict.reason)) }
        td data-label="Cluster" { (standby.cluster.as_deref().unwrap_or(units::NONE)) }
        td data-label="Mode" { (units::or_none(standby.mode.as_ref(), variant_name)) }
        td data-label="Lag" { (standby.lag()) }
        td data-label="Loaded" { (units::or_none(standby.total, |total| format!("{} of {total}", standby.loaded))) }
    } }
}

pub fn panel(standby: &StandbySummary) -> Html {
    let header = ["Tenant", "Lag", "Recovery point", "Verified", "Primary"];
    let body = html! {
        @for note in standby.notes() { p.footnote { (Icon::Warning) (view::message(&note)) } }
        @if !standby.tenants.is_empty() { (view::table(&header, &html! { @for one in &standby.tenants { (tenant(one)) } })) }
        @if let Some(others) = standby.other_tenants(usize::MAX) { p.footnote { (others) } }
        p.footnote { (Icon::Info) span { "Tenants wait for " code { "kubectl kv promote " (standby.name) } "." } }
    };
    view::panel("standby", &format!("Standby {}", standby.name), &standby.state(), &body)
}

fn tenant(tenant: &StandbyTenantSummary) -> Html {
    html! { tr data-key=(tenant.name) {
        td { (tenant.name) }
        td data-label="Lag" { @if tenant.is_behind() { (view::status(Tone::Warning, &tenant.lag())) } @else { (tenant.lag()) } }
        td.muted data-label="Recovery point" { (units::or_none(tenant.point, |point| point.to_string())) }
        td.muted data-label="Verified" { (units::time(tenant.verified_at)) }
        td data-label="Primary" { (tenant.primary().unwrap_or(units::NONE)) }
    } }
}
