//! Responses of the state machine. Every member computes the same response, but only the proposer returns it to the client.

use bytes::Bytes;
use kvfleet_api::{
    admin::SettingsStatus,
    backup::Transfer,
    moves::{Departure, MoveState, Origin},
    tenant::{TenantOptions, TenantReport, Weight},
};

use super::refusal::Refusal;
use crate::state::access::TenantAccess;
use crate::state::accounts::AccountOutcome;
use crate::state::codec::{DecodeError, fields, numbered::choice};
use crate::state::level::Level;
use crate::state::operation::OpResponse;
use crate::state::rows::ranges::RangeProgress;
use crate::state::tenants::TenantStatus;

/// The response to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The response to a blank or membership entry.
    None,
    /// The command changed nothing.
    Refused(Refusal),
    /// A write was processed.
    Written {
        /// One per operation, in order.
        results: Vec<OpOutcome>,
    },
    /// The whole write was rolled back, because `part` was refused.
    NotWritten { part: WritePart, refusal: Refusal },
    /// A check failed, and the `otherwise` branch was applied.
    Otherwise {
        /// The failed check.
        part: WritePart,
        /// One per operation of the `otherwise` branch.
        results: Vec<OpOutcome>,
    },
    /// A sweep or reap was applied.
    Swept {
        removed: u32,
        /// Whether more work is due immediately.
        more: bool,
    },
    /// The status of a tenant. Boxed, because it is large and rare.
    Tenant(Box<TenantStatus>),
    /// The tenant was deleted or did not exist.
    TenantDeleted { existed: bool },
    /// The settings in effect.
    Settings(Box<SettingsStatus>),
    /// The join token has been used.
    TokenSpent {
        /// The member that it is bound to.
        member: u64,
    },
    /// The feature level in effect.
    Level(Level),
    /// The records with the prefix are hidden, and their removal has progressed this far.
    RangeDeleted(RangeProgress),
    /// The status of a tenant whose declared credentials, weight or options are not the default, or that has a move.
    TenantWithAccess {
        status: Box<TenantStatus>,
        access: Box<TenantAccess>,
        weight: Weight,
        options: TenantOptions,
        origin: Option<Box<Origin>>,
        departure: Option<Box<Departure>>,
    },
    /// An account command was applied.
    Account(AccountOutcome),
    /// A step of a transfer was applied.
    Transfers {
        /// The transfers that a stage, commit or drop refers to.
        transfers: Vec<Transfer>,
    },
    /// A step of a move was applied.
    Move(Box<MoveState>),
}

choice!("response", Response {
    1 = None,
    2 = Refused(refusal),
    3 = Written { 1 = results },
    4 = NotWritten { 1 = part, 2 = refusal },
    5 = Swept { 1 = removed, 2 = more },
    6 = Tenant(status),
    7 = TenantDeleted { 1 = existed },
    8 = Settings(status),
    9 = TokenSpent { 1 = member },
    10 = Level(level),
    11 = Otherwise { 1 = part, 2 = results },
    12 = RangeDeleted(deleted),
    13 = TenantWithAccess { 1 = status, 2 = access, 3 = weight, 4 = origin, 5 = departure, 6 = options },
    14 = Account(outcome),
    15 = Transfers { 1 = transfers },
    16 = Move(state),
});

/// A check or operation of a write, by zero-based index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePart {
    Check(u32),
    Operation(u32),
    /// An operation of the `otherwise` branch.
    Otherwise(u32),
}

choice!("write part", WritePart { 1 = Check(number), 2 = Operation(number), 3 = Otherwise(number) });

/// The result of an operation, or its refusal.
pub type OpOutcome = Result<OpResponse, Refusal>;

choice!("operation outcome", OpOutcome { 1 = Ok(done), 2 = Err(refusal) });

impl Response {
    /// Encodes the response for the peer port.
    pub fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a response", bytes)
    }

    /// Returns the tenant that the response describes, or `None` for any other response.
    pub fn tenant_report(&self) -> Option<TenantReport> {
        match self {
            Response::Tenant(status) => Some(TenantStatus::clone(status).into_report(&TenantAccess::default(), Weight::DEFAULT)),
            Response::TenantWithAccess {
                status,
                access,
                weight,
                options,
                origin,
                departure,
            } => {
                let mut report = TenantStatus::clone(status).into_report(access, *weight);
                report.options = *options;
                report.origin = origin.as_deref().copied();
                report.departure = departure.as_deref().cloned();
                Some(report)
            }
            _ => None,
        }
    }

    /// Returns the result of a successful single-operation write, or `None` for any other response.
    pub fn single_result(&self) -> Option<OpResponse> {
        let Response::Written { results } = self else { return None };
        match results.as_slice() {
            [Ok(done)] => Some(done.clone()),
            _ => None,
        }
    }

    /// Returns the result of a single-operation write.
    ///
    /// # Errors
    /// Returns `Response::Refused` if the write or its operation was refused, and any other response unchanged.
    #[cfg(any(test, feature = "testing"))]
    pub fn into_single(self) -> Result<OpResponse, Response> {
        match self {
            Response::Written { mut results } if results.len() == 1 => results.remove(0).map_err(Response::Refused),
            other => Err(other),
        }
    }
}
