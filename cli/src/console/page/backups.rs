//! Lists of backups: of the whole fleet, and of one cluster.

use kube::core::DeserializeGuard;
use kvfleet_crds::{
    KvBackup,
    conditions::{self, ConditionType, Reason},
};
use maud::{Html, html};

use super::{health, observed, standby};
use crate::{
    connect::Kubernetes,
    console::{
        data::{Data, Objects},
        route::{BackupId, ClusterId, RestoreQuery},
        source::Loaded,
        view::{self, Icon, MAX_ROWS, Tone, units},
    },
    fleet::summary::{BackupSummary, ClusterSummary},
};

type Backups = Objects<DeserializeGuard<KvBackup>>;

/// Is empty while the backups cannot be listed.
pub fn summaries(backups: &Loaded<Backups>) -> Vec<BackupSummary> {
    let objects = backups.value.iter().flat_map(|objects| &objects.items);
    objects.map(|object| BackupSummary::of_guarded(object)).collect()
}

/// Returns the severity, the reason and the message.
pub fn state(backup: &BackupSummary) -> (Tone, &str, &str) {
    if let Some(failure) = &backup.failure {
        return (Tone::Bad, &failure.reason, &failure.message);
    }
    let tone = match backup.readiness.reason.as_str() {
        _ if backup.readiness.ready => Tone::Good,
        reason if reason == Reason::FIRST_FULL.as_str() => Tone::Busy,
        reason if reason == Reason::SUSPENDED.as_str() => Tone::Idle,
        _ => Tone::Unknown,
    };
    (tone, &backup.readiness.reason, &backup.readiness.message)
}

/// Returns the result of the last drill. An earlier pass does not hide a failed or overdue drill.
pub fn drill(backup: &KvBackup) -> (Tone, String) {
    let status = backup.status.clone().unwrap_or_default();
    let verified = conditions::find(&status.conditions, ConditionType::VERIFIED);
    match (&status.drills.failure, verified, &status.last_drill) {
        (Some(failure), ..) => (Tone::Bad, format!("Failed {}", units::relative(failure.time.0))),
        (_, Some(verified), _) if verified.status == "False" => (Tone::Bad, verified.reason.clone()),
        (_, Some(verified), Some(drill)) if verified.status == "True" => (Tone::Good, format!("Passed {}", units::relative(drill.time.0))),
        (_, Some(verified), _) if verified.reason != Reason::NOT_YET.as_str() => (Tone::Unknown, verified.reason.clone()),
        _ => (Tone::Unknown, "None yet".to_owned()),
    }
}

pub fn render(data: &Data, kubernetes: &Kubernetes, filter: &str) -> Html {
    let is_match = |backup: &BackupSummary| {
        let name = format!("{}/{}", backup.namespace.as_deref().unwrap_or_default(), backup.name);
        view::matches(filter, &[&name, backup.cluster.as_deref().unwrap_or_default(), state(backup).1])
    };
    let list = view::loaded(&data.backups(kubernetes), |objects| {
        let empty = || {
            if objects.items.is_empty() {
                view::empty(Icon::Backup, "No backups yet", "Create a KvBackup, and it appears here.")
            } else {
                view::empty(
                    Icon::Search,
                    "No backup matches",
                    "The filter searches names, namespaces, clusters and states.",
                )
            }
        };
        html! { (table(objects, is_match).unwrap_or_else(empty)) (health::scope_note(objects)) }
    });
    let subtitle = html! { "Failing backups come first. Open one to see its recovery points." };
    html! {
        (view::heading("Backups", &html! {}, &subtitle, &view::search("q", filter, "Filter backups")))
        (observed::callout(&observed::clusters(data, kubernetes).unwrap_or_default()))
        (standby::list(data, kubernetes, filter))
        (view::panel("backups", "All backups", "", &list))
    }
}

pub fn of_cluster(backups: &Loaded<Backups>, cluster: &ClusterSummary) -> Html {
    let empty = || html! { p.footnote { (Icon::Info) "This cluster has no KvBackup." } };
    let list = view::loaded(backups, |objects| {
        table(objects, |backup| backup.is_of(cluster)).unwrap_or_else(empty)
    });
    view::panel("backups", "Backups", "", &list)
}

/// Returns `None` if no backup is shown.
fn table(objects: &Backups, is_shown: impl Fn(&BackupSummary) -> bool) -> Option<Html> {
    let all = objects
        .items
        .iter()
        .map(|object| (BackupSummary::of_guarded(object), object.0.as_ref().ok()));
    let mut rows: Vec<_> = all.filter(|(summary, _)| is_shown(summary)).collect();
    rows.sort_by_key(|(summary, _)| (summary.failure.is_none(), summary.readiness.ready));
    let header = ["Backup", "State", "Cluster", "Lag", "Last drill", "Earliest point"];
    (!rows.is_empty()).then(|| {
        html! {
            (view::table(&header, &html! { @for (summary, backup) in rows.iter().take(MAX_ROWS) { (row(summary, *backup)) } }))
            @if rows.len() > MAX_ROWS { p.footnote { "Showing the first " (MAX_ROWS) " of " (rows.len()) "." } }
        }
    })
}

fn row(summary: &BackupSummary, backup: Option<&KvBackup>) -> Html {
    let id = BackupId {
        namespace: summary.namespace.clone().unwrap_or_default(),
        name: summary.name.clone(),
    };
    let cluster = summary.cluster.clone().map(|name| ClusterId {
        namespace: id.namespace.clone(),
        name,
    });
    let url = id.url(RestoreQuery::default());
    let (tone, reason, message) = state(summary);
    let earliest = backup.and_then(|backup| Some(backup.status.as_ref()?.earliest_point.as_ref()?.0));
    html! { tr data-key=(url) {
        td { a.row href=(url) { (id.name) } span.sub { (id.namespace) } }
        td data-label="State" title=(message) { (view::status(tone, reason)) }
        td data-label="Cluster" { @if let Some(cluster) = cluster { a href=(cluster.url()) { (cluster.name) } } }
        td data-label="Lag" { (summary.lag.as_deref().unwrap_or(units::NONE)) }
        td data-label="Last drill" { @if let Some((tone, text)) = backup.map(drill) { (view::status(tone, &text)) } }
        td.muted data-label="Earliest point" { (units::time(earliest)) }
    } }
}
