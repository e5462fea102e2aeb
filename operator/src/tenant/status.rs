//! Builds and writes a Tenant's status and events.
//!
//! Each condition is a pure function of the reconcile's report, and status is written only if it differs. Usage is rounded to steps, so
//! that traffic does not cause constant writes. An event is emitted when the Tenant becomes ready, needs user action or nears a
//! quota.

pub mod grants;
mod limits;
pub mod metrics;
pub mod outcome;
mod pressure;
pub mod stats;
pub mod stored;
pub mod token_events;
mod usage;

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
use kvfleet_api::tenant as api;
use kvfleet_crds::{
    Tenant, TenantStatus,
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find, transition},
    names::MANAGER,
    quantity::Quantity,
    tenant::{Access, ResolvedClusterRef, ResolvedQuota},
};
use serde_json::json;

use self::outcome::{ApplyOutcome, ConfigProgress, CredentialsState, StatusReport};
use super::{
    names::TenantNames,
    state::{MIN_USAGE_INTERVAL, ReconcileState, SMALL_DECREASE_INTERVAL, version},
    validate::{acceptance::Acceptance, rejection::TenantRejection},
};
use crate::{
    error::{Error, ErrorKind},
    runtime::{context::Context, controller::object_state::ObjectState},
};

/// Consecutive failures, about 300 ms in total, before status reports an error that a retry may fix, such as a RoleBinding that has not
/// reached the authorizer or an update conflict.
const SILENT_RETRIES: u32 = 2;

/// Writes the status if it has changed, and emits events. Then returns the error that stopped the reconcile, if any.
pub async fn report(
    context: &Context,
    tenant: &Tenant,
    names: &TenantNames,
    outcome: ApplyOutcome,
    state: &mut ObjectState<ReconcileState>,
) -> Result<StatusReport, Error> {
    let ApplyOutcome {
        mut report,
        over_quota,
        failure,
    } = outcome;
    if over_quota {
        let note = if report.stored.as_ref().is_some_and(|stored| stored.config.limits.evicts()) {
            "the quota is below the current usage: the least recently used records are evicted"
        } else {
            "the quota is below the current usage: nothing is deleted, but writes that increase usage are rejected"
        };
        context
            .event(tenant, EventType::Warning, "QuotaBelowUse", "Reconcile", note.to_owned())
            .await;
    }
    // Do not report an error that an immediate retry may clear.
    let is_transient = |error: &Error| error.kind() != ErrorKind::Permanent && state.failures < SILENT_RETRIES;
    if !failure.as_ref().is_some_and(is_transient) {
        write(context, tenant, names, &mut report, &mut state.data).await?;
    }
    if let Some(error) = failure {
        return Err(error);
    }
    Ok(report)
}

async fn write(
    context: &Context,
    tenant: &Tenant,
    names: &TenantNames,
    report: &mut StatusReport,
    state: &mut ReconcileState,
) -> Result<(), Error> {
    let old = tenant.status.clone().unwrap_or_default();
    let now = Time(Timestamp::now());
    let mut new = status(tenant, names, report, &now);
    report.next_expiry = grants::next_expiry(&new.grants, &now);
    report.requeue = [report.requeue, throttle_usage(&old, &mut new, state, Instant::now())]
        .into_iter()
        .flatten()
        .min();
    if new == old {
        return Ok(());
    }
    let stored = store(context, tenant, &new).await?;
    state.status_written = version(&stored).map(|version| (version, Instant::now()));
    if is_usage_different(&old, &new) {
        state.usage_written = Some(Instant::now());
    }
    let own = tenant.spec.credentials.has_token().then_some(&names.secret);
    if let (Some(before), Some(after)) = (&old.credentials, &new.credentials)
        && let Some(secret) = own.or_else(|| new.grants.iter().find_map(|grant| grant.secret_name.as_ref()))
        && let Some((reason, note)) = token_events::event(before, after, secret)
    {
        context.event(tenant, EventType::Normal, reason, "RotateToken", note).await;
    }
    for (type_, reason, note) in event(&old, &new).into_iter().chain(pressure::event(&old, &new)) {
        context.event(tenant, type_, &reason, "Reconcile", note).await;
    }
    Ok(())
}

/// Whether the usage or the QuotaPressure condition differs.
fn is_usage_different(old: &TenantStatus, new: &TenantStatus) -> bool {
    let [before, after] = [old, new].map(|status| pressure::reported(status).map(|condition| &condition.message));
    old.usage != new.usage || before != after
}

/// Keeps the old usage and its condition if they were written recently, and returns the remaining cooldown.
///
/// A first record is never delayed. Neither is an edit or a quota change, so that the percentage always matches the quota.
fn throttle_usage(old: &TenantStatus, new: &mut TenantStatus, state: &ReconcileState, now: Instant) -> Option<Duration> {
    let (before, after) = old.usage.as_ref().zip(new.usage.as_ref())?;
    let is_first_record = before.keys == 0 && after.keys > 0;
    let is_edited = new.quota != old.quota || new.observed_generation != old.observed_generation;
    if is_first_record || is_edited || !is_usage_different(old, new) {
        return None;
    }

    let is_minor = pressure::reported(old) == pressure::reported(new) && usage::is_small_decrease(before, after);
    let interval = if is_minor { SMALL_DECREASE_INTERVAL } else { MIN_USAGE_INTERVAL };
    let cooldown = state.usage_cooldown(interval, now)?;

    let is_pressure = |condition: &Condition| condition.type_ == ConditionType::QUOTA_PRESSURE.as_str();
    new.usage.clone_from(&old.usage);
    new.conditions.retain(|condition| !is_pressure(condition));
    new.conditions.extend(pressure::reported(old).cloned());
    Some(cooldown)
}

/// Reports in status that the Tenant's deletion is blocked, and why.
pub async fn write_deleting(context: &Context, tenant: &Tenant, cause: &str) -> Result<(), Error> {
    let old = tenant.status.clone().unwrap_or_default();
    if find(&old.conditions, ConditionType::READY).is_some_and(|ready| ready.reason == Reason::DELETING.as_str()) {
        return Ok(());
    }
    let message = format!("being deleted; its data is unreachable, and deletion resumes automatically: {cause}");
    let observations = vec![Observation::new(ConditionType::READY, false, Reason::DELETING, message)];
    let mut new = old.clone();
    new.observed_generation = tenant.metadata.generation;
    new.conditions = transition(&old.conditions, observations, tenant.metadata.generation, &Time(Timestamp::now()));
    store(context, tenant, &new).await.map(drop)
}

/// Writes status conditionally on the resource version. A status carries over parts of the previous one, which a stale cache would drop.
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

fn status(tenant: &Tenant, names: &TenantNames, report: &StatusReport, now: &Time) -> TenantStatus {
    let old = tenant.status.clone().unwrap_or_default();
    let stored = report.stored.as_deref();
    let has_cluster = !matches!(
        &report.acceptance,
        Acceptance::Rejected(TenantRejection { reason, .. }) if *reason == Reason::CLUSTER_NOT_FOUND || *reason == Reason::NAMESPACE_NOT_ALLOWED
    );

    let observations = vec![ready(tenant, report), accepted(report), credentials_ready(tenant, report)];
    let mut conditions = transition(&old.conditions, observations, tenant.metadata.generation, now);
    keep_first_unavailable_message(&old.conditions, &mut conditions);
    // It comes last, where `throttle_usage` puts it too.
    let pressure = stored.map_or_else(|| pressure::unchanged(&old), |stored| pressure::observation(tenant, stored));
    let pressure = Vec::from_iter(pressure.filter(|_| has_cluster));
    conditions.extend(transition(&old.conditions, pressure, tenant.metadata.generation, now));

    let grants = report.grants.as_ref().map_or(old.grants, |grants| grants.statuses.clone());
    let usage = stored.map(|stored| usage::rounded(stored, old.usage.as_ref()));
    TenantStatus {
        observed_generation: tenant.metadata.generation,
        conditions,
        tenant_name: Some(names.tenant.clone()),
        cluster_ref: Some(ResolvedClusterRef {
            name: names.cluster.1.clone(),
            namespace: names.cluster.0.clone(),
        }),
        shard: stored.map(|_| report.shard).or(old.shard),
        endpoint: has_cluster.then(|| report.endpoint.clone().or(old.endpoint).unwrap_or_else(|| names.endpoint.clone())),
        applied_revision: match (&report.progress, stored) {
            (ConfigProgress::Enforced, Some(stored)) => Some(stored.revision),
            _ => None,
        },
        access: stored.map(access).or(old.access).filter(|_| has_cluster),
        quota: stored.map(quota).or(old.quota).filter(|_| has_cluster),
        limits: report
            .limits
            .clone()
            .or(Some(old.limits))
            .filter(|_| has_cluster)
            .unwrap_or_default(),
        usage: usage.or(old.usage).filter(|_| has_cluster),
        grants: grants::mark_expired(grants, now),
        tls_hash: report.tls_hash.clone(),
        predecessor_uid: old.predecessor_uid,
        credentials: report.token.clone().or(old.credentials),
        credentials_secret: match &report.credentials {
            CredentialsState::Written => Some(names.secret.clone()),
            // Keep the name that was written last, so that the Secret is deleted if the spec names another.
            CredentialsState::Pending(_) | CredentialsState::NotOwned(_) | CredentialsState::Failed(_) => old.credentials_secret,
        },
    }
}

/// Keeps the first message while the cluster is unavailable. Each retry may fail differently, which would rewrite status every time.
fn keep_first_unavailable_message(old: &[Condition], new: &mut [Condition]) {
    let unavailable = Reason::CLUSTER_UNAVAILABLE.as_str();
    for condition in new.iter_mut().filter(|condition| condition.reason == unavailable) {
        if let Some(before) = old.iter().find(|old| old.type_ == condition.type_ && old.reason == unavailable) {
            condition.message.clone_from(&before.message);
        }
    }
}

fn accepted(report: &StatusReport) -> Observation {
    let (status, reason, message) = match &report.acceptance {
        Acceptance::Accepted => (ConditionStatus::True, Reason::ACCEPTED, "the cluster accepts the tenant".to_owned()),
        Acceptance::Rejected(rejection) => (ConditionStatus::False, rejection.reason, rejection.message.clone()),
        Acceptance::Unknown(cause) => (ConditionStatus::Unknown, Reason::CLUSTER_UNAVAILABLE, unavailable(cause)),
        Acceptance::Hibernated => (ConditionStatus::Unknown, Reason::CLUSTER_HIBERNATED, hibernated()),
        Acceptance::Restoring(restore) => (ConditionStatus::Unknown, Reason::RESTORING, restoring(restore)),
        Acceptance::Standby(restore) => (ConditionStatus::Unknown, Reason::STANDBY, standby(restore)),
        Acceptance::Paused => (ConditionStatus::Unknown, Reason::CLUSTER_PAUSED, paused()),
        Acceptance::StopRequired(cause) => (ConditionStatus::Unknown, Reason::STOP_REQUIRED, stop_required(cause)),
        Acceptance::Failed(cause) => (ConditionStatus::Unknown, Reason::APPLY_FAILED, not_applied(cause)),
    };
    Observation::new(ConditionType::ACCEPTED, status, reason, message)
}

fn credentials_ready(tenant: &Tenant, report: &StatusReport) -> Observation {
    let (status, reason, message) = match &report.credentials {
        CredentialsState::Written => (
            ConditionStatus::True,
            Reason::CREDENTIALS_WRITTEN,
            if tenant.spec.credentials.has_token() {
                "the Secret holds the tenant's name, endpoint and token".to_owned()
            } else {
                "the Secret holds the tenant's name and endpoint".to_owned()
            },
        ),
        CredentialsState::Pending(cause) => (ConditionStatus::False, Reason::CREDENTIALS_PENDING, cause.clone()),
        CredentialsState::NotOwned(cause) => (ConditionStatus::False, Reason::SECRET_NOT_OWNED, cause.clone()),
        CredentialsState::Failed(cause) => (ConditionStatus::False, Reason::APPLY_FAILED, not_applied(cause)),
    };
    Observation::new(ConditionType::CREDENTIALS_READY, status, reason, message)
}

fn ready(tenant: &Tenant, report: &StatusReport) -> Observation {
    let (status, reason, message) = match (&report.acceptance, &report.progress, &report.credentials) {
        (Acceptance::Accepted, ConfigProgress::Enforced, CredentialsState::Written) => match report.grants_problem() {
            Some((reason, message)) => (ConditionStatus::False, *reason, message.clone()),
            None => (ConditionStatus::True, Reason::READY, enforced(tenant, report)),
        },
        (Acceptance::Accepted, ConfigProgress::Lagging(members), _) => (
            ConditionStatus::False,
            Reason::APPLYING,
            format!("not yet in force on {}", members.join(", ")),
        ),
        (Acceptance::Accepted, ConfigProgress::NotStored, _) => (
            ConditionStatus::False,
            Reason::APPLYING,
            "this configuration is not yet stored in the cluster".to_owned(),
        ),
        (Acceptance::Accepted, ConfigProgress::Enforced, _) => {
            let credentials = credentials_ready(tenant, report);
            (ConditionStatus::False, credentials.reason, credentials.message)
        }
        (Acceptance::Rejected(rejection), _, _) => (ConditionStatus::False, rejection.reason, rejection.message.clone()),
        (Acceptance::Unknown(cause), _, _) => (ConditionStatus::False, Reason::CLUSTER_UNAVAILABLE, unavailable(cause)),
        (Acceptance::Hibernated, _, _) => (ConditionStatus::False, Reason::CLUSTER_HIBERNATED, hibernated()),
        (Acceptance::Restoring(restore), _, _) => (ConditionStatus::False, Reason::RESTORING, restoring(restore)),
        (Acceptance::Standby(restore), _, _) => (ConditionStatus::False, Reason::STANDBY, standby(restore)),
        (Acceptance::Paused, _, _) => (ConditionStatus::False, Reason::CLUSTER_PAUSED, paused()),
        (Acceptance::StopRequired(cause), _, _) => (ConditionStatus::False, Reason::STOP_REQUIRED, stop_required(cause)),
        (Acceptance::Failed(cause), _, _) => (ConditionStatus::False, Reason::APPLY_FAILED, not_applied(cause)),
    };
    Observation::new(ConditionType::READY, status, reason, message)
}

fn enforced(tenant: &Tenant, report: &StatusReport) -> String {
    let overridden = limits::overridden(report.limits.as_deref().unwrap_or_default());
    let cap = match (tenant.spec.access, report.stored.as_ref().map(|stored| access(stored))) {
        (Access::ReadWrite, Some(Access::ReadOnly)) if !overridden.contains(&limits::ACCESS) => {
            ", but writes are refused while maintenance.readOnly of the KvCluster is true"
        }
        _ => "",
    };
    let overrides = match overridden.as_slice() {
        [] => String::new(),
        names => format!("; tenancy.overrides of the KvCluster sets {}: see status.limits", names.join(", ")),
    };
    // A restore can bring old records back, so the operator cannot know that none is left.
    let max_ttl = report.stored.as_ref().and_then(|stored| stored.config.limits.ttl_max_ms);
    let exemption = max_ttl.map_or(
        "",
        |_| "; records written before ttl.max was set or lowered may outlive it: `kubectl kv apply-max-ttl --dry-run` counts them",
    );
    format!("this configuration is in force on every member{cap}{overrides}{exemption}")
}

fn unavailable(cause: &str) -> String {
    format!("the cluster is unavailable; retrying automatically: {cause}")
}

fn hibernated() -> String {
    "maintenance.hibernated of the KvCluster is true: the data is kept, and is served again once it is set to false".to_owned()
}

fn restoring(restore: &str) -> String {
    format!("the tenant is placed once the KvRestore {restore} in the namespace of the KvCluster has completed")
}

fn standby(restore: &str) -> String {
    format!("the KvCluster is a standby: the tenant is served once the KvRestore {restore} in its namespace has promoted it")
}

fn paused() -> String {
    "maintenance.paused of the KvCluster is true: the current configuration stays in force, and changes are applied when the pause ends"
        .to_owned()
}

fn stop_required(cause: &str) -> String {
    format!("the stored configuration stays in force, and no change is applied, not even a revocation: {cause}")
}

fn not_applied(cause: &str) -> String {
    format!("the Tenant is not fully applied; retrying: {cause}")
}

fn access(stored: &api::TenantReport) -> Access {
    match stored.config.limits.access {
        api::Access::ReadWrite => Access::ReadWrite,
        api::Access::ReadOnly => Access::ReadOnly,
        api::Access::Suspended => Access::Suspended,
    }
}

fn quota(stored: &api::TenantReport) -> ResolvedQuota {
    ResolvedQuota {
        storage: Quantity::from(stored.config.limits.quota_storage),
        keys: stored.config.limits.quota_keys,
    }
}

/// Returns whether the rounded usage or the QuotaPressure condition differs from that in status.
pub fn has_usage_changed(tenant: &Tenant, stored: &api::TenantReport) -> bool {
    let Some(status) = &tenant.status else { return true };
    let recorded = status.usage.as_ref();
    let message = pressure::observation(tenant, stored).map(|observation| observation.message);
    recorded != Some(&usage::rounded(stored, recorded))
        || pressure::reported(status).map(|condition| &condition.message) != message.as_ref()
}

/// Returns an event if the Tenant has become ready or needs user action. Transient states produce none.
fn event(old: &TenantStatus, new: &TenantStatus) -> Option<(EventType, String, String)> {
    let ready_state =
        |status: &TenantStatus| find(&status.conditions, ConditionType::READY).map(|ready| (ready.status.clone(), ready.reason.clone()));
    let ready = find(&new.conditions, ConditionType::READY)?;
    if ready_state(old) == ready_state(new) {
        return None;
    }
    let transient = [
        Reason::APPLYING,
        Reason::CREDENTIALS_PENDING,
        Reason::CLUSTER_UNAVAILABLE,
        Reason::CLUSTER_PAUSED,
        Reason::CLUSTER_HIBERNATED,
        Reason::RESTORING,
        Reason::STANDBY,
        Reason::DELETING,
    ];
    if transient.iter().any(|reason| reason.as_str() == ready.reason) {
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
