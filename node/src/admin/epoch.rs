//! Fencing: once an operator has called, no operator before it writes here (docs/adr/0032).
//!
//! In: the header `KV-Epoch` of the operator's calls, reads too. Out: 409 for a write below the highest one seen, which every answer
//! names. A call without the header passes: it is a person's, or an older operator's after a rollback. Absent: the group: a blank or
//! quarantined member, and one without a quorum, is fenced like any other.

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

/// How long a call waits for the disk. A full or slow disk must not keep the operator from the member that it has to repair.
const PERSIST_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct EpochFence {
    highest: AtomicU64,
    /// What is on disk. Locked while the file is written.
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

    /// What cannot be stored now is stored at a later call.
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
        tracing::warn!(epoch, highest, "a write of an earlier operator was refused");
        let detail = format!("the epoch {epoch} is below {highest}: another operator has taken over; write only while holding the lease");
        Err(failure::conflict(detail).pointer(EPOCH_HEADER))
    }
}

pub(super) async fn check(State(state): State<Arc<EpochFence>>, request: Request, next: Next) -> Response {
    let caller = request.extensions().get::<Identity>();
    let is_operator = caller.is_some_and(|caller| caller.role == Role::Operator);
    let Some(header) = request.headers().get(EPOCH_HEADER).filter(|_| is_operator) else {
        return next.run(request).await;
    };
    let Some(epoch) = header.to_str().ok().and_then(|text| text.parse().ok()) else {
        let failure = Failure::new(Code::InvalidParameter, "KV-Epoch is no number: send a decimal number below 2^64");
        return failure.pointer(EPOCH_HEADER).into_response();
    };
    state.raise(epoch).await;
    let mut response = match request.method().is_safe() {
        true => next.run(request).await,
        false => guard_write(&state, epoch, request, next).await,
    };
    response
        .headers_mut()
        .insert(EPOCH_HEADER, state.highest.load(Ordering::Relaxed).into());
    response
}

/// The body is read first: its sender may have been frozen between head and body.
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
