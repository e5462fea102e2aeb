//! Step 3: decides what the members must store for a Tenant. [`plan`] is a pure function of the observation.

pub mod config;
pub mod input;
pub mod rotation;

use kvfleet_api::tenant::TenantState;
use kvfleet_crds::KvCluster;

use self::{
    config::DesiredConfig,
    input::{Members, PlanInput},
};
use super::{
    observe::restores::AwaitedRestore,
    validate::{ValidatedTenant, acceptance::Acceptance, rejection::TenantRejection},
};
use crate::{error::Error, floor};

/// The decision of one reconcile.
pub enum Plan {
    /// Other Tenants hold all call permits. Nothing was read, so there is nothing to report.
    Skip,
    /// Nothing is written until the cluster is ready for the tenant.
    Wait(Acceptance),
    /// Nothing is written, and the reconcile is retried.
    Fail(Error),
    /// Nothing is written, and status gives the reason.
    Reject(TenantRejection),
    /// The members must store this configuration.
    Store(Box<DesiredConfig>, Source),
}

/// The origin of a configuration to store.
pub enum Source {
    /// The accepted spec.
    Spec,
    /// The [fallback](DesiredConfig::fallback) of a rejected Tenant.
    Fallback(TenantRejection),
    /// The fallback of a Tenant whose finalizer could not be written, because of this error.
    Revocation(Error),
}

/// The results of the steps that precede the plan.
pub struct Checks {
    pub verdict: Result<ValidatedTenant, TenantRejection>,
    /// The result of adding or removing the finalizer.
    pub finalizer: Result<(), Error>,
    /// The KvRestore that may create the tenant. Read only if the tenant [needs placement](needs_placement).
    pub restore: Result<Option<AwaitedRestore>, Error>,
}

pub fn plan(input: &PlanInput<'_>, checks: Checks) -> Plan {
    if let Err(error) = checks.finalizer {
        return without_finalizer(input, error);
    }
    let Some(cluster) = input.cluster else {
        return match checks.verdict {
            Ok(_) => Plan::Wait(Acceptance::Unknown("there is no cluster".to_owned())),
            Err(rejection) => Plan::Reject(rejection),
        };
    };

    if let Some(deferral) = deferral(cluster).filter(|_| input.consent.is_ok()) {
        return Plan::Wait(deferral);
    }
    if matches!(input.members, Members::Moving) {
        return Plan::Fail(Error::Moving);
    }

    match (checks.verdict, checks.restore) {
        (Err(rejection), _) => rejected(input, rejection),
        (Ok(_), Err(error)) => Plan::Fail(error),
        (Ok(_), Ok(Some(AwaitedRestore::Ordinary(restore)))) => Plan::Wait(Acceptance::Restoring(restore)),
        (Ok(_), Ok(Some(AwaitedRestore::Standby(restore)))) if awaits_promotion(input) => Plan::Wait(Acceptance::Standby(restore)),
        (Ok(validated), Ok(_)) => accepted(input, cluster, validated),
    }
}

fn accepted(input: &PlanInput<'_>, cluster: &KvCluster, validated: ValidatedTenant) -> Plan {
    match input.members {
        Members::Unavailable(_) if cluster.spec.maintenance.hibernated => Plan::Wait(Acceptance::Hibernated),
        Members::Unavailable(cause) | Members::Unreachable(cause) => Plan::Wait(Acceptance::Unknown(cause.to_owned())),
        Members::Busy | Members::Moving => Plan::Skip,
        Members::Reached(_) => Plan::Store(Box::new(DesiredConfig::of_spec(input, validated)), Source::Spec),
    }
}

/// Plans for a rejected Tenant. If it was accepted before, it gets a [fallback](DesiredConfig::fallback).
pub fn rejected(input: &PlanInput<'_>, rejection: TenantRejection) -> Plan {
    if matches!(input.members, Members::Busy) {
        return Plan::Skip;
    }
    match input.writable() {
        Some((cluster, own)) => Plan::Store(Box::new(DesiredConfig::fallback(input, cluster, own)), Source::Fallback(rejection)),
        None => Plan::Reject(rejection),
    }
}

/// The finalizer must exist before any data can, so the spec is not stored without it. But the Tenant's owner can make that write fail,
/// and must not avoid a ceiling, a suspension or a revocation that way.
fn without_finalizer(input: &PlanInput<'_>, error: Error) -> Plan {
    let is_denied = input.consent.is_err();
    match input.writable() {
        Some((cluster, own)) if is_denied || config::revokes(input, cluster, own) => {
            Plan::Store(Box::new(DesiredConfig::fallback(input, cluster, own)), Source::Revocation(error))
        }
        None if is_denied && matches!(input.members, Members::Busy) => Plan::Skip,
        _ => Plan::Fail(error),
    }
}

/// Returns the reason why the cluster takes no change of a Tenant now, if any.
fn deferral(cluster: &KvCluster) -> Option<Acceptance> {
    if cluster.metadata.deletion_timestamp.is_some() {
        None
    } else if cluster.spec.maintenance.paused {
        Some(Acceptance::Paused)
    } else {
        floor::obstacle(cluster).map(Acceptance::StopRequired)
    }
}

/// Whether the tenant is known to be missing or released. An active one is never held back, so that its access can always be revoked.
/// Nothing is placed during a pause or a move, or below the floor.
pub fn needs_placement(input: &PlanInput<'_>, cluster: &KvCluster) -> bool {
    if deferral(cluster).is_some() {
        return false;
    }
    match input.members {
        Members::Reached(stored) => stored.is_none_or(|stored| stored.state != TenantState::Active),
        Members::Unavailable(_) | Members::Unreachable(_) => cluster.awaited_restore().is_some(),
        Members::Busy | Members::Moving => false,
    }
}

/// Whether a standby has yet to commit the tenant. Nothing else creates tenants there, so a stored one has its records and can be adopted.
fn awaits_promotion(input: &PlanInput<'_>) -> bool {
    match input.members {
        Members::Reached(stored) => stored.is_none(),
        // Nothing is written without a lookup, so this only chooses the status.
        _ => input.tenant.status.as_ref().is_none_or(|status| status.quota.is_none()),
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
