//! Operator fencing: once a member has seen an operator's epoch, it rejects writes from earlier operators (docs/internals/adr/0032).
//!
//! The operator sends `KV-Epoch` with every request, including reads. A write below the highest epoch seen gets 409, and every response
//! reports that epoch. A request without the header passes: it comes from a person, or from an older operator after a rollback. The check
//! does not involve the group, so it also works on a blank or quarantined member and without a quorum.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use axum::{
    body::{Body, Bytes},
    extract::{FromRequest, Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use kvfleet_api::{Code, admin::EPOCH_HEADER};
use kvfleet_identity::{Identity, Role};
use tokio::sync::Mutex;

use super::failure;
use crate::{
    data_dir::{load_epoch, save_epoch},
    protocol::problem::Failure,
};

/// Maximum wait for the epoch to reach the disk. A full or slow disk must not lock the operator out of a member that needs repair.
const PERSIST_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct EpochFence {
    highest: AtomicU64,
    /// The epoch on disk. Locked while the file is written.
    stored: Arc<Mutex<u64>>,
    directory: Arc<PathBuf>,
}

impl EpochFence {
    pub(super) fn open(directory: &Arc<PathBuf>) -> Arc<Self> {
        let epoch = load_epoch(directory);
        Arc::new(EpochFence {
            highest: AtomicU64::new(epoch),
            stored: Arc::new(Mutex::new(epoch)),
            directory: Arc::clone(directory),
        })
    }

    /// Raises the highest epoch and persists it. If that fails, a later request tries again.
    async fn raise(&self, epoch: u64) {
        let highest = self.highest.fetch_max(epoch, Ordering::Relaxed).max(epoch);
        let Some(mut stored) = Arc::clone(&self.stored).try_lock_owned().ok().filter(|stored| **stored < highest) else {
            return;
        };
        let directory = Arc::clone(&self.directory);
        let persist = tokio::task::spawn_blocking(move || match save_epoch(&directory, highest) {
            Ok(()) => *stored = highest,
            Err(error) => tracing::debug!(%error, "the operator's epoch is kept in memory only"),
        });
        let _ = tokio::time::timeout(PERSIST_TIMEOUT, persist).await;
    }

    fn admit(&self, epoch: u64) -> Result<(), Failure> {
        let highest = self.highest.load(Ordering::Relaxed);
        if epoch >= highest {
            return Ok(());
        }
        tracing::warn!(epoch, highest, "rejected a write with a stale operator epoch");
        let detail = format!("the epoch {epoch} is below {highest}: another operator has taken over; write only while holding the lease");
        Err(failure::conflict(detail).pointer(EPOCH_HEADER))
    }
}

pub(super) async fn check(State(state): State<Arc<EpochFence>>, request: Request, next: Next) -> Response {
    let caller = request.extensions().get::<Identity>();
    let is_operator = caller.is_some_and(|caller| caller.role == Role::Operator);
    if !is_operator {
        return next.run(request).await;
    }
    let Some(header) = request.headers().get(EPOCH_HEADER) else {
        return next.run(request).await;
    };
    let Some(epoch) = header.to_str().ok().and_then(|text| text.parse().ok()) else {
        let failure = Failure::new(Code::InvalidParameter, "KV-Epoch is not a number: send a decimal number below 2^64");
        return failure.pointer(EPOCH_HEADER).into_response();
    };
    state.raise(epoch).await;
    let mut response = if request.method().is_safe() {
        next.run(request).await
    } else {
        guard_write(&state, epoch, request, next).await
    };
    response
        .headers_mut()
        .insert(EPOCH_HEADER, state.highest.load(Ordering::Relaxed).into());
    response
}

/// Reads the whole body before checking the epoch, because the sender may have been paused between head and body.
async fn guard_write(state: &EpochFence, epoch: u64, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let body = match Bytes::from_request(Request::from_parts(head.clone(), body), &()).await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    if let Err(failure) = state.admit(epoch) {
        return failure.into_response();
    }
    next.run(Request::from_parts(head, Body::from(body))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_fence() -> (tempfile::TempDir, Arc<EpochFence>) {
        let directory = tempfile::tempdir().unwrap();
        let epoch = EpochFence::open(&Arc::new(directory.path().to_owned()));
        (directory, epoch)
    }

    #[tokio::test]
    async fn stale_epoch_is_rejected_even_if_persisting_fails() {
        let (directory, epoch) = open_fence();
        drop(directory);
        epoch.raise(7).await;
        epoch.raise(6).await;
        assert!(epoch.admit(6).is_err() && epoch.admit(7).is_ok());
    }

    #[tokio::test]
    async fn epoch_survives_restart() {
        let (_directory, epoch) = open_fence();
        epoch.raise(7).await;
        drop(epoch.stored.lock().await);
        assert_eq!(EpochFence::open(&epoch.directory).highest.load(Ordering::Relaxed), 7);
    }
}
