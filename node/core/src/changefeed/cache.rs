//! In-memory cache of recent changes. Subscribers that keep up read no files and share one copy of each value.
//!
//! Each tenant has its own queue, so a subscriber neither scans nor is woken by other tenants' changes. All queues share one byte limit,
//! and the oldest change of any tenant is evicted first. Each queue records the revision after which it is complete.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    filter::KeyFilter,
    footer::Position,
    page::{CacheRead, ChangePage, ReadLimits},
    timeline::Timeline,
    waiters::{Signal, Waiters},
};
use crate::{
    runtime::memory::Capacity,
    state::{Change, ChangeBatch, TenantId},
};

/// Lowest size limit when evicted changes cannot be read from files.
const MIN_BYTES_WITHOUT_FILES: u64 = 32 << 20;
/// Approximate memory overhead per change.
const OVERHEAD_BYTES: u64 = 160;
/// Maximum number of changes that one read scans while it holds the lock.
const MAX_SCANNED: usize = 4_096;
/// The longest value that is copied, which takes 0.1 ms.
const MAX_COPY_BYTES: usize = 1 << 20;

/// Whether lagging subscribers can fall back to segment files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HasFiles {
    Yes,
    No,
}

struct TenantQueue {
    changes: VecDeque<Change>,
    /// The queue holds all of the tenant's changes after this revision.
    complete_after: u64,
    subscribers: usize,
    waiters: Waiters,
}

pub(super) struct ChangeCache {
    queues: HashMap<TenantId, TenantQueue>,
    /// The tenant of each cached change, oldest first.
    order: VecDeque<TenantId>,
    bytes: u64,
    /// The revision of the last evicted change. A tenant without a queue has no changes after it.
    complete_after: u64,
    end: u64,
    closed: bool,
    /// The latest batch is kept even if it exceeds this limit, so that subscribers that keep up can read it.
    max_bytes: Capacity,
    timeline: Timeline,
    /// The revision of each tenant's last evicted change. Unlike a queue, it remains while the tenant is idle.
    evicted: HashMap<TenantId, u64>,
}

fn cost(change: &Change) -> u64 {
    change.bytes() + OVERHEAD_BYTES
}

/// Copies a value, because a slice would keep its whole log entry in memory, rejected commands included. A value of several MiB makes up
/// most of its entry and is not copied.
fn detach(value: Bytes) -> Bytes {
    if value.len() <= MAX_COPY_BYTES {
        Bytes::copy_from_slice(&value)
    } else {
        value
    }
}

impl ChangeCache {
    pub(super) fn new(start: Position, has_files: HasFiles) -> Self {
        let revision = start.revision;
        ChangeCache {
            timeline: Timeline::new(start),
            evicted: HashMap::new(),
            queues: HashMap::new(),
            order: VecDeque::new(),
            bytes: 0,
            complete_after: revision,
            end: revision,
            closed: false,
            max_bytes: if has_files == HasFiles::Yes {
                Capacity::Budgeted(|budget| budget.feed_cache)
            } else {
                Capacity::Budgeted(|budget| budget.feed_cache.max(MIN_BYTES_WITHOUT_FILES))
            },
        }
    }

    #[cfg(test)]
    pub(super) fn set_max_bytes(&mut self, max_bytes: u64) {
        self.max_bytes = Capacity::Fixed(max_bytes);
    }

    fn queue(&mut self, tenant: TenantId) -> &mut TenantQueue {
        let complete_after = self.complete_after;
        self.queues.entry(tenant).or_insert_with(|| TenantQueue {
            changes: VecDeque::new(),
            complete_after,
            subscribers: 0,
            waiters: Waiters::default(),
        })
    }

    /// Adds a batch. Returns the signals to wake, which the caller does after it has released the lock.
    #[must_use]
    pub(super) fn add(&mut self, batch: ChangeBatch) -> Vec<Arc<Signal>> {
        self.end = batch.after;
        self.timeline.record(&batch);
        let batch_len = batch.changes.len();
        self.order.extend(batch.changes.iter().map(|change| change.tenant));
        let mut fired = Vec::new();
        let mut changes = batch.changes.into_iter().peekable();
        while let Some(tenant) = changes.peek().map(|change| change.tenant) {
            let queue = self.queue(tenant);
            let mut bytes = 0;
            while let Some(mut change) = changes.next_if(|change| change.tenant == tenant) {
                change.value = change.value.map(detach);
                bytes += cost(&change);
                queue.waiters.fire(&change, &mut fired);
                queue.changes.push_back(change);
            }
            self.bytes += bytes;
        }
        self.evict(batch_len);
        fired
    }

    /// Evicts the oldest changes until the cache is within its limit or only `keep` remain. Looks up a tenant once per run of its changes.
    fn evict(&mut self, keep: usize) {
        let max_bytes = self.max_bytes.get();
        let is_over = |bytes: u64, order: &VecDeque<TenantId>| bytes > max_bytes && order.len() > keep;
        while is_over(self.bytes, &self.order)
            && let Some(tenant) = self.order.pop_front()
        {
            let Some(queue) = self.queues.get_mut(&tenant) else { continue };
            while let Some(change) = queue.changes.pop_front() {
                self.bytes -= cost(&change);
                queue.complete_after = change.revision;
                self.complete_after = change.revision;
                if !is_over(self.bytes, &self.order) || self.order.front() != Some(&tenant) {
                    break;
                }
                self.order.pop_front();
            }
            self.evicted.insert(tenant, queue.complete_after);
            if queue.changes.is_empty() {
                self.remove_if_unused(tenant);
            }
        }
    }

    /// Drops all changes of a deleted tenant.
    pub(super) fn remove_tenant(&mut self, tenant: TenantId) {
        self.evicted.remove(&tenant);
        if let Some(queue) = self.queues.get_mut(&tenant) {
            self.bytes -= queue.changes.drain(..).map(|change| cost(&change)).sum::<u64>();
            self.order.retain(|other| *other != tenant);
        }
        self.remove_if_unused(tenant);
    }

    fn remove_if_unused(&mut self, tenant: TenantId) {
        if self
            .queues
            .get(&tenant)
            .is_some_and(|queue| queue.changes.is_empty() && queue.subscribers == 0)
        {
            self.queues.remove(&tenant);
        }
    }

    /// Empties the cache and restarts it at `start`.
    pub(super) fn reset(&mut self, start: Position) {
        // Before the end moves, so that no subscriber skips the unknown changes.
        self.wake_all();

        let revision = start.revision;
        self.timeline = Timeline::new(start);
        self.evicted.clear();
        self.order.clear();
        self.bytes = 0;
        self.complete_after = revision;
        self.end = revision;
        self.queues.retain(|_, queue| queue.subscribers > 0);
        for queue in self.queues.values_mut() {
            queue.changes.clear();
            queue.complete_after = revision;
        }
    }

    /// Ends all current and future subscriptions.
    pub(super) fn close(&mut self) {
        self.closed = true;
        self.wake_all();
    }

    pub(super) fn wake(&mut self, tenant: TenantId) {
        if let Some(queue) = self.queues.get_mut(&tenant) {
            queue.waiters.wake_all(self.end);
        }
    }

    fn wake_all(&mut self) {
        for queue in self.queues.values_mut() {
            queue.waiters.wake_all(self.end);
        }
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Returns the revision after which all of a tenant's changes are cached.
    pub(super) fn complete_after(&self, tenant: TenantId) -> u64 {
        self.queues.get(&tenant).map_or(self.complete_after, |queue| queue.complete_after)
    }

    /// Whether all of a tenant's changes after `revision` are cached, also if only other tenants' changes have been evicted.
    pub(super) fn covers(&self, tenant: TenantId, revision: u64) -> bool {
        self.timeline.start() <= revision && self.evicted.get(&tenant).is_none_or(|evicted| *evicted <= revision)
    }

    /// Whether the change with this revision, if there is one, is cached.
    pub(super) fn includes(&self, revision: u64) -> bool {
        self.complete_after < revision
    }

    /// Whether a revision up to that of `position` is known to be later than its time.
    pub(super) fn contradicts(&self, position: Position) -> bool {
        let is_later = |queue: &TenantQueue| {
            let next = queue.changes.partition_point(|change| change.revision <= position.revision);
            queue
                .changes
                .range(..next)
                .next_back()
                .is_some_and(|change| change.time_ms > position.time_ms)
        };
        self.timeline.contradicts(position) || self.queues.values().any(is_later)
    }

    /// Whether a revision after that of `view` is known to be earlier than its time.
    pub(super) fn overtakes(&self, view: Position) -> bool {
        let mut next_changes = self
            .queues
            .keys()
            .filter_map(|tenant| self.changes_after(*tenant, view.revision).next());
        self.timeline.overtakes(view) || next_changes.any(|change| change.time_ms < view.time_ms)
    }

    /// Returns the revision of the last cached change before `time_ms`, or 0.
    pub(super) fn revision_before(&self, time_ms: u64) -> u64 {
        let last = self.queues.values().filter_map(|queue| {
            let next = queue.changes.partition_point(|change| change.time_ms < time_ms);
            queue.changes.range(..next).next_back()
        });
        last.map(|change| change.revision).max().unwrap_or(0)
    }

    /// Iterates over a tenant's cached changes after a revision.
    pub(super) fn changes_after(&self, tenant: TenantId, revision: u64) -> impl Iterator<Item = &Change> {
        self.queues.get(&tenant).into_iter().flat_map(move |queue| {
            let first = queue.changes.partition_point(|change| change.revision <= revision);
            queue.changes.range(first..)
        })
    }

    pub(super) fn subscribe(&mut self, tenant: TenantId) {
        self.queue(tenant).subscribers += 1;
    }

    /// Returns the signal of the next change that a subscriber's filter selects.
    pub(super) fn signal(&mut self, tenant: TenantId, filter: &KeyFilter) -> Arc<Signal> {
        self.queue(tenant).waiters.add(filter)
    }

    /// Removes a subscriber that has dropped its signal.
    pub(super) fn unsubscribe(&mut self, tenant: TenantId, filter: &KeyFilter) {
        if let Some(queue) = self.queues.get_mut(&tenant) {
            queue.subscribers = queue.subscribers.saturating_sub(1);
            queue.waiters.remove_if_unused(filter);
        }
        self.remove_if_unused(tenant);
    }

    /// Returns the number of subscribers across all tenants.
    pub(super) fn subscribers(&self) -> u64 {
        self.queues.values().map(|queue| queue.subscribers as u64).sum()
    }

    pub(super) fn subscribers_of(&self, tenant: TenantId) -> usize {
        self.queues.get(&tenant).map_or(0, |queue| queue.subscribers)
    }

    /// Reads a tenant's changes after a revision that `filter` selects.
    pub(super) fn read(&self, tenant: TenantId, filter: &KeyFilter, after: u64, limits: ReadLimits) -> CacheRead {
        if self.closed {
            return CacheRead::Closed;
        }
        if after < self.complete_after(tenant) {
            return CacheRead::Behind;
        }
        let mut page = ChangePage::after(after);
        let Some(queue) = self.queues.get(&tenant) else {
            page.through = after.max(self.end);
            page.is_last = true;
            return CacheRead::Page(page);
        };
        let first = queue.changes.partition_point(|change| change.revision <= after);
        for (scanned, change) in queue.changes.range(first..).enumerate() {
            if scanned >= MAX_SCANNED || !page.fits(limits, change.bytes()) {
                return CacheRead::Page(page);
            }
            if filter.selects(change) {
                page.push(change.clone());
            } else {
                page.through = change.revision;
            }
        }
        page.through = after.max(self.end);
        page.is_last = true;
        CacheRead::Page(page)
    }
}
