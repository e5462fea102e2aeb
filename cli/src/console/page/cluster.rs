//! One cluster: its health, topology, load, tenants and events.

use k8s_openapi::{api::core::v1::Event, jiff::Timestamp};
use maud::{Html, html};

use super::{backups, costs, health, load, moves, observed, retained, standby, tenants};
use crate::{
    connect::Kubernetes,
    console::{
        data::Data,
        route::ClusterId,
        view::{self, Tone, units},
    },
    error::Error,
    fleet::{
        diagnosis::diagnose,
        quotas,
        related::{EventSummary, is_event_of},
        summary::{CertificateSummary, ClusterSummary, Health, MemberSummary, ShardSummary},
    },
    metrics::Sample,
    output::count,
};

/// Renders a page of a cluster, or the reason why the cluster cannot be read.
pub fn with_summary(data: &Data, kubernetes: &Kubernetes, id: &ClusterId, render: impl FnOnce(&ClusterSummary) -> Html) -> Html {
    let summary = observed::cluster(data, kubernetes, id);
    view::loaded(&data.cluster(kubernetes, id), |objects| match summary {
        Some(summary) => render(&summary),
        None if !objects.items.is_empty() => view::placeholder(),
        None => view::failure(&Error::not_found(format!(
            "namespace {} has no KvCluster {}",
            id.namespace, id.name
        ))),
    })
}

pub fn render(data: &Data, kubernetes: &Kubernetes, id: &ClusterId) -> Html {
    let backups = data.backups_in(kubernetes, &id.namespace);
    let standbys = standby::summaries(data, kubernetes, &data.restores_in(kubernetes, &id.namespace));
    with_summary(data, kubernetes, id, |cluster| {
        let standbys = match standbys {
            Some(standbys) if !backups.is_loading() => standbys,
            _ => return view::placeholder(),
        };

        let mut cluster = cluster.clone();
        cluster.add_standbys(&standbys);
        cluster.add_backups(&backups::summaries(&backups));
        let has_backups = cluster.backups.as_ref().is_some_and(|own| !own.is_empty());

        let history = data.history(kubernetes, id);
        let sample = load::current(&history);
        let own_tenants = tenants::ClusterTenants::read(data, kubernetes, id, sample);
        let diagnoses = sample.map(|sample| diagnose(&sample.activity, &own_tenants.names));
        cluster.add_diagnoses(diagnoses.as_deref().unwrap_or_default());

        let cluster = &cluster;
        let is_shown = |event: &Event| is_event_of(event, &id.name) && !cluster.has_outlived(&EventSummary::of(event));

        let verdict = &cluster.verdict;
        let tone = health::tone(verdict.health);
        let subtitle = html! {
            span { "Namespace " (id.namespace) }
            @if let Some(version) = &cluster.version { span { "Version " (version) } }
            span { "Created " (units::time(cluster.created)) }
        };

        let members = format!("{}/{}", cluster.ready_members, cluster.desired_members);
        let disks = cluster.members().map(|member| member_disk(cluster, member, sample));
        let fullest = disks.min_by_key(|(used, free)| (used.is_none(), free.unwrap_or(u64::MAX)));
        let (used, free) = fullest.unwrap_or_default();

        html! {
            (view::heading(&id.name, &view::badge(tone, &verdict.health.to_string()), &subtitle, &html! {}))
            @if verdict.health != Health::Healthy { (view::callout(tone, &verdict.reason, &view::message(&verdict.message))) }
            (costs::diagnosis_callouts(diagnoses.iter().flatten()))
            (costs::quota_callouts(&quotas::warnings(own_tenants.summaries())))
            @for warning in &cluster.warnings { (view::callout(Tone::Warning, "Warning", &view::message(warning))) }
            .tiles #tiles {
                (view::tile("Members ready", &members, &html! {
                    (count(cluster.shards.len() as u64, "shard"))
                    @if let Some(tenants) = cluster.tenant_count { " · " (count(tenants, "tenant")) }
                }))
                (load::tiles(sample.and_then(|sample| sample.total)))
                (view::tile("Fullest volume", &units::or_none(used, units::size), &health::disk(used, free)))
            }
            @if let Some(own) = cluster.standby() { (standby::panel(own)) }
            @if !cluster.moves.is_empty() { (moves::panel(&cluster.moves)) }
            (view::panel("topology", "Topology", "", &html! {
                @if cluster.shards.is_empty() { (view::empty(view::Icon::Member, "No members yet", "The status lists no shard.")) }
                @for one in &cluster.shards { (shard(id, cluster, one, sample)) }
            }))
            @if has_backups { (backups::of_cluster(&backups, cluster)) }
            (load::panel(&history, |plotter| html! {
                .charts { (plotter.traffic(|sample| sample.total)) }
                (load::missing_members(sample))
            }))
            (own_tenants.panel(None, sample))
            @if let Some(own) = cluster.retained.as_ref().filter(|own| !own.tenants.is_empty()) { (retained::panel(own)) }
            @if !has_backups { (backups::of_cluster(&backups, cluster)) }
            .columns #details {
                .stack { (health::conditions(&cluster.conditions, cluster.outdated.is_some())) (details(cluster)) }
                (health::events(&data.events(kubernetes, &id.namespace), is_shown))
            }
        }
    })
}

/// Returns the used and the free bytes from the metrics, or else the rounded ones from the status of a ready member.
pub fn member_disk(cluster: &ClusterSummary, member: &MemberSummary, sample: Option<&Sample>) -> (Option<u64>, Option<u64>) {
    let measured = sample.and_then(|sample| sample.members.iter().find(|one| one.name == member.name)?.gauges.as_ref());
    let exact = measured.map(|gauges| (gauges.storage_bytes, gauges.free_bytes));
    let rounded = (member.ready == Some(true)).then_some((member.storage_bytes, member.free_bytes));
    // No data directory is empty, so zero is the result of rounding.
    let (used, free) = exact
        .into_iter()
        .chain(rounded)
        .find(|(used, _)| *used > Some(0))
        .unwrap_or_default();
    // A volume that shares a file system reports the free space of all of it.
    let limit = cluster.volume_bytes.unwrap_or(u64::MAX).saturating_sub(used.unwrap_or(0));
    (used, free.map(|free| free.min(limit)))
}

fn shard(id: &ClusterId, cluster: &ClusterSummary, shard: &ShardSummary, sample: Option<&Sample>) -> Html {
    let no_primary = if cluster.outdated.is_some() {
        "Primary unknown"
    } else {
        "No primary"
    };
    html! { .shard data-key=(shard.index) {
        .about {
            h3 { "Shard " (shard.index) }
            @if let Some(term) = shard.term { span { "Term " (term) } }
            @if let Some(level) = shard.level { span { "Feature level " (level) } }
            @if shard.surplus { (view::status(Tone::Info, "Surplus")) }
            @if shard.primary.is_none() { (view::status(Tone::Warning, no_primary)) }
        }
        .members { @for one in &shard.members { (member(id, cluster, one, sample)) } }
        @if let Some(stuck) = &shard.stuck {
            (view::callout(Tone::Warning, "The rollout is stuck", &html! {
                (view::message(&stuck.cause)) " (" (units::time(Some(stuck.since.0))) ")"
            }))
        } @else if let Some(restart) = &shard.restarting {
            (view::callout(Tone::Busy, "Rollout in progress", &html! {
                "The restart of " (restart.pod) " began " (units::time(Some(restart.since.0))) "."
            }))
        }
    } }
}

fn member(id: &ClusterId, cluster: &ClusterSummary, member: &MemberSummary, sample: Option<&Sample>) -> Html {
    let measured = sample.and_then(|sample| sample.members.iter().find(|one| one.name == member.name));
    let (tone, state) = health::of_member(member);
    let (used, free) = member_disk(cluster, member, sample);
    html! { a.member.row.(tone.class()) href=(id.member_url(&member.name)) data-key=(member.name) {
        .line { strong { (member.name) } (health::role(member)) }
        .line {
            (view::status(tone, state))
            span.muted {
                @if let Some(rates) = measured.and_then(|measured| measured.rates) { (units::rate(rates.requests_per_second)) }
                @if let Some(lag) = measured.and_then(|measured| measured.lag) { " · lag " (units::number(lag)) }
            }
        }
        (health::disk(used, free))
    } }
}

fn details(cluster: &ClusterSummary) -> Html {
    let window = cluster.maintenance_window.as_ref().map(|window| match &window.next_opening {
        _ if window.open => "Open".to_owned(),
        Some(time) => format!("Opens {}", units::relative(time.0)),
        None => "Closed".to_owned(),
    });
    let describe = |certificate: &CertificateSummary| {
        let verb = if certificate.expires < Timestamp::now() {
            "Expired"
        } else {
            "Expires"
        };
        (
            format!("Certificate of the {}", certificate.name),
            format!("{verb} {}", units::relative(certificate.expires)),
        )
    };
    let certificates: Vec<_> = cluster.certificates.iter().map(describe).collect();
    let mut facts = vec![
        ("Endpoint", cluster.endpoint.clone()),
        ("TLS", cluster.tls.clone().or(cluster.endpoint.as_ref().map(|_| "Off".to_owned()))),
        ("Image", cluster.shards.first().and_then(|shard| shard.image.clone())),
        ("Volume size", cluster.volume_bytes.map(units::size)),
        ("Maintenance window", window),
        ("Cluster ID", cluster.cluster_id.clone()),
    ];
    facts.extend(certificates.iter().map(|(name, expiry)| (name.as_str(), Some(expiry.clone()))));
    view::panel("configuration", "Details", "", &view::facts(&facts))
}
