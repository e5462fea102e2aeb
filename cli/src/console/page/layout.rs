//! The sidebar, the breadcrumbs, the context and the title of a route.

use std::collections::BTreeMap;

use maud::html;
use reqwest::Url;

use crate::{
    console::{
        access::Mode,
        data::{Data, Origin, Target},
        route::{ClusterId, KeyQuery, RestoreQuery, Route, TenantPage, TenantRef},
        view::{
            Icon, escaped,
            shell::{self, Link, Section},
        },
    },
    fleet::summary::ClusterSummary,
};

pub fn render(data: &Data, mode: Mode, route: Option<&Route>) -> BTreeMap<&'static str, String> {
    let fleet = || Link::new(Icon::Fleet, "Fleet", "/".to_owned());
    let tenants = || Link::new(Icon::Tenant, "Tenants", "/tenants".to_owned());
    let backups = || Link::new(Icon::Backup, "Backups", "/backups".to_owned());
    let cluster = |id: &ClusterId| Link::new(Icon::Cluster, &id.name, id.url());

    let mut sections = vec![match data.target {
        Target::Fleet(_) => Section {
            kind: "Fleet",
            name: String::new(),
            links: vec![fleet(), tenants(), backups()],
        },
        Target::Tenant { .. } => tenant_section(data, &TenantRef::default()),
    }];
    let trail = match route {
        None => Vec::new(),
        Some(Route::Fleet { .. }) => vec![fleet()],
        Some(Route::Tenants { .. }) => vec![tenants()],
        Some(Route::Backups { .. }) => vec![backups()],
        Some(Route::Backup(id, _)) => vec![backups(), Link::new(Icon::Clock, &id.name, id.url(RestoreQuery::default()))],
        Some(Route::Cluster(id)) => {
            sections.push(cluster_section(data, id));
            vec![fleet(), cluster(id)]
        }
        Some(Route::Member(id, pod) | Route::Log(id, pod, _)) => {
            sections.push(cluster_section(data, id));
            vec![fleet(), cluster(id), Link::new(Icon::Member, pod, id.member_url(pod))]
        }
        Some(Route::Tenant(tenant, page)) => {
            let mut trail = Vec::new();
            if tenant.id.is_some() {
                sections.push(tenant_section(data, tenant));
                trail.push(fleet());
                let object = data.tenant_object(tenant).and_then(|object| object.value);
                trail.extend(object.map(|object| cluster(&ClusterId::of_tenant(&object))));
            }
            trail.push(Link::new(Icon::Tenant, data.tenant_name(tenant), tenant.url(TenantPage::Overview)));
            trail.extend((*page != TenantPage::Overview).then(|| tenant_link(tenant, page)));
            trail
        }
    };

    // A backup has no link of its own in the navigation, so the list of backups is marked.
    let current = if matches!(route, Some(Route::Backup(..))) {
        trail.first()
    } else {
        trail.last()
    };
    let current = current.map(|link| link.url.as_str()).unwrap_or_default();

    let (kind, origin) = match &data.origin {
        Origin::Context(name) => ("Context", escaped(name)),
        Origin::Endpoint(address) => ("Endpoint", escaped(address)),
    };
    let context = html! { p title=(format!("{kind} {origin}")) { span { (kind) } " " strong { bdi { (origin) } } } };
    let title: Vec<_> = trail
        .iter()
        .rev()
        .take(2)
        .map(|link| link.text.as_str())
        .chain([origin.as_str(), "kvfleet"])
        .collect();
    let server = data.kubernetes().and_then(|kubernetes| Url::parse(&kubernetes.server).ok());
    let session = html! {
        @match mode {
            Mode::ReadOnly => span.mode title="Start the console with --write to edit keys" { (Icon::Eye) "Read-only" },
            Mode::Write => span.mode.writes { (Icon::Pencil) "Editing on" },
        }
        @if let Some(server) = server { span.server title=(format!("API server {server}")) { (server.host_str().unwrap_or_default()) } }
    };

    BTreeMap::from([
        ("title", title.join(" · ")),
        ("navigation", shell::navigation(&sections, current).into_string()),
        ("breadcrumbs", shell::breadcrumbs(&trail).into_string()),
        ("context", context.into_string()),
        ("session", session.into_string()),
    ])
}

fn cluster_section(data: &Data, id: &ClusterId) -> Section {
    let objects = data.kubernetes().and_then(|kubernetes| data.cluster(kubernetes, id).value);
    let summary = objects.and_then(|objects| Some(ClusterSummary::of_guarded(objects.items.first()?)));
    let members = summary.iter().flat_map(ClusterSummary::members);
    let mut links = vec![Link::new(Icon::Gauge, "Overview", id.url())];
    links.extend(members.map(|member| Link::new(Icon::Member, &member.name, id.member_url(&member.name))));
    let kind = "Cluster";
    let name = id.name.clone();
    Section { kind, name, links }
}

fn tenant_section(data: &Data, tenant: &TenantRef) -> Section {
    let pages = [TenantPage::Overview, TenantPage::Keys(KeyQuery::default()), TenantPage::Access];
    Section {
        kind: "Tenant",
        name: data.tenant_name(tenant).to_owned(),
        links: pages.iter().map(|page| tenant_link(tenant, page)).collect(),
    }
}

fn tenant_link(tenant: &TenantRef, page: &TenantPage) -> Link {
    match page {
        TenantPage::Overview => Link::new(Icon::Gauge, "Overview", tenant.url(TenantPage::Overview)),
        TenantPage::Keys(_) => Link::new(Icon::Key, "Keys", tenant.keys_url(KeyQuery::default())),
        TenantPage::Access => Link::new(Icon::Lock, "Access", tenant.url(TenantPage::Access)),
    }
}
