//! The document of `status CLUSTER`.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    error::Result,
    fleet::{
        related::{self, BackupSummary, EventSummary, TenantSummary},
        summary::ClusterSummary,
        target::{Access, Target},
    },
};

const MAX_EVENTS: usize = 100;

#[derive(Debug, Serialize)]
pub struct StatusReport {
    #[serde(flatten)]
    pub cluster: ClusterSummary,
    pub tenants: Vec<TenantSummary>,
    /// `None` without Kubernetes, or if they cannot be listed. The same holds for `events`.
    pub backups: Option<Vec<BackupSummary>>,
    /// Newest first.
    pub events: Option<Vec<EventSummary>>,
    /// The reason why `tenants`, `backups` or `events` is absent or incomplete.
    pub missing: BTreeMap<&'static str, String>,
}

impl StatusReport {
    pub async fn gather(target: &Target<'_>) -> Self {
        let name = &target.summary.name;
        let of_kubernetes = async {
            let Access::Kubernetes(kubernetes) = target.access else {
                return None;
            };
            let namespace = &kubernetes.namespace;
            Some(tokio::join!(
                related::backups(kubernetes, namespace, name),
                related::events(kubernetes, namespace, name)
            ))
        };
        let (tenants, lists) = tokio::join!(target.tenants(), of_kubernetes);
        let (backups, events) = lists.unzip();
        let reasons = [
            ("tenants", tenants.incomplete),
            ("backups", backups.as_ref().and_then(|list| Some(list.as_ref().err()?.to_string()))),
            ("events", events.as_ref().and_then(|list| Some(list.as_ref().err()?.to_string()))),
        ];
        StatusReport {
            cluster: target.summary.clone(),
            tenants: tenants.items,
            backups: backups.and_then(Result::ok),
            events: events
                .and_then(Result::ok)
                .map(|events| events.into_iter().take(MAX_EVENTS).collect()),
            missing: reasons.into_iter().filter_map(|(part, reason)| Some((part, reason?))).collect(),
        }
    }
}
