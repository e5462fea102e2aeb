//! Memory accounting for large request bodies and responses, and the limit on waiting requests.
//!
//! A body counts from its arrival until the response, and a response until it is written to the socket. `fair_share` divides the memory
//! among tenants.

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::time::Instant;

use super::failure;
use crate::{
    limits::fair_share::{Share, SharePool, ShareTimeout},
    protocol::problem::Failure,
    runtime::descriptors::FdBudget as Descriptors,
    state::TenantId,
};

/// Bodies and responses up to this size are not tracked and take no lock. The connection limit bounds their total.
pub const UNTRACKED_BYTES: u64 = 16 << 10;

/// Maximum time that a request waits for memory.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates the pool for bodies and responses. A body is copied up to four more times (the proposal, the log's group commit, a frame for
/// each follower), but the log and the peer links bound those copies themselves.
pub(super) fn memory_pool() -> Arc<SharePool> {
    SharePool::budgeted(|budget| budget.requests)
}

/// Creates the pool of slots for requests that wait for their client or for a revision, with one slot per connection of the data port. A
/// request in progress is never shed, so a tenant that could make all connections wait would block the port.
pub(super) fn wait_pool() -> Arc<SharePool> {
    SharePool::new(Descriptors::current().data as u64)
}

/// Takes a slot for a waiting request. Fails immediately with `overloaded` if the tenant has used its share, because waiting for a slot
/// would itself hold a connection.
pub(super) fn try_wait_slot(waiting: &Arc<SharePool>, tenant: TenantId) -> Result<Share, Failure> {
    waiting.try_acquire(tenant, 1).ok_or_else(|| {
        Failure::new(
            Code::Overloaded,
            "too many of the tenant's requests are waiting on this member for their bodies or for a revision (min_revision): make fewer \
             at a time and send bodies without delay, then try again",
        )
    })
}

/// One tenant's handle to the member's memory and wait slots.
#[derive(Clone, Copy)]
pub struct TenantMemory<'a> {
    memory: &'a Arc<SharePool>,
    waiting: &'a Arc<SharePool>,
    tenant: TenantId,
}

impl<'a> TenantMemory<'a> {
    pub(crate) fn new(memory: &'a Arc<SharePool>, waiting: &'a Arc<SharePool>, tenant: TenantId) -> Self {
        TenantMemory { memory, waiting, tenant }
    }

    /// Takes a slot to wait for the rest of a body, or fails with `overloaded`. A body that arrived with the head needs no slot, and so no
    /// lock.
    pub fn wait_slot(self) -> Result<Share, Failure> {
        try_wait_slot(self.waiting, self.tenant).map_err(failure::not_applied)
    }

    /// Creates or grows a body's share to `bytes`. Fails with `overloaded` after `ACQUIRE_TIMEOUT`.
    pub async fn reserve(self, share: &mut Option<Share>, bytes: u64) -> Result<(), Failure> {
        let until = Instant::now() + ACQUIRE_TIMEOUT;
        let result = match share {
            Some(share) => share.grow(bytes, until).await,
            None => self
                .memory
                .acquire(self.tenant, bytes, until)
                .await
                .map(|acquired| *share = Some(acquired)),
        };
        result.map_err(|ShareTimeout| failure::not_applied(memory_exhausted()))
    }

    /// Acquires memory for a response. Fails with `overloaded` at the deadline or after `ACQUIRE_TIMEOUT`, whichever is first.
    pub(super) async fn acquire(self, bytes: u64, deadline: Instant) -> Result<Share, Failure> {
        let until = deadline.min(Instant::now() + ACQUIRE_TIMEOUT);
        self.memory
            .acquire(self.tenant, bytes, until)
            .await
            .map_err(|ShareTimeout| memory_exhausted())
    }

    /// Like [`TenantMemory::acquire`], but grows the share that the request holds for its body, if any. Growing takes priority over new
    /// acquisitions, so half-finished requests do not wait for each other.
    pub(super) async fn acquire_or_grow(self, held: Option<Share>, bytes: u64, deadline: Instant) -> Result<Share, Failure> {
        let Some(mut share) = held else {
            return self.acquire(bytes, deadline).await;
        };
        let until = deadline.min(Instant::now() + ACQUIRE_TIMEOUT);
        share.grow(bytes, until).await.map_err(|ShareTimeout| memory_exhausted())?;
        Ok(share)
    }

    /// Acquires memory for a response if it is available now.
    pub fn try_acquire(self, bytes: u64) -> Option<Share> {
        self.memory.try_acquire(self.tenant, bytes)
    }
}

pub(super) fn memory_exhausted() -> Failure {
    Failure::new(
        Code::Overloaded,
        "the tenant's share of the member's memory for large bodies and responses is used up: send fewer large requests at a time, \
         request smaller pages (max_bytes), read responses without delay; then try again",
    )
}
