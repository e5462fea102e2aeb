//! The document of `status CLUSTER`.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    connect::Scope,
    error::Result,
    fleet::{
        diagnosis::{Diagnosis, diagnose},
        quotas::{self, QuotaWarning},
        related::{self, EventSummary, TenantSummary},
        summary::{BackupSummary, ClusterSummary, Health, StandbySummary},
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
    /// The causes of high latency, or one entry that says why there is none. Empty for a hibernated cluster.
    pub diagnoses: Vec<Diagnosis>,
    #[serde(rename = "quotaWarnings")]
    pub quota_warnings: Vec<QuotaWarning>,
    /// Newest first. `None` without Kubernetes, or if they cannot be listed.
    pub events: Option<Vec<EventSummary>>,
    /// The reason why `tenants`, `backups`, `standbys` or `events` is absent or incomplete, or why `pods` could not confirm the health.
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
        let named_tenants = async {
            let tenants = target.tenants().await;
            let names = target.tenant_names(&tenants).await;
            (tenants, names)
        };
        let snapshot = async {
            if target.summary.verdict.health == Health::Hibernated {
                return None;
            }
            Some(target.sampler().snapshot().await)
        };
        let ((mut tenants, names), lists, sample, pods) = tokio::join!(
            Box::pin(named_tenants),
            of_kubernetes,
            Box::pin(snapshot),
            Box::pin(target.ready_pods())
        );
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
            ("pods", pods.as_ref().and_then(|list| Some(list.as_ref().err()?.to_string()))),
            ("events", events.as_ref().and_then(|list| Some(list.as_ref().err()?.to_string()))),
        ];

        let mut cluster = target.summary.clone();
        if let Some(pods) = &pods {
            cluster.observe(pods.as_ref().ok(), sample.as_ref().and_then(|sample| sample.as_ref().ok()));
        }
        for tenant in &mut tenants.items {
            cluster.check_tenant(tenant);
        }
        cluster.moves.extend(tenants.moves);
        cluster.moves.retain(|entry| target.includes(&entry.tenant));
        if let Some(standbys) = &standbys {
            cluster.add_standbys(standbys);
        }
        if let Some(Ok(backups)) = &backups {
            cluster.add_backups(backups);
        }

        let diagnoses = match &sample {
            Some(Ok(sample)) => diagnose(&sample.activity, &names),
            Some(Err(error)) => vec![Diagnosis::unknown(&error.message)],
            None => Vec::new(),
        };
        cluster.add_diagnoses(&diagnoses);

        // The admin ports have already reported the exact figures.
        if let (Some(Ok(sample)), Access::Kubernetes(_)) = (&sample, &target.access) {
            for tenant in &mut tenants.items {
                quotas::set_exact_usage(tenant, &sample.activity);
            }
        }

        StatusReport {
            cluster,
            diagnoses,
            quota_warnings: quotas::warnings(&tenants.items),
            tenant: target.tenant.as_ref().map(|tenant| tenant.name.clone()),
            tenants: tenants.items,
            events: events
                .and_then(Result::ok)
                .map(|events| events.into_iter().take(MAX_EVENTS).collect()),
            missing: reasons.into_iter().filter_map(|(part, reason)| Some((part, reason?))).collect(),
        }
    }
}
