//! One member: its role, lag, disk and load.

use maud::{Html, html};

use super::{cluster, costs, health, load, observed, tenants};
use crate::{
    connect::Kubernetes,
    console::{
        data::Data,
        route::{ClusterId, LogQuery},
        view::{self, Tone, chart::Unit, units},
    },
    error::Error,
    fleet::{
        diagnosis::diagnose,
        summary::{ClusterSummary, MemberSummary},
    },
    metrics::{Gauges, MemberSample},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tab {
    Overview,
    Log,
}

/// Renders a tab of a member below its heading, or the reason why the member cannot be read.
pub fn with_heading(
    data: &Data,
    kubernetes: &Kubernetes,
    id: &ClusterId,
    pod: &str,
    tab: Tab,
    render: impl FnOnce(&ClusterSummary, &MemberSummary) -> Html,
) -> Html {
    cluster::with_summary(data, kubernetes, id, |summary| {
        let Some(member) = summary.members().find(|member| member.name == pod) else {
            return view::failure(&Error::not_found(format!("the status of {} lists no member {pod}", id.name)));
        };
        let (tone, state) = health::of_member(member);
        let subtitle =
            html! { span { "Shard " (member.shard) " of " a href=(id.url()) { (id.name) } } span { "Namespace " (id.namespace) } };
        let tabs = [
            ("Overview", id.member_url(pod), tab == Tab::Overview),
            ("Log", id.log_url(pod, LogQuery::default()), tab == Tab::Log),
        ];
        html! {
            (view::heading(pod, &html! { (view::badge(tone, state)) (health::role(member)) }, &subtitle, &view::segments("View", tabs)))
            (observed::callout(std::slice::from_ref(summary)))
            (render(summary, member))
        }
    })
}

pub fn render(data: &Data, kubernetes: &Kubernetes, id: &ClusterId, pod: &str) -> Html {
    with_heading(data, kubernetes, id, pod, Tab::Overview, |summary, member| {
        let history = data.history(kubernetes, id);
        let sample = load::current(&history);
        let measured = sample.and_then(|sample| sample.member(pod));
        let gauge = |field: fn(&Gauges) -> Option<u64>| measured.and_then(|measured| field(measured.gauges.as_ref()?)).map(units::number);
        let (used, free) = cluster::member_disk(summary, member, sample);
        let facts = [
            ("Member ID", member.id.clone()),
            ("Votes", Some(if member.voter { "Yes" } else { "No" }.to_owned())),
            ("Term", gauge(|gauges| gauges.term)),
            ("Last log index", gauge(|gauges| gauges.last_log_index)),
            ("Revision", gauge(|gauges| gauges.revision)),
            ("Open connections", gauge(|gauges| gauges.connections)),
            ("Open change feeds", gauge(|gauges| gauges.feeds)),
        ];
        let lag = units::or_none(measured.and_then(|measured| measured.lag), units::number);
        let events = data.events(kubernetes, &id.namespace);
        let own_tenants = tenants::ClusterTenants::read(data, kubernetes, id, sample);
        let mut diagnoses = sample
            .map(|sample| diagnose(&sample.activity, &own_tenants.names))
            .unwrap_or_default();
        diagnoses.retain(|diagnosis| diagnosis.shard == Some(member.shard));

        html! {
            (costs::diagnosis_callouts(&diagnoses))
            @if let Some(error) = measured.and_then(|measured| measured.error.as_ref()) {
                (view::callout(Tone::Warning, "No metrics from this member", &view::message(error)))
            }
            .tiles #tiles {
                (load::tiles(measured.and_then(|measured| measured.rates)))
                (view::tile("Replication lag", &lag, &html! { "Log entries behind the primary" }))
                (view::tile("Disk", &units::or_none(used, units::size), &health::disk(used, free)))
            }
            (load::panel(&history, |plotter| charts(plotter, pod)))
            (own_tenants.panel(Some(member.shard), sample))
            .columns #details {
                (view::panel("configuration", "Details", "", &view::facts(&facts)))
                (health::events(&events, |event| event.involved_object.name.as_deref() == Some(pod)))
            }
        }
    })
}

fn charts(plotter: &load::Plotter<'_>, pod: &str) -> Html {
    let chart = |title, name, unit, color, field: fn(&MemberSample) -> Option<f64>| {
        plotter.chart(title, unit, vec![plotter.series(name, color, |sample| field(sample.member(pod)?))])
    };
    html! { .charts {
        (plotter.traffic(|sample| sample.member(pod)?.rates))
        (chart("CPU in cores", "In use", Unit::Cores, "blue", |member| member.cpu_cores))
        (chart("Memory", "Resident", Unit::Bytes, "violet", |member| Some(member.gauges.as_ref()?.memory_bytes? as f64)))
        (chart("Replication lag in log entries", "Behind the primary", Unit::Entries, "blue", |member| Some(member.lag? as f64)))
        (chart("Disk", "Data directory", Unit::Bytes, "violet", |member| Some(member.gauges.as_ref()?.storage_bytes? as f64)))
    } }
}
