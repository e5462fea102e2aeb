//! Runs blocking store reads off the async threads, with per-tenant concurrency limits.
//!
//! Tokio's blocking pool has 512 threads and an unbounded queue that knows nothing about tenants. So only a few reads run at a time, each
//! tenant gets a fair share of those slots ([`SharePool`]), and the rest wait here until their deadlines. A read whose client has
//! disconnected or whose deadline has passed stops at the next row, and holds its slot until then.

use std::sync::{Arc, Weak};

use kvfleet_api::Code;
use tokio::time::Instant;

use crate::{
    limits::{
        fair_share::{Share, SharePool},
        scheduler,
    },
    protocol::problem::Failure,
    runtime::threads,
    state::TenantId,
    storage::StoreError,
};

/// Concurrent scans per CPU: one keeps it busy while the other waits for the disk.
const SCANS_PER_CPU: u64 = 2;

/// Maximum concurrent single-row reads. They mostly wait for the disk, which needs a deep queue to be fast. Each may briefly hold a value
/// of 8 MiB, so they can use 128 MiB in addition to the pool in `memory`.
const MAX_POINT_READS: u64 = 16;

/// Maximum concurrent requests to other members for changes that this one lacks. Each may return 8 MiB.
const MAX_REMOTE_READS: u64 = 8;

/// Concurrency limits for each kind of read.
pub(super) struct ReadPools {
    /// Reads of one row.
    pub(super) points: Arc<SharePool>,
    /// Reads of many rows.
    pub(super) scans: Arc<SharePool>,
    /// History reads from other members.
    pub(super) remote: Arc<SharePool>,
}

impl ReadPools {
    pub(super) fn new() -> Self {
        let cpus = threads::count() as u64;
        ReadPools {
            points: SharePool::new(MAX_POINT_READS),
            // A single tenant gets half of the slots, and needs at least one.
            scans: SharePool::new((SCANS_PER_CPU * cpus).max(2)),
            remote: SharePool::new(MAX_REMOTE_READS),
        }
    }
}

/// Lets a blocking read check whether its request is still waiting for the result.
pub(super) struct Waiter {
    /// The strong reference is dropped with the waiting future.
    alive: Weak<()>,
    deadline: std::time::Instant,
}

impl Waiter {
    /// Call this before each row. It also ends the read's time slice, and may then block.
    pub(super) fn is_waiting(&self) -> bool {
        scheduler::checkpoint();
        self.alive.strong_count() > 0 && std::time::Instant::now() < self.deadline
    }
}

/// Runs a short read in a slot of `pool`. Fails with a store error or `deadline-exceeded`.
pub(super) async fn blocking<T: Send + 'static>(
    pool: &Arc<SharePool>,
    tenant: TenantId,
    deadline: Instant,
    read: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Failure> {
    let slot = acquire_slot(pool, tenant, deadline).await?;
    read_in_slot(slot, deadline, move |_| read().map(Some)).await
}

/// Waits for a slot in `pool`. Fails with `deadline-exceeded` if none is free in time.
pub(super) async fn acquire_slot(pool: &Arc<SharePool>, tenant: TenantId, deadline: Instant) -> Result<Share, Failure> {
    let slot = pool.acquire(tenant, 1, deadline).await;
    slot.map_err(|_| {
        deadline_exceeded("other reads kept the disk busy until the deadline; make fewer at a time, or wait longer (KV-Timeout)")
    })
}

/// Runs a cancellable read on a blocking thread. `read` returns `None` if it stopped because the request is no longer waiting. Fails with a
/// store error or `deadline-exceeded`.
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
    let task = tokio::task::spawn_blocking(scheduler::charged(move || {
        let _slot = slot;
        if waiter.is_waiting() { read(&waiter) } else { Ok(None) }
    }));
    match tokio::time::timeout_at(deadline, task).await {
        Ok(Ok(Ok(Some(value)))) => Ok(value),
        Ok(Ok(Err(error))) => Err(Failure::from(&error)),
        Ok(Err(_)) => Err(Failure::new(
            Code::Internal,
            "the member failed while it read its store; please report this",
        )),
        Ok(Ok(Ok(None))) | Err(_) => Err(deadline_exceeded("the store did not respond before the deadline")),
    }
}

fn deadline_exceeded(detail: &str) -> Failure {
    Failure::new(Code::DeadlineExceeded, detail)
}
