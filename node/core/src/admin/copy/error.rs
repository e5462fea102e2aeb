//! The errors of a copy, and their problem documents.

use kvfleet_api::{Code, backup::FROM_POINTER};

use crate::{changefeed::KeyHistoryError, protocol::problem::Failure, storage::StoreError};

#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error("tenant: no tenant has the storage id {0}; it may have been deleted or restored, so list the tenants again")]
    UnknownTenant(u32),
    #[error("from: this position is not in the shard's history, which has been rebuilt or replaced; start again with full copies")]
    Diverged,
    #[error("outliveMs: the shard's time is already {clock_ms}, and expired records may have been removed; send a later time")]
    OutliveTimePassed { clock_ms: u64 },
    #[error("this member's history lags behind its records; retry, preferably on another member")]
    HistoryBehind,
    /// The deadline has passed or the client has disconnected.
    #[error("the copy did not finish in time; retry, preferably on another member")]
    Interrupted,
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<KeyHistoryError> for CopyError {
    fn from(error: KeyHistoryError) -> Self {
        match error {
            KeyHistoryError::Diverged => CopyError::Diverged,
            KeyHistoryError::Behind => CopyError::HistoryBehind,
        }
    }
}

impl From<CopyError> for Failure {
    fn from(error: CopyError) -> Self {
        let detail = error.to_string();
        match error {
            CopyError::UnknownTenant(_) => Failure::new(Code::RouteNotFound, detail).pointer("/tenant"),
            CopyError::Diverged => Failure::new(Code::Conflict, detail).pointer(FROM_POINTER),
            CopyError::OutliveTimePassed { .. } => Failure::new(Code::Conflict, detail).pointer("/outliveMs"),
            CopyError::HistoryBehind => Failure::new(Code::Overloaded, detail),
            CopyError::Interrupted => Failure::new(Code::DeadlineExceeded, detail),
            CopyError::Store(error) => Failure::from(&error),
        }
    }
}
