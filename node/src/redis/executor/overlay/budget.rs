//! The time, the memory and the changed pages of one round. The overlay shares it with its paged collections.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use kvfleet_api::Code;
use kvfleet_node_core::{
    limits::{
        fair_share::{Share, SharePool},
        scheduler,
    },
    protocol::problem::Failure,
};
use kvfleet_node_state::{resources::memory::MemoryBudget, state::TenantId};
use kvfleet_sync::locked::Locked;

use crate::redis::outcome::{out_of_memory, over_limit};

/// A round takes a share of memory only beyond this size, and in steps of it.
const UNTRACKED_BYTES: u64 = 128 << 10;
/// A round may always have this much memory for its values, pages, arguments and replies.
const MIN_LIMIT_BYTES: u64 = 48 << 20;
/// Each key and each page that a round reads postpones its deadline. A loop that only repeats itself gains nothing.
const TIME_PER_ROW: Duration = Duration::from_millis(1);
const MAX_TIMED_ROWS: u64 = 55_000;

/// Limit on the rows, commands and elements that a task may visit.
const MAX_TASK_STEPS: usize = 2_048;

/// The place where commands run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// The async task itself, which saves two thread switches. It reads only cached rows, and has a small budget. After any failure, the
    /// commands run again on a thread.
    Task,
    Thread,
}

/// Only the round's thread uses it.
pub(crate) struct Budget {
    pub(crate) place: Place,
    steps: AtomicUsize,
    deadline: Instant,
    read_rows: AtomicU64,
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
    pub(super) fn new(deadline: Instant, place: Place, tenant: TenantId, pool: Arc<SharePool>) -> Self {
        Budget {
            place,
            steps: AtomicUsize::new(0),
            deadline,
            read_rows: AtomicU64::new(0),
            tenant,
            pool,
            memory: Locked::default(),
            bytes: AtomicU64::new(0),
            page_bytes: AtomicU64::new(0),
            changed_pages: AtomicUsize::new(0),
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.deadline + TIME_PER_ROW * self.read_rows.load(Relaxed).min(MAX_TIMED_ROWS) as u32
    }

    /// Like [`Budget::spend`], before a row is read.
    pub(super) fn count_read(&self) -> Result<(), Failure> {
        self.read_rows.fetch_add(1, Relaxed);
        self.spend(1)
    }

    /// The size at which a round ends. A page counts with about its stored size, which is a quarter of its memory.
    pub(crate) fn work_bytes(&self) -> u64 {
        self.bytes() - self.page_bytes.load(Relaxed) / 4 * 3
    }

    pub(super) fn bytes(&self) -> u64 {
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
        if total > self.bytes().max(1).next_multiple_of(UNTRACKED_BYTES) {
            if self.place == Place::Task {
                return Err(out_of_memory());
            }
            let limit = (MemoryBudget::current().redis_rounds() / 4 * 3).max(MIN_LIMIT_BYTES);
            if total > limit {
                let remedy = "give the members more memory (spec.resources of the KvCluster, or --memory-limit)";
                return Err(over_limit(limit, "bytes of values and replies in memory", remedy));
            }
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

    /// Takes back a charge for memory that was freed.
    pub(super) fn refund(&self, bytes: u64) {
        self.bytes.fetch_sub(bytes, Relaxed);
    }

    pub(super) fn charge_pages(&self, bytes: u64) -> Result<(), Failure> {
        self.charge(bytes)?;
        self.page_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    pub(super) fn count_page(&self) {
        self.changed_pages.fetch_add(1, Relaxed);
    }

    /// Precedes work of this many steps. Lets other tenants run, and fails after the deadline.
    pub(crate) fn spend(&self, steps: usize) -> Result<(), Failure> {
        if self.place == Place::Task {
            let total = self.steps.load(Relaxed).saturating_add(steps);
            self.steps.store(total, Relaxed);
            return if total > MAX_TASK_STEPS { Err(out_of_memory()) } else { Ok(()) };
        }
        scheduler::checkpoint();
        if Instant::now() >= self.deadline() {
            let detail = "the command did not finish within the request timeout, and changed nothing; split it, or use SCAN";
            return Err(Failure::new(Code::DeadlineExceeded, detail));
        }
        Ok(())
    }
}
