//! What a Tenant's status says, and who is told when it changes.
//!
//! In: what a reconciliation found. Out: status, one pure function per condition, written only when it differs; an event when the Tenant
//! becomes ready, or is held back by something that a person can change. Absent: figures that move with traffic: usage goes in steps.

pub mod figures;
pub mod metrics;
pub mod outcome;
pub mod token_events;

use std::time::{Duration, Instant};

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};
use kube::{
    Api, Resource, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::EventType,
};
use kvfleet_api::tenant as placed;
use kvfleet_crds::{
    Tenant, TenantStatus,
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find, transition},
    names::MANAGER,
    quantity::Quantity,
    tenant::{Eviction, ResolvedClusterRef, ResolvedQuota, TenantUsage},
};
use serde_json::json;

use super::{
    names::Names,
    notes::{Notes, version},
    validate::rejection::Rejection,
};
use crate::{
    error::{Error, Kind},
    runtime::{context::Context, memory::Memory},
};
use outcome::{Acceptance, CredentialsState, Outcome, Progress, Report};

/// After this many failures in a row, some 300 ms, status tells of what the next try may yet mend: a RoleBinding that has not reached the
/// authorizer, an object that has changed since it was read.
const TRIES_BEFORE_NEWS: u32 = 2;

/// Writes what was found, if it is new, and tells those who ask.
///
/// # Errors
/// What stopped the look; [`Error::Kubernetes`].
pub async fn report(
    context: &Context,
    tenant: &Tenant,
    names: &Names,
    outcome: Outcome,
    memory: &mut Memory<Notes>,
) -> Result<Report, Error> {
    let Outcome {
        mut report,
        over_quota,
        is_rotation_postponed: _,
        trouble,
    } = outcome;
    if over_quota {
        let note = match tenant.spec.eviction {
            Eviction::Reject => "the quota is below what is in use: nothing is deleted, but no write that grows the tenant is let in",
            Eviction::LeastRecentlyUsed => "the quota is below what is in use: the least recently used records are evicted",
        };
        context
            .event(tenant, EventType::Warning, "QuotaBelowUse", "Reconcile", note.to_owned())
            .await;
    }
    // What is over with the next try, a moment later, is no news.
    let is_passing = |error: &Error| error.kind() != Kind::Refused && memory.failures < TRIES_BEFORE_NEWS;
    if !trouble.as_ref().is_some_and(is_passing) {
        write(context, tenant, names, &mut report, &mut memory.notes).await?;
    }
    if let Some(error) = trouble {
        return Err(error);
    }
    Ok(report)
}

async fn write(context: &Context, tenant: &Tenant, names: &Names, report: &mut Report, notes: &mut Notes) -> Result<(), Error> {
    let old = tenant.status.clone().unwrap_or_default();
    let mut new = status(tenant, names, report, &Time(Timestamp::now()));
    report.again = [report.again, hold_usage(&old, &mut new, notes, Instant::now())]
        .into_iter()
        .flatten()
        .min();
    if new == old {
        return Ok(());
    }
    let stored = store(context, tenant, &new).await?;
    notes.status_written = version(&stored).map(|version| (version, Instant::now()));
    if new.usage != old.usage {
        notes.usage_written = Some(Instant::now());
    }
    if let (Some(before), Some(after)) = (&old.credentials, &new.credentials)
        && let Some((reason, note)) = token_events::event(before, after, &names.secret)
    {
        context.event(tenant, EventType::Normal, reason, "RotateToken", note).await;
    }
    if let Some((type_, reason, note)) = event(&old, &new) {
        context.event(tenant, type_, &reason, "Reconcile", note).await;
    }
    Ok(())
}

/// Keeps the old usage while its last write is recent, and says for how long. A percentage is never kept beside another quota.
fn hold_usage(old: &TenantStatus, new: &mut TenantStatus, notes: &Notes, now: Instant) -> Option<Duration> {
    let rest = notes
        .usage_rests(now)
        .filter(|_| new.usage != old.usage && new.quota == old.quota)?;
    new.usage.clone_from(&old.usage);
    Some(rest)
}

/// Says that a Tenant is being deleted and what it waits for.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn write_deleting(context: &Context, tenant: &Tenant, why: &str) -> Result<(), Error> {
    let old = tenant.status.clone().unwrap_or_default();
    if find(&old.conditions, ConditionType::READY).is_some_and(|ready| ready.reason == Reason::DELETING.as_str()) {
        return Ok(());
    }
    let message = format!("being deleted; its data cannot be reached now, and this follows by itself: {why}");
    let observations = vec![Observation::new(ConditionType::READY, false, Reason::DELETING, message)];
    let mut new = old.clone();
    new.observed_generation = tenant.metadata.generation;
    new.conditions = transition(&old.conditions, observations, tenant.metadata.generation, &Time(Timestamp::now()));
    store(context, tenant, &new).await.map(drop)
}

/// Under the version that was read: a status carries on parts of the one before, and a cache that lags would drop them.
async fn store(context: &Context, tenant: &Tenant, status: &TenantStatus) -> Result<Tenant, Error> {
    let name = tenant.name_any();
    let api: Api<Tenant> = Api::namespaced(context.client.clone(), &tenant.namespace().unwrap_or_default());
    let change = json!({
        "apiVersion": Tenant::api_version(&()),
        "kind": Tenant::kind(&()),
        "metadata": { "name": name, "uid": tenant.metadata.uid, "resourceVersion": tenant.resource_version() },
        "status": status,
    });
    api.patch_status(&name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(&change))
        .await
        .map_err(Error::kubernetes(format!("write the status of Tenant {name}")))
}

fn status(tenant: &Tenant, names: &Names, report: &Report, now: &Time) -> TenantStatus {
    let old = tenant.status.clone().unwrap_or_default();
    let observations = vec![ready(report), accepted(report), credentials_ready(report)];
    let mut conditions = transition(&old.conditions, observations, tenant.metadata.generation, now);
    keep_first_excuse(&old.conditions, &mut conditions);
    let placed = report.placed.as_deref();
    let has_cluster = !matches!(
        &report.acceptance,
        Acceptance::Rejected(Rejection { reason, .. }) if *reason == Reason::CLUSTER_NOT_FOUND || *reason == Reason::NAMESPACE_NOT_ALLOWED
    );
    TenantStatus {
        observed_generation: tenant.metadata.generation,
        conditions,
        tenant_name: Some(names.tenant.clone()),
        cluster_ref: Some(ResolvedClusterRef {
            name: names.cluster.1.clone(),
            namespace: names.cluster.0.clone(),
        }),
        shard: placed.map(|_| report.shard).or(old.shard),
        endpoint: has_cluster.then(|| names.endpoint.clone()),
        applied_revision: match (&report.progress, placed) {
            (Progress::InForce, Some(placed)) => Some(placed.revision),
            _ => None,
        },
        quota: placed.map(quota).or(old.quota).filter(|_| has_cluster),
        usage: placed.map(usage).or(old.usage).filter(|_| has_cluster),
        predecessor_uid: old.predecessor_uid,
        credentials: report.token.clone().or(old.credentials),
        credentials_secret: match &report.credentials {
            CredentialsState::Written | CredentialsState::Overdue => Some(names.secret.clone()),
            // Still the one that was written last: if the spec names another, this one is to be removed.
            CredentialsState::Pending(_) | CredentialsState::NotOwned(_) | CredentialsState::Refused(_) => old.credentials_secret,
        },
    }
}

/// A cluster that cannot be asked is tried again and again, and every try may fail in another way: the first one is said, once.
fn keep_first_excuse(old: &[Condition], new: &mut [Condition]) {
    let unavailable = Reason::CLUSTER_UNAVAILABLE.as_str();
    for condition in new.iter_mut().filter(|condition| condition.reason == unavailable) {
        if let Some(before) = old.iter().find(|old| old.type_ == condition.type_ && old.reason == unavailable) {
            condition.message.clone_from(&before.message);
        }
    }
}

fn accepted(report: &Report) -> Observation {
    let (status, reason, message) = match &report.acceptance {
        Acceptance::Accepted => (ConditionStatus::True, Reason::ACCEPTED, "the cluster takes the tenant".to_owned()),
        Acceptance::Rejected(rejection) => (ConditionStatus::False, rejection.reason, rejection.message.clone()),
        Acceptance::Unknown(why) => (ConditionStatus::Unknown, Reason::CLUSTER_UNAVAILABLE, unavailable(why)),
        Acceptance::Hibernated => (ConditionStatus::Unknown, Reason::CLUSTER_HIBERNATED, hibernated()),
        Acceptance::Paused => (ConditionStatus::Unknown, Reason::CLUSTER_PAUSED, paused()),
        Acceptance::Refused(why) => (ConditionStatus::Unknown, Reason::APPLY_FAILED, not_applied(why)),
    };
    Observation::new(ConditionType::ACCEPTED, status, reason, message)
}

fn credentials_ready(report: &Report) -> Observation {
    let (status, reason, message) = match &report.credentials {
        CredentialsState::Written => (
            ConditionStatus::True,
            Reason::CREDENTIALS_WRITTEN,
            "the Secret holds the tenant's name, endpoint and token".to_owned(),
        ),
        CredentialsState::Overdue => (
            ConditionStatus::False,
            Reason::ROTATION_POSTPONED,
            "credentials.rotateEvery is due, but the members cannot accept two tokens yet, so the current one stays valid: upgrade the \
             KvCluster's image and clear its maintenance.holdLevel, or remove credentials.rotateEvery"
                .to_owned(),
        ),
        CredentialsState::Pending(why) => (ConditionStatus::False, Reason::CREDENTIALS_PENDING, why.clone()),
        CredentialsState::NotOwned(why) => (ConditionStatus::False, Reason::SECRET_NOT_OWNED, why.clone()),
        CredentialsState::Refused(why) => (ConditionStatus::False, Reason::APPLY_FAILED, not_applied(why)),
    };
    Observation::new(ConditionType::CREDENTIALS_READY, status, reason, message)
}

fn ready(report: &Report) -> Observation {
    let (status, reason, message) = match (&report.acceptance, &report.progress, &report.credentials) {
        (Acceptance::Accepted, Progress::InForce, CredentialsState::Written) => (
            ConditionStatus::True,
            Reason::READY,
            "this configuration is in force on every member".to_owned(),
        ),
        (Acceptance::Accepted, Progress::Behind(members), _) => (
            ConditionStatus::False,
            Reason::APPLYING,
            format!("not yet in force on {}", members.join(", ")),
        ),
        (Acceptance::Accepted, Progress::NotPlaced, _) => (
            ConditionStatus::False,
            Reason::APPLYING,
            "this configuration is not yet stored in the cluster".to_owned(),
        ),
        (Acceptance::Accepted, Progress::InForce, _) => {
            let credentials = credentials_ready(report);
            (ConditionStatus::False, credentials.reason, credentials.message)
        }
        (Acceptance::Rejected(rejection), _, _) => (ConditionStatus::False, rejection.reason, rejection.message.clone()),
        (Acceptance::Unknown(why), _, _) => (ConditionStatus::False, Reason::CLUSTER_UNAVAILABLE, unavailable(why)),
        (Acceptance::Hibernated, _, _) => (ConditionStatus::False, Reason::CLUSTER_HIBERNATED, hibernated()),
        (Acceptance::Paused, _, _) => (ConditionStatus::False, Reason::CLUSTER_PAUSED, paused()),
        (Acceptance::Refused(why), _, _) => (ConditionStatus::False, Reason::APPLY_FAILED, not_applied(why)),
    };
    Observation::new(ConditionType::READY, status, reason, message)
}

fn unavailable(why: &str) -> String {
    format!("the cluster cannot be asked now; this follows by itself: {why}")
}

fn hibernated() -> String {
    "maintenance.hibernated of the KvCluster is true: the data is kept, and is served again when that is false".to_owned()
}

fn paused() -> String {
    "maintenance.paused of the KvCluster is true: what was in force stays so, and this Tenant follows when the pause ends".to_owned()
}

fn not_applied(why: &str) -> String {
    format!("not everything of this Tenant is applied, and it is tried again: {why}")
}

fn quota(placed: &placed::TenantStatus) -> ResolvedQuota {
    ResolvedQuota {
        storage: Quantity::from(placed.config.limits.quota_storage),
        keys: placed.config.limits.quota_keys,
    }
}

/// In steps of 1% of the quota, rounded down. Without a quota to speak of, a step is one.
fn usage(placed: &placed::TenantStatus) -> TenantUsage {
    let limits = &placed.config.limits;
    let floor = |used: u64, quota: u64| {
        let step = (quota / 100).max(1);
        used / step * step
    };
    let percent = u128::from(placed.usage.storage) * 100 / u128::from(limits.quota_storage.max(1));
    TenantUsage {
        storage: Quantity::from(floor(placed.usage.storage, limits.quota_storage)),
        keys: floor(placed.usage.keys, limits.quota_keys),
        storage_percent: u32::try_from(percent).unwrap_or(u32::MAX),
    }
}

/// Whether what is in use has moved by a step since status was written.
pub fn has_usage_moved(tenant: &Tenant, placed: &placed::TenantStatus) -> bool {
    tenant.status.as_ref().and_then(|status| status.usage.as_ref()) != Some(&usage(placed))
}

/// What is told: that the Tenant is ready, or that it waits for a person. Passing states are not worth an event.
fn event(old: &TenantStatus, new: &TenantStatus) -> Option<(EventType, String, String)> {
    let told =
        |status: &TenantStatus| find(&status.conditions, ConditionType::READY).map(|ready| (ready.status.clone(), ready.reason.clone()));
    let ready = find(&new.conditions, ConditionType::READY)?;
    if told(old) == told(new) {
        return None;
    }
    let passing = [
        Reason::APPLYING,
        Reason::CREDENTIALS_PENDING,
        Reason::CLUSTER_UNAVAILABLE,
        Reason::CLUSTER_PAUSED,
        Reason::CLUSTER_HIBERNATED,
        Reason::DELETING,
    ];
    if passing.iter().any(|reason| reason.as_str() == ready.reason) {
        return None;
    }
    let type_ = if ready.status == ConditionStatus::True.as_str() {
        EventType::Normal
    } else {
        EventType::Warning
    };
    Some((type_, ready.reason.clone(), ready.message.clone()))
}

#[cfg(test)]
mod tests;
