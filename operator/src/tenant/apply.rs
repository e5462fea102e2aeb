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
    plan::Plan,
    status::{outcome::ApplyOutcome, stored},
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
    Some(stored::after_write(observed, source, result))
}
