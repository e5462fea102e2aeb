//! Refusals of the admin port's commands as problems.

use kvfleet_api::Code;

use crate::{protocol::problem::Failure, state::Refusal};

pub(super) fn internal(detail: impl Into<String>) -> Failure {
    Failure::new(Code::Internal, detail)
}

pub(super) fn conflict(detail: impl Into<String>) -> Failure {
    Failure::new(Code::Conflict, detail)
}

/// A command that the state machine refused.
pub(super) fn refusal(refusal: &Refusal) -> Failure {
    match refusal {
        Refusal::TenantNameTaken { owner } => {
            let detail =
                format!("the name belongs to the Tenant {owner}; choose another tenantName, or delete that Tenant and its data first");
            Failure::new(Code::TenantNameTaken, detail)
        }
        Refusal::StaleGeneration { field, stored } => {
            let detail = format!("{field} is below the stored {stored}: a newer configuration is in force; read it and send a newer one");
            conflict(detail).pointer(format!("/{field}"))
        }
        Refusal::UidMismatch => conflict("the uid is not the stored one: the tenant belongs to another Tenant object").pointer("uid"),
        // The other refusals answer commands on records, which this port does not propose.
        other => internal(format!("the state machine refused the command: {other:?}")),
    }
}
