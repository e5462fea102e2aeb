//! One backup: its state, lag, drills and settings.

use k8s_openapi::api::core::v1::Event;
use kube::ResourceExt;
use kvfleet_crds::{KvBackup, KvBackupStatus};
use maud::{Html, html};

use super::{backups, health, observed, restore::Restore};
use crate::{
    connect::Kubernetes,
    console::{
        data::Data,
        route::{BackupId, ClusterId, RestoreQuery},
        view::{self, Tone, units},
    },
    error::Error,
    fleet::summary::BackupSummary,
    output::count,
};

pub fn render(data: &Data, kubernetes: &Kubernetes, id: &BackupId, query: &RestoreQuery) -> Html {
    view::loaded(&data.backups_in(kubernetes, &id.namespace), |objects| {
        let object = objects.items.iter().find(|object| object.name_any() == id.name);
        match object.map(|object| &object.0) {
            Some(Ok(backup)) => with_object(data, kubernetes, id, query, backup),
            Some(Err(invalid)) => view::failure(&Error::other(format!(
                "cannot read the KvBackup: {invalid}; a newer kubectl-kv may be needed"
            ))),
            None => view::failure(&Error::not_found(format!("namespace {} has no KvBackup {}", id.namespace, id.name))),
        }
    })
}

fn with_object(data: &Data, kubernetes: &Kubernetes, id: &BackupId, query: &RestoreQuery, backup: &KvBackup) -> Html {
    let summary = &BackupSummary::of(backup);
    let status = &backup.status.clone().unwrap_or_default();
    let (tone, reason, message) = backups::state(summary);
    let cluster = &ClusterId {
        namespace: id.namespace.clone(),
        name: backup.spec.cluster_ref.name.clone(),
    };
    let subtitle = html! { span { "Backup of " a href=(cluster.url()) { (cluster.name) } } span { "Namespace " (id.namespace) } };
    let is_own_event =
        |event: &Event| event.involved_object.kind.as_deref() == Some("KvBackup") && event.involved_object.name == backup.metadata.name;
    let restore = Restore {
        id,
        cluster,
        backup,
        status,
        query,
    };
    html! {
        (view::heading(&id.name, &view::badge(tone, reason), &subtitle, &html! {}))
        @if tone != Tone::Good { (view::callout(tone, reason, &view::message(message))) }
        (observed::callout(observed::cluster(data, kubernetes, cluster).as_slice()))
        (tiles(backup, status, summary))
        (restore.render(data, kubernetes))
        .columns #details {
            (health::conditions(&status.conditions, false))
            .stack { (details(backup, status)) (health::events(&data.events(kubernetes, &id.namespace), is_own_event)) }
        }
    }
}

fn tiles(backup: &KvBackup, status: &KvBackupStatus, summary: &BackupSummary) -> Html {
    let spec = &backup.spec;
    let (tone, drill) = backups::drill(backup);
    let earliest = units::or_none(status.earliest_point.as_ref(), |time| units::relative(time.0));
    let lag = summary.lag.as_deref().unwrap_or(units::NONE);
    let full = units::or_none(summary.last_full, units::relative);
    html! { .tiles #tiles {
        (view::tile("Lag", lag, &html! { "The limit is " (spec.max_lag.as_str()) }))
        (view::tile("Earliest point", &earliest, &html! { "Points are kept for " (spec.retention.as_str()) }))
        (view::tile("Last full copy", &full, &html! { "Due every " (spec.full_every.as_str()) }))
        (view::tile("Last drill", &drill, &html! { @match &status.last_drill {
            Some(passed) if tone != Tone::Good => { "Last passed " (units::relative(passed.time.0)) },
            Some(passed) => { @if let Some(records) = passed.records { "Restored " (count(records, "record")) } },
            None => "No drill has passed",
        } }))
    } }
}

fn details(backup: &KvBackup, status: &KvBackupStatus) -> Html {
    let spec = &backup.spec;
    let facts = [
        ("Repository", Some(spec.repository.to_string())),
        (
            "Encryption with age",
            Some(if spec.encryption.is_some() { "On" } else { "Off" }.to_owned()),
        ),
        ("Time between points", Some(spec.interval.as_str().to_owned())),
        ("Cluster ID", status.cluster_id.clone()),
    ];
    view::panel("configuration", "Details", "", &view::facts(&facts))
}
