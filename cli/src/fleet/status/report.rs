//! The document of `status CLUSTER`.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    connect::Scope,
    error::Result,
    fleet::{
        related::{self, EventSummary, TenantSummary},
        summary::{BackupSummary, ClusterSummary, StandbySummary},
        target::{Access, Target},
    },
};

const MAX_EVENTS: usize = 100;

#[derive(Debug, Serialize)]
pub struct StatusReport {
    #[serde(flatten)]
    pub cluster: ClusterSummary,
    /// The name of the tenant of `-t`, to which `tenants` and `moves` are limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    pub tenants: Vec<TenantSummary>,
    /// Newest first. `None` without Kubernetes, or if they cannot be listed.
    pub events: Option<Vec<EventSummary>>,
    /// The reason why `tenants`, `backups`, `standbys` or `events` is absent or incomplete.
    pub missing: BTreeMap<&'static str, String>,
}

impl StatusReport {
    pub async fn gather(target: &Target<'_>) -> Self {
        let name = &target.summary.name;
        let of_kubernetes = async {
            let Access::Kubernetes(kubernetes) = target.access else {
                return None;
            };
            let namespace = target.namespace();
            let (backups, events, standbys) = tokio::join!(
                BackupSummary::list(kubernetes, Scope::Namespace(namespace)),
                related::events(kubernetes, namespace, name),
                StandbySummary::list(kubernetes, Scope::Namespace(namespace))
            );
            Some(((backups, events), standbys))
        };
        let (tenants, lists) = tokio::join!(target.tenants(), of_kubernetes);
        let (lists, standbys) = lists.unzip();
        let (backups, events) = lists.unzip();

        // A list that cannot be read does not fail the report, which states the reason instead.
        let may_be_standby = target.summary.initial_restore.is_some();
        let standbys_error = match &standbys {
            Some(Err(error)) if may_be_standby => Some(error.to_string()),
            _ => None,
        };
        let reasons = [
            ("tenants", tenants.incomplete),
            ("backups", backups.as_ref().and_then(|list| Some(list.as_ref().err()?.to_string()))),
            ("standbys", standbys_error),
            ("events", events.as_ref().and_then(|list| Some(list.as_ref().err()?.to_string()))),
        ];

        let mut cluster = target.summary.clone();
        cluster.moves.extend(tenants.moves);
        cluster.moves.retain(|entry| target.includes(&entry.tenant));
        if let Some(standbys) = &standbys {
            cluster.add_standbys(standbys);
        }
        if let Some(Ok(backups)) = &backups {
            cluster.add_backups(backups);
        }

        StatusReport {
            cluster,
            tenant: target.tenant.as_ref().map(|tenant| tenant.name.clone()),
            tenants: tenants.items,
            events: events
                .and_then(Result::ok)
                .map(|events| events.into_iter().take(MAX_EVENTS).collect()),
            missing: reasons.into_iter().filter_map(|(part, reason)| Some((part, reason?))).collect(),
        }
    }
}
