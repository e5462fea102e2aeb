//! The failure of an attempt to move a tenant.

use kvfleet_api::{
    backup::{FROM_POINTER, conflict::NOT_STAGED},
    moves::conflict,
};

use crate::{
    error::{Error, Reason},
    members::RequestError,
};

pub(super) type MoveResult<T> = Result<T, Blocked>;

/// The `Debug` form is the reason in the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    ClockSkew,
    ClusterUnavailable,
    CopyMismatch,
    HistoryLost,
    InsufficientSpace,
    Internal,
    LevelTooLow,
    RangeDeletePending,
    /// The source may have lost the state with which the stage is sealed.
    SourceLost,
    /// The stage was dropped or replaced, usually by another mover, or the target has lost some of its loads.
    StageLost,
    TenantBusy,
    WritesTooFast,
}

#[derive(Clone, Debug)]
pub(super) struct Blocked {
    pub(super) cause: Cause,
    pub(super) message: String,
}

impl Cause {
    pub(super) fn with(self, message: impl Into<String>) -> Blocked {
        let cause = self;
        let message = message.into();
        Blocked { cause, message }
    }
}

pub(super) fn restored() -> Blocked {
    Cause::HistoryLost.with("the tenant was restored or deleted during its copy; the next attempt starts again")
}

impl From<RequestError> for Blocked {
    fn from(failed: RequestError) -> Self {
        let cause = match (failed.conflict(), failed.error.reason) {
            (Some(NOT_STAGED | conflict::NOT_SEALED | conflict::STALE_ROUND | conflict::MISSING_LOAD), _) => Cause::StageLost,
            (Some(conflict::TENANT_BUSY), _) => Cause::TenantBusy,
            (Some(conflict::TOO_EARLY), _) => Cause::ClockSkew,
            (Some(conflict::RESTORED), _) => return restored(),
            (Some(FROM_POINTER), _) => Cause::HistoryLost,
            (_, Reason::LevelTooLow) => Cause::LevelTooLow,
            (_, Reason::ClusterUnavailable) => Cause::ClusterUnavailable,
            (_, Reason::InsufficientSpace) => Cause::InsufficientSpace,
            _ => Cause::Internal,
        };
        cause.with(failed.error.message)
    }
}

/// The reason is always a transient one, because the same command resumes the move.
impl From<Blocked> for Error {
    fn from(Blocked { cause, message }: Blocked) -> Self {
        let reason = match cause {
            Cause::ClusterUnavailable => Reason::ClusterUnavailable,
            Cause::LevelTooLow => Reason::LevelTooLow,
            _ => Reason::Internal,
        };
        Error::new(reason, format!("{cause:?}: {message}"))
    }
}
