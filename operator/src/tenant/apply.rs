//! Step 4: executes the plan on the members. [`secrets`] then delivers the credentials of what they store.

pub mod adoption;
pub mod balancer;
pub mod binding;
mod grant_secrets;
pub mod members;
pub mod objects;
mod owned_secret;
pub mod route;
pub mod secrets;
pub mod signers;
mod store;

use super::{
    observe::fetch::TenantObservation,
    plan::{self, Plan, Source, input::PlanInput},
    status::{
        outcome::ApplyOutcome,
        stored::{self, UPGRADE_RETRY},
    },
    validate::rejection::unsupported_limits,
};

/// Returns `None` if there is nothing to report.
pub async fn execute(observed: &TenantObservation<'_>, plan: Plan) -> Option<ApplyOutcome> {
    let (desired, source) = match plan {
        Plan::Skip => return None,
        Plan::Wait(acceptance) => return Some(stored::waiting(observed, acceptance)),
        Plan::Fail(error) => return Some(stored::failed(observed, error)),
        Plan::Reject(rejection) => return Some(stored::rejected(observed, rejection, None)),
        Plan::Store(desired, source) => (desired, source),
    };
    let result = Box::pin(store::store(observed, &desired, &source)).await;

    // Only the write shows that members of 0.1.0 do not support a limit. The Tenant is then rejected, and gets its fallback.
    if let (Source::Spec, Err(error)) = (&source, &result)
        && let Some(rejection) = unsupported_limits(error, &desired.validated.limits)
    {
        let fallback = plan::rejected(&PlanInput::of(observed), rejection);
        return Some(Box::pin(execute(observed, fallback)).await?.or_requeue(UPGRADE_RETRY));
    }
    Some(stored::after_write(observed, &desired, source, result))
}
