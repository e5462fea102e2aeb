//! All clusters, the least healthy first.

use kvfleet_crds::cluster::MemberRole;
use maud::{Html, html};

use super::{backups, health, observed, standby};
use crate::{
    connect::Kubernetes,
    console::{
        data::Data,
        route::ClusterId,
        view::{self, Icon, MAX_ROWS, Tone, matches, units},
    },
    fleet::summary::{ClusterSummary, Health},
    output::count,
};

const MAX_PIPS: usize = 9;

pub fn render(data: &Data, kubernetes: &Kubernetes, filter: &str) -> Html {
    let mut objects = data.clusters(kubernetes);
    let clusters = observed::clusters(data, kubernetes);
    let backups = data.backups(kubernetes);
    let restores = data.restores(kubernetes);
    let standbys = standby::summaries(data, kubernetes, &restores);
    // Without its pods, backups and standbys, a cluster could appear healthy for a moment.
    objects
        .value
        .take_if(|_| clusters.is_none() || backups.is_loading() || standbys.is_none());
    let mut clusters = clusters.filter(|_| objects.value.is_some()).unwrap_or_default();
    let summaries = backups::summaries(&backups);
    let standbys = standbys.unwrap_or(Ok(Vec::new()));
    for cluster in &mut clusters {
        match restores.value.as_ref().and_then(|restores| restores.limited_to.as_ref()) {
            Some((namespace, denial)) if cluster.namespace.as_ref() != Some(namespace) => cluster.add_standbys(&Err(denial.clone())),
            _ => cluster.add_standbys(&standbys),
        }
        cluster.add_backups(&summaries);
    }
    ClusterSummary::sort(&mut clusters);
    let is_match = |cluster: &&ClusterSummary| {
        let name = format!("{}/{}", cluster.namespace.as_deref().unwrap_or_default(), cluster.name);
        let version = cluster.version.as_deref().unwrap_or_default();
        matches(
            filter,
            &[&name, &cluster.verdict.health.to_string(), &cluster.verdict.reason, version],
        )
    };
    let shown: Vec<_> = clusters.iter().filter(is_match).collect();
    let list = view::loaded(&objects, |objects| {
        let limit = backups.value.as_ref().and_then(|backups| backups.limited_to.as_ref());
        let limit = if objects.limited_to.is_none() {
            limit.map(|(_, reason)| reason)
        } else {
            None
        };
        html! {
            @if clusters.is_empty() {
                (view::empty(Icon::Cluster, "No clusters yet", "Create a KvCluster, and it appears here."))
            } @else if shown.is_empty() {
                (view::empty(Icon::Search, "No cluster matches", "The filter searches names, namespaces, health and versions."))
            } @else {
                (view::table(
                    &["Cluster", "Health", "Members", ">Shards", ">Tenants", "Version", "Details"],
                    &html! { @for cluster in shown.iter().take(MAX_ROWS) { (row(cluster)) } },
                ))
            }
            @if shown.len() > MAX_ROWS { p.footnote { "Showing the first " (MAX_ROWS) ". Use the filter to find the others." } }
            (health::scope_note(objects))
            @if let Some(error) = data.member_pods(kubernetes).error {
                p.footnote { (Icon::Info) span { "Health is not checked against the pods: " (error.message) "." } }
            }
            @if let Some(error) = backups.error.as_ref().or(limit) {
                p.footnote { (Icon::Warning) span { "Health may omit failing backups: " (error.message) "." } }
            }
        }
    });
    let note = if filter.is_empty() {
        String::new()
    } else {
        format!("{} of {}", shown.len(), clusters.len())
    };
    html! {
        @let subtitle = html! { "Clusters that need attention come first." };
        (view::heading("Fleet", &html! {}, &subtitle, &view::search("q", filter, "Filter clusters")))
        @if !clusters.is_empty() { (tiles(&clusters)) }
        (view::panel("clusters", "Clusters", &note, &list))
    }
}

fn tiles(clusters: &[ClusterSummary]) -> Html {
    let with = |health| clusters.iter().filter(|cluster| cluster.verdict.health == health).count() as u64;
    let sum = |field: fn(&ClusterSummary) -> u64| clusters.iter().map(field).sum::<u64>();
    let ready = sum(|cluster| cluster.ready_members.into());
    let desired = sum(|cluster| cluster.desired_members.into());
    let problems = [Health::Unavailable, Health::Degraded, Health::Unknown].map(|health| (health, with(health)));
    let affected = problems.iter().map(|(_, count)| count).sum();
    html! { .tiles #tiles {
        @let healthy = view::status(Tone::Good, &format!("{} healthy", with(Health::Healthy)));
        (view::tile("Clusters", &units::number(clusters.len() as u64), &healthy))
        (view::tile("Need attention", &units::number(affected), &html! {
            @if affected == 0 { "No cluster reports a problem" }
            @for (state, number) in problems.into_iter().filter(|(_, count)| *count > 0) {
                @let name = state.to_string().to_lowercase();
                a href=(format!("/?q={name}")) { (view::status(health::tone(state), &format!("{number} {name}"))) }
            }
        }))
        (view::tile("Members ready", &units::number(ready), &html! { "of " (count(desired, "member")) }))
        (view::tile("Tenants", &units::number(sum(|cluster| cluster.tenant_count.unwrap_or(0))), &html! {
            "on " (count(sum(|cluster| cluster.shards.len() as u64), "shard"))
        }))
    } }
}

fn row(cluster: &ClusterSummary) -> Html {
    let namespace = cluster.namespace.clone().unwrap_or_default();
    let name = cluster.name.clone();
    let id = ClusterId { namespace, name };
    let verdict = &cluster.verdict;
    html! { tr data-key=(id.url()) {
        td { a.row href=(id.url()) { (id.name) } span.sub { (id.namespace) } }
        td { (view::status(health::tone(verdict.health), &verdict.health.to_string())) }
        td { span.pips {
            span { (cluster.ready_members) "/" (cluster.desired_members) }
            @if cluster.members().count() <= MAX_PIPS { @for member in cluster.members() {
                i.down[member.ready != Some(true)].leads[member.role == Some(MemberRole::Primary)] {}
            } }
        } }
        td.number { (cluster.shards.len()) }
        td.number { (units::or_none(cluster.tenant_count, units::number)) }
        td { (cluster.version.as_deref().unwrap_or(units::NONE)) }
        td.wide { @match cluster.warnings.first() {
            Some(warning) if verdict.health == Health::Healthy => (view::status(Tone::Warning, warning)),
            _ => span.muted {
                @if let Some(own) = cluster.standby().filter(|own| own.current) { (own.headline()) "; " }
                (verdict.message)
            },
        } }
    } }
}
