//! Converts errors of admin commands into problem documents.

use kvfleet_api::{Code, error::Outcome};

use crate::{protocol::problem::Failure, state::Refusal};

pub(super) fn internal(detail: impl Into<String>) -> Failure {
    Failure::new(Code::Internal, detail)
}

pub(super) fn conflict(detail: impl Into<String>) -> Failure {
    Failure::new(Code::Conflict, detail)
}

pub(super) fn refusal(refusal: &Refusal) -> Failure {
    match refusal {
        Refusal::TenantNameTaken { owner } => {
            let detail = format!("the name belongs to the Tenant {owner}; choose another tenantName, or ask its owner to release the name");
            Failure::new(Code::TenantNameTaken, detail)
        }
        Refusal::StaleGeneration { field, stored } => {
            let detail = format!("{field} is below the stored {stored}: a newer configuration is in effect; read it and send a newer one");
            conflict(detail).pointer(format!("/{field}"))
        }
        Refusal::UidMismatch => conflict("the uid differs from the stored one: the tenant belongs to another Tenant object").pointer("uid"),
        Refusal::TenantMoving => Failure::new(
            Code::Overloaded,
            "the tenant is moving to or from this shard; find its shard and try again",
        )
        .outcome(Outcome::NotApplied),
        // The other refusals concern commands on records, which this port never proposes.
        other => internal(format!("the state machine refused the command: {other:?}")),
    }
}
