//! Looks at rows, off the async threads. In: what to look at, for which tenant, until when. Out: what was found. Absent: what rows mean.
//!
//! tokio has 512 threads for blocking work, and a queue without an end before them that knows no tenants. So only a few looks are let in at
//! a time, each tenant has its share of those places ([`SharePool`]), and the others wait here, until their deadlines. A look that no request waits
//! for any more, because its client has gone or its deadline has passed, ends at the next row; it keeps its place until then.

use std::{
    sync::{Arc, Weak},
    thread::available_parallelism,
};

use kvfleet_api::Code;
use tokio::time::Instant;

use super::failure;
use crate::{
    limits::fair_share::{Share, SharePool},
    protocol::problem::Failure,
    state::TenantId,
    storage::StoreError,
};

/// Looks at many rows that run at a time, for each processor: they keep it busy, and one may wait for the disk meanwhile.
const SCANS_PER_CPU: u64 = 2;

/// Looks at one row that run at a time: they mostly wait for the disk, which is fast only when it is asked for many things at once. Each may
/// hold a value of 8 MiB for a moment: 128 MiB beside what `memory` gives out.
const MAX_POINT_READS: u64 = 16;

/// Questions to other members that run at a time, for changes that this one no longer has. Each may bring 8 MiB.
const MAX_REMOTE_READS: u64 = 8;

/// How many looks run at a time.
pub(super) struct ReadPools {
    /// At one row.
    pub(super) points: Arc<SharePool>,
    /// At many.
    pub(super) scans: Arc<SharePool>,
    /// At what other members have.
    pub(super) remote: Arc<SharePool>,
}

impl ReadPools {
    pub(super) fn new() -> Self {
        let cpus = available_parallelism().map_or(1, |cpus| cpus.get() as u64);
        ReadPools {
            points: SharePool::new(MAX_POINT_READS),
            // One tenant alone has half of them, and at least one.
            scans: SharePool::new((SCANS_PER_CPU * cpus).max(2)),
            remote: SharePool::new(MAX_REMOTE_READS),
        }
    }
}

/// Whether anyone waits for what a thread reads.
pub(super) struct Waiter {
    /// Goes with the future that waits.
    alive: Weak<()>,
    deadline: std::time::Instant,
}

impl Waiter {
    pub(super) fn is_waiting(&self) -> bool {
        self.alive.strong_count() > 0 && std::time::Instant::now() < self.deadline
    }
}

/// Looks at few rows, in a place of this lane.
///
/// # Errors
/// Those of the store; `deadline-exceeded`.
pub(super) async fn blocking<T: Send + 'static>(
    pool: &Arc<SharePool>,
    tenant: TenantId,
    deadline: Instant,
    read: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Failure> {
    let slot = acquire_slot(pool, tenant, deadline).await?;
    read_in_slot(slot, deadline, move |_| read().map(Some)).await
}

/// A place to look from.
///
/// # Errors
/// `deadline-exceeded` when there is none in time.
pub(super) async fn acquire_slot(pool: &Arc<SharePool>, tenant: TenantId, deadline: Instant) -> Result<Share, Failure> {
    let slot = pool.acquire(tenant, 1, deadline).await;
    slot.map_err(|_| {
        deadline_exceeded("other reads kept the disk busy until the deadline; make fewer at a time, or wait longer (KV-Timeout)")
    })
}

/// Looks at rows, and no longer than its request waits: the look gives nothing when it finds that it is not wanted.
///
/// # Errors
/// Those of the store; `deadline-exceeded`.
pub(super) async fn read_in_slot<T: Send + 'static>(
    slot: Share,
    deadline: Instant,
    read: impl FnOnce(&Waiter) -> Result<Option<T>, StoreError> + Send + 'static,
) -> Result<T, Failure> {
    let alive = Arc::new(());
    let waiter = Waiter {
        alive: Arc::downgrade(&alive),
        deadline: deadline.into_std(),
    };
    let task = tokio::task::spawn_blocking(move || {
        let _slot = slot;
        if waiter.is_waiting() { read(&waiter) } else { Ok(None) }
    });
    match tokio::time::timeout_at(deadline, task).await {
        Ok(Ok(Ok(Some(value)))) => Ok(value),
        Ok(Ok(Err(error))) => Err(failure::store_error(&error)),
        Ok(Err(_)) => Err(Failure::new(
            Code::Internal,
            "the member failed while it read its store; please report this",
        )),
        Ok(Ok(Ok(None))) | Err(_) => Err(deadline_exceeded("the store did not answer before the deadline")),
    }
}

fn deadline_exceeded(detail: &str) -> Failure {
    Failure::new(Code::DeadlineExceeded, detail)
}
