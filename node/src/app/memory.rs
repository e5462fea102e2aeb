//! The member's memory for what is large: bodies from their arrival to the answer, answers until they are with the socket. In: a tenant and
//! a number of bytes. Out: a share of the memory, or a refusal that says what to do. Absent: who may have how much (`shares`).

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

/// All of it. A constant: it bounds what the data port adds to a member of any size. A body stands in memory up to four more times on its
/// way (the proposal, the log's group, a frame for each follower), which the log and the links bound by themselves.
const POOL_BYTES: u64 = 128 << 20;

/// What is not larger takes no part, and costs no lock: it is bounded by the number of connections.
pub const UNTRACKED_BYTES: u64 = 16 << 10;

/// How long a request waits for others of its tenant to be done.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// The memory of one member.
pub(super) fn memory_pool() -> Arc<SharePool> {
    SharePool::new(POOL_BYTES)
}

/// Requests that may wait for their clients, or for a revision, at a time: as many as the data port has connections. A request under way
/// is never cut off, so a tenant that could let all of them wait would close the port.
pub(super) fn wait_pool() -> Arc<SharePool> {
    SharePool::new(Descriptors::current().data as u64)
}

/// A place for a request that waits.
///
/// # Errors
/// `overloaded` at once when the tenant has its share of them: a request that waited for a place would itself hold a connection.
pub(super) fn try_wait_slot(waiting: &Arc<SharePool>, tenant: TenantId) -> Result<Share, Failure> {
    waiting.try_acquire(tenant, 1).ok_or_else(|| {
        Failure::new(
            Code::Overloaded,
            "too many requests of the tenant wait at this member, for their bodies or for a revision (min_revision): make fewer at a time, send \
             bodies without delay; then try again",
        )
    })
}

/// The memory, as one tenant sees it.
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

    /// A place to wait for the rest of a body. What has come with the head needs none, and costs no lock.
    ///
    /// # Errors
    /// `overloaded`
    pub fn wait_slot(self) -> Result<Share, Failure> {
        try_wait_slot(self.waiting, self.tenant).map_err(failure::not_applied)
    }

    /// Has a body's share cover this many bytes.
    ///
    /// # Errors
    /// `overloaded` when that is not so within a moment.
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

    /// A share for an answer.
    ///
    /// # Errors
    /// `overloaded` when there is none within a moment, or before the deadline.
    pub(super) async fn acquire(self, bytes: u64, deadline: Instant) -> Result<Share, Failure> {
        let until = deadline.min(Instant::now() + ACQUIRE_TIMEOUT);
        self.memory
            .acquire(self.tenant, bytes, until)
            .await
            .map_err(|ShareTimeout| memory_exhausted())
    }

    /// The same where the request holds memory for its body, which is to cover the answer too: it goes before those that hold nothing, so
    /// requests that are half done do not wait for each other.
    ///
    /// # Errors
    /// As [`TenantMemory::acquire`].
    pub(super) async fn acquire_or_grow(self, held: Option<Share>, bytes: u64, deadline: Instant) -> Result<Share, Failure> {
        let Some(mut share) = held else {
            return self.acquire(bytes, deadline).await;
        };
        let until = deadline.min(Instant::now() + ACQUIRE_TIMEOUT);
        share.grow(bytes, until).await.map_err(|ShareTimeout| memory_exhausted())?;
        Ok(share)
    }

    /// A share for an answer, if there is one now.
    pub fn try_acquire(self, bytes: u64) -> Option<Share> {
        self.memory.try_acquire(self.tenant, bytes)
    }
}

pub(super) fn memory_exhausted() -> Failure {
    Failure::new(
        Code::Overloaded,
        "the tenant's share of the member's memory for large bodies and answers is used up: send fewer large requests at a time, ask for smaller \
         pages (max_bytes), read answers without delay; then try again",
    )
}
