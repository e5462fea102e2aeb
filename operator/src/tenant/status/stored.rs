//! Computes the [`ApplyOutcome`] of a plan from the result of its write. Every function here is pure.

use std::time::Duration;

use kvfleet_api::tenant::TenantReport;

use super::{
    limits,
    outcome::{ApplyOutcome, ConfigProgress, StatusReport},
};
use crate::{
    error::Error,
    tenant::{
        observe::{fetch::TenantObservation, input::ReconcileInput},
        plan::Source,
        validate::{acceptance::Acceptance, rejection::TenantRejection},
    },
};

/// Retry interval for a fallback that was not stored.
const FALLBACK_RETRY: Duration = Duration::from_secs(1);

/// The result of a write of a tenant's configuration.
pub enum StoreResult {
    Stored(StoredTenant),
    /// Another Tenant owns the name.
    NameTaken(TenantRejection),
    /// The write failed with this transient error.
    Unavailable(String),
}

/// A committed configuration.
pub struct StoredTenant {
    pub report: Box<TenantReport>,
    pub shard: u32,
    /// Members that do not enforce it yet.
    pub lagging: Vec<String>,
    /// Whether storage or key usage exceeds a quota that was just lowered.
    pub over_quota: bool,
}

pub fn after_write(observed: &TenantObservation<'_>, source: Source, result: Result<StoreResult, Error>) -> ApplyOutcome {
    match (source, result) {
        (Source::Spec, Ok(StoreResult::Stored(stored))) => accepted(observed, stored),
        (Source::Spec, Ok(StoreResult::NameTaken(rejection))) => not_stored(observed, Acceptance::Rejected(rejection), None),
        (Source::Spec, Ok(StoreResult::Unavailable(cause))) => not_stored(observed, Acceptance::Unknown(cause), None),
        (Source::Fallback(rejection), Ok(StoreResult::Stored(stored))) => rejected(observed, rejection, Some(stored)),
        (Source::Fallback(rejection), Ok(_)) => rejected(observed, rejection, None).or_requeue(FALLBACK_RETRY),
        (Source::Revocation(_), Err(error)) if observed.consent.is_ok() => failed(observed, error),
        // The finalizer's error causes a retry, which repeats the write if it has failed.
        (Source::Revocation(error), _) | (_, Err(error)) => failed(observed, error),
    }
}

pub fn waiting(observed: &TenantObservation<'_>, acceptance: Acceptance) -> ApplyOutcome {
    // The members keep serving, so status keeps showing what they enforce.
    let stored = if acceptance.is_deferred() { own(observed) } else { None };
    not_stored(observed, acceptance, stored)
}

pub fn failed(observed: &TenantObservation<'_>, error: Error) -> ApplyOutcome {
    ApplyOutcome::failed(error, &observed.input.tenant, &observed.input.names)
}

/// `fallback` is the configuration that was stored instead of the spec, if any.
pub fn rejected(observed: &TenantObservation<'_>, mut rejection: TenantRejection, fallback: Option<StoredTenant>) -> ApplyOutcome {
    if observed.consent.is_ok() || observed.cluster.is_none() {
        let over_quota = fallback.as_ref().is_some_and(|stored| stored.over_quota);
        let stored = fallback.map(|stored| stored.report).or_else(|| own(observed));
        return ApplyOutcome {
            over_quota,
            ..not_stored(observed, Acceptance::Rejected(rejection), stored)
        };
    }

    // Without consent, the Tenant gets no usage data and no new Secret.
    rejection
        .message
        .push_str(if fallback.is_some_and(|stored| stored.lagging.is_empty()) {
            "; the tenant is suspended, and its data is kept"
        } else {
            "; its data is kept, and not every member has confirmed its suspension"
        });
    not_stored(observed, Acceptance::Rejected(rejection), None)
}

fn accepted(observed: &TenantObservation<'_>, stored: StoredTenant) -> ApplyOutcome {
    let progress = if stored.lagging.is_empty() {
        ConfigProgress::Enforced
    } else {
        ConfigProgress::Lagging(stored.lagging)
    };

    ApplyOutcome {
        over_quota: stored.over_quota,
        failure: None,
        report: StatusReport {
            shard: stored.shard,
            progress,
            ..not_stored(observed, Acceptance::Accepted, Some(stored.report)).report
        },
    }
}

fn not_stored(observed: &TenantObservation<'_>, acceptance: Acceptance, stored: Option<Box<TenantReport>>) -> ApplyOutcome {
    let ReconcileInput { tenant, names, .. } = observed.input;
    let is_new = tenant.status.as_ref().is_none_or(|status| status.quota.is_none());
    let cluster = observed.cluster.as_ref().filter(|_| stored.is_some() || is_new);
    let limits = cluster.map(|cluster| limits::list(&tenant.spec, &names.tenant, cluster, stored.as_deref()));

    let mut outcome = ApplyOutcome::new(acceptance, stored, tenant, names);
    outcome.report.limits = limits;
    outcome.report.shard = observed.lookup.shard().unwrap_or_default();
    outcome
}

fn own(observed: &TenantObservation<'_>) -> Option<Box<TenantReport>> {
    observed.lookup.report_for(&observed.input.tenant).cloned().map(Box::new)
}
