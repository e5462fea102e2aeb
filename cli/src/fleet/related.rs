//! The events and tenants of a cluster. Each list can be forbidden by itself.

use std::{cmp::Reverse, time::Duration};

use k8s_openapi::{api::core::v1::Event, apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::{ResourceExt, api::ListParams, core::DeserializeGuard};
use kvfleet_api::tenant::{TenantLimits, TenantState};
use kvfleet_crds::{
    Tenant,
    conditions::{self, ConditionType},
    tenant::Eviction,
};
use serde::Serialize;

use super::moves::MoveSummary;
use crate::{
    connect::{Admin, AdminMember, AdminReports, Kubernetes, Scope, cluster_of},
    error::{Error, ErrorKind, Result},
};

/// A read of the tenants needs a quorum, and would wait for one.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EventSummary {
    /// The last occurrence.
    pub time: Option<Timestamp>,
    /// `Normal` or `Warning`.
    #[serde(rename = "type")]
    pub type_: String,
    pub reason: String,
    /// Such as `Pod/demo-s0-1`.
    pub object: String,
    pub message: String,
    pub count: i32,
}

/// The Ready condition of a Tenant or a KvBackup.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Readiness {
    /// True only for the current generation.
    pub ready: bool,
    pub reason: String,
    pub message: String,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantSummary {
    /// The name in URLs and metrics.
    pub name: String,
    /// The namespace of the Tenant. `None` without Kubernetes, as is `object`.
    pub namespace: Option<String>,
    /// The name of the Tenant.
    pub object: Option<String>,
    #[serde(flatten)]
    pub readiness: Readiness,
    pub shard: Option<u32>,
    pub storage_bytes: Option<u64>,
    pub storage_quota_bytes: Option<u64>,
    pub keys: Option<u64>,
    pub key_quota: Option<u64>,
    /// False for the usage in a Tenant's status, which moves in steps of 1% of the quota.
    pub usage_exact: bool,
    /// The uids by which the members may know it, the likelier first. A restored Tenant has its predecessor's.
    #[serde(skip)]
    pub uids: Vec<String>,
    /// The limits that a member has reported. The status of a Tenant has only the quotas.
    #[serde(skip)]
    pub limits: Option<TenantLimits>,
    /// Whether the spec of the Tenant asks for eviction.
    #[serde(skip)]
    pub is_cache: bool,
    /// The reason of the condition QuotaPressure.
    #[serde(skip)]
    pub quota_pressure: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Tenants {
    /// By name.
    pub items: Vec<TenantSummary>,
    /// The reason why some may be missing.
    pub incomplete: Option<String>,
    /// Set only without Kubernetes, where no status lists them.
    pub moves: Vec<MoveSummary>,
}

impl Readiness {
    pub(super) fn of(conditions: &[Condition], generation: Option<i64>) -> Self {
        let (reason, message) = match conditions::find(conditions, ConditionType::READY) {
            None => ("NoStatus", "the operator has not reported a status"),
            Some(ready) if ready.status == "True" && ready.observed_generation != generation => {
                ("StaleStatus", "the status describes an earlier spec")
            }
            Some(ready) => (ready.reason.as_str(), ready.message.as_str()),
        };
        Readiness {
            ready: conditions::is_true(conditions, ConditionType::READY, generation),
            reason: reason.to_owned(),
            message: message.to_owned(),
        }
    }
}

/// Whether an event is about the KvCluster, or about a StatefulSet, pod or volume claim of its members.
pub fn is_event_of(event: &Event, cluster: &str) -> bool {
    let object = &event.involved_object;
    let name = object.name.as_deref().unwrap_or_default();
    let has_numbers = |name: &str, count: usize| {
        let numbers = name.strip_prefix(cluster).and_then(|rest| rest.strip_prefix("-s"));
        numbers.is_some_and(|numbers| numbers.split('-').count() == count && numbers.split('-').all(|part| part.parse::<u32>().is_ok()))
    };
    match object.kind.as_deref().unwrap_or_default() {
        "KvCluster" => name == cluster,
        "StatefulSet" => has_numbers(name, 1),
        "Pod" => has_numbers(name, 2),
        "PersistentVolumeClaim" => name.split_once('-').is_some_and(|(_, pod)| has_numbers(pod, 2)),
        _ => false,
    }
}

impl EventSummary {
    pub fn of(event: &Event) -> Self {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let series = event.series.as_ref();
        let times = [
            series.and_then(|series| Some(series.last_observed_time.as_ref()?.0)),
            event.last_timestamp.as_ref().map(|time| time.0),
            event.event_time.as_ref().map(|time| time.0),
            event.creation_timestamp().map(|time| time.0),
        ];
        EventSummary {
            time: times.into_iter().flatten().next(),
            type_: text(&event.type_),
            reason: text(&event.reason),
            object: format!("{}/{}", text(&event.involved_object.kind), text(&event.involved_object.name)),
            message: text(&event.message).trim().to_owned(),
            count: series.and_then(|series| series.count).or(event.count).unwrap_or(1),
        }
    }
}

/// Lists the events of a cluster and its members, newest first.
pub async fn events(kubernetes: &Kubernetes, namespace: &str, cluster: &str) -> Result<Vec<EventSummary>> {
    let all = kubernetes.list::<Event>(Scope::Namespace(namespace), ListParams::default()).await?;
    let mut events: Vec<_> = all
        .iter()
        .filter(|event| is_event_of(event, cluster))
        .map(EventSummary::of)
        .collect();
    events.sort_by_key(|event| Reverse(event.time));
    Ok(events)
}

/// Lists the Tenants of a cluster in all namespaces, or in the cluster's own if that is forbidden. The text says why some may be missing.
pub async fn tenant_objects(kubernetes: &Kubernetes, namespace: &str, cluster: &str) -> Result<(Vec<Tenant>, Option<String>)> {
    let list = |scope| kubernetes.list::<DeserializeGuard<Tenant>>(scope, ListParams::default());
    let (listed, denial) = match list(Scope::AllNamespaces).await {
        Err(error) if error.kind == ErrorKind::Denied => {
            let note = format!("only those of namespace {namespace:?} are listed: {error}");
            (list(Scope::Namespace(namespace)).await?, Some(note))
        }
        listed => (listed?, None),
    };
    let unreadable = listed
        .iter()
        .find_map(|tenant| Some(format!("cannot read Tenant {}: {}", tenant.name_any(), tenant.0.as_ref().err()?)));
    let is_of_cluster = |tenant: &Tenant| cluster_of(tenant) == (namespace.to_owned(), cluster);
    let tenants = listed.into_iter().filter_map(|tenant| tenant.0.ok()).filter(is_of_cluster);
    Ok((tenants.collect(), denial.or(unreadable)))
}

impl TenantSummary {
    pub fn of(tenant: &Tenant) -> Self {
        let status = tenant.status.clone().unwrap_or_default();
        TenantSummary {
            name: status
                .tenant_name
                .or(tenant.spec.tenant_name.clone())
                .unwrap_or_else(|| tenant.name_any()),
            namespace: tenant.namespace(),
            object: Some(tenant.name_any()),
            readiness: Readiness::of(&status.conditions, tenant.metadata.generation),
            shard: status.shard,
            storage_bytes: status.usage.as_ref().and_then(|usage| usage.storage.bytes().ok()),
            storage_quota_bytes: status.quota.as_ref().and_then(|quota| quota.storage.bytes().ok()),
            keys: status.usage.map(|usage| usage.keys),
            key_quota: status.quota.map(|quota| quota.keys),
            usage_exact: false,
            uids: status.predecessor_uid.into_iter().chain(tenant.uid()).collect(),
            limits: None,
            is_cache: tenant.spec.eviction == Eviction::LeastRecentlyUsed,
            quota_pressure: conditions::find(&status.conditions, ConditionType::QUOTA_PRESSURE).map(|found| found.reason.clone()),
        }
    }

    /// Returns the flags with which a command selects this tenant.
    pub fn flags(&self) -> String {
        match (&self.object, &self.namespace) {
            (Some(object), Some(namespace)) => format!("-t {object} -n {namespace}"),
            _ => format!("-t {}", self.name),
        }
    }
}

/// Summarises [`tenant_objects`].
pub async fn tenants(kubernetes: &Kubernetes, namespace: &str, cluster: &str) -> Result<Tenants> {
    let (objects, incomplete) = tenant_objects(kubernetes, namespace, cluster).await?;
    let mut items: Vec<_> = objects.iter().map(TenantSummary::of).collect();
    items.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Tenants {
        items,
        incomplete,
        moves: Vec::new(),
    })
}

/// Lists the tenants of the shards that have responded, with their exact usage.
pub async fn admin_tenants(admin: &Admin, reports: &AdminReports) -> Tenants {
    let read = |member: AdminMember| async move {
        let listed = tokio::time::timeout(ADMIN_TIMEOUT, Box::pin(admin.client.tenants(member.address))).await;
        let listed = listed.map_err(|_| Error::unavailable(format!("no response within {ADMIN_TIMEOUT:?}")));
        (
            member.report.shard,
            listed.and_then(|listed| listed.map_err(|error| admin.error(&error))),
        )
    };
    let members: Vec<_> = reports
        .shards()
        .into_iter()
        .filter_map(|shard| reports.best_informed(shard).cloned())
        .collect();

    let mut tenants = Tenants::default();
    let mut copies = Vec::new();
    for (shard, listed) in futures::future::join_all(members.into_iter().map(read)).await {
        match listed {
            Ok(listed) => copies.extend(listed.into_iter().map(|tenant| (shard, tenant))),
            Err(error) => tenants.incomplete = Some(format!("cannot list those of shard {shard}: {error}")),
        }
    }

    tenants.moves = MoveSummary::extract(&mut copies);
    let active = copies.into_iter().filter(|(_, tenant)| tenant.state == TenantState::Active);
    tenants.items.extend(active.map(|(shard, tenant)| TenantSummary {
        name: tenant.name,
        readiness: Readiness {
            ready: true,
            reason: "Active".to_owned(),
            message: String::new(),
        },
        shard: Some(shard),
        storage_bytes: Some(tenant.usage.storage),
        storage_quota_bytes: Some(tenant.config.limits.quota_storage),
        keys: Some(tenant.usage.keys),
        key_quota: Some(tenant.config.limits.quota_keys),
        usage_exact: true,
        limits: Some(tenant.config.limits),
        ..TenantSummary::default()
    }));
    tenants.items.sort_by(|a, b| a.name.cmp(&b.name));
    tenants
}
