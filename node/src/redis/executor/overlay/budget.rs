//! The time, the memory and the changed pages of one round. The overlay shares it with its paged collections.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};

use kvfleet_api::Code;
use kvfleet_node_core::{
    app,
    limits::{
        fair_share::{Share, SharePool},
        scheduler,
    },
    protocol::problem::Failure,
};
use kvfleet_node_state::state::{TenantId, Write};
use kvfleet_sync::locked::Locked;

use crate::redis::outcome::out_of_memory;

/// A round takes a share of memory only beyond this size, and in steps of it.
const UNTRACKED_BYTES: u64 = 128 << 10;
/// Limit on the memory of a round: its values, pages, arguments and replies.
const MAX_BYTES: u64 = 48 << 20;

/// Only the round's thread uses it.
pub(crate) struct Budget {
    pub(crate) deadline: Instant,
    /// The permanent id.
    tenant: TenantId,
    pool: Arc<SharePool>,
    memory: Locked<Option<Share>>,
    bytes: AtomicU64,
    /// The part of `bytes` that decoded pages take.
    page_bytes: AtomicU64,
    changed_pages: AtomicUsize,
}

impl Budget {
    pub(super) fn new(deadline: Instant, tenant: TenantId, pool: Arc<SharePool>) -> Self {
        Budget {
            deadline,
            tenant,
            pool,
            memory: Locked::default(),
            bytes: AtomicU64::new(0),
            page_bytes: AtomicU64::new(0),
            changed_pages: AtomicUsize::new(0),
        }
    }

    /// The size at which a round ends. A page counts with about its stored size, which is a quarter of its memory.
    pub(crate) fn work_bytes(&self) -> u64 {
        self.bytes() - self.page_bytes.load(Relaxed) / 4 * 3
    }

    fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    pub(super) fn changed_pages(&self) -> usize {
        self.changed_pages.load(Relaxed)
    }

    pub(crate) fn take_memory(&self) -> Option<Share> {
        self.memory.lock().take()
    }

    pub(super) fn charge(&self, bytes: u64) -> Result<(), Failure> {
        let total = self.bytes() + bytes;
        if total > MAX_BYTES {
            return Err(app::batch_too_large("bytes of values and replies in memory", MAX_BYTES));
        }
        if total > self.bytes().max(1).next_multiple_of(UNTRACKED_BYTES) {
            let mut memory = self.memory.lock();
            if memory.is_none() {
                *memory = self.pool.try_acquire(self.tenant, UNTRACKED_BYTES);
            }
            if !memory
                .as_mut()
                .is_some_and(|share| share.try_grow(total.next_multiple_of(UNTRACKED_BYTES)))
            {
                return Err(out_of_memory());
            }
        }
        self.bytes.store(total, Relaxed);
        Ok(())
    }

    pub(super) fn charge_pages(&self, bytes: u64) -> Result<(), Failure> {
        self.charge(bytes)?;
        self.page_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    pub(super) fn count_page(&self) -> Result<(), Failure> {
        check_pages(self.changed_pages.fetch_add(1, Relaxed) + 1)
    }

    pub(super) fn checkpoint(&self) -> Result<(), Failure> {
        scheduler::checkpoint();
        if Instant::now() >= self.deadline {
            let detail = "the command did not finish within the request timeout, and changed nothing; split it, or use SCAN";
            return Err(Failure::new(Code::DeadlineExceeded, detail));
        }
        Ok(())
    }
}

pub(super) fn check_pages(changed: usize) -> Result<(), Failure> {
    if changed > Write::MAX_PAGES {
        return Err(app::batch_too_large(
            "changed pages of collections (enough for 1,000 elements)",
            Write::MAX_PAGES as u64,
        ));
    }
    Ok(())
}
