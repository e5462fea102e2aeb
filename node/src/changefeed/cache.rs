//! The last changes, in memory, for all who keep up: no file is read for them, and no value copied for each. In: the changes of each batch that the
//! store has. Out: a tenant's changes after a revision, and word to its followers alone. Absent: older ones (`files`).
//!
//! Each tenant's changes stand in a line of their own, so that one follower never looks at what others write. Together they have a bound in
//! bytes, and the oldest goes first, of whichever tenant. Then its line remembers from where on it is whole.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use tokio::sync::watch;

use super::page::{CacheRead as Found, ChangePage, ReadLimits};
use crate::state::{Change, ChangeBatch, TenantId};

/// All changes together, bytes, beside those of the last batch: who keeps up has them.
const MAX_BYTES: u64 = 8 << 20;
/// The same where no file has what goes.
const MAX_BYTES_WITHOUT_FILES: u64 = 32 << 20;
/// What a change takes beside its own bytes, about.
const OVERHEAD_BYTES: u64 = 160;
/// Changes that one look passes: the lock is held meanwhile.
const MAX_SCANNED: usize = 4_096;
/// The longest value that is copied: 0.1 ms.
const MAX_COPY_BYTES: usize = 1 << 20;

/// Whether there are files for those who fall behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HasFiles {
    Yes,
    No,
}

struct TenantQueue {
    changes: VecDeque<Change>,
    /// All changes after this revision are here.
    complete_after: u64,
    subscribers: usize,
    notify: watch::Sender<()>,
}

pub(super) struct ChangeCache {
    queues: HashMap<TenantId, TenantQueue>,
    /// Whose change is the oldest, and so on.
    order: VecDeque<TenantId>,
    bytes: u64,
    /// The last revision of which a change has gone: a line that is not there is whole after it.
    complete_after: u64,
    end: u64,
    closed: bool,
    max_bytes: u64,
}

fn cost(change: &Change) -> u64 {
    change.bytes() + OVERHEAD_BYTES
}

/// The same bytes by themselves: as they come, they may keep a whole entry of the log in memory, with much that was refused. A value of some MiB is
/// most of its entry, and is not copied.
fn detach(value: Bytes) -> Bytes {
    if value.len() <= MAX_COPY_BYTES {
        Bytes::copy_from_slice(&value)
    } else {
        value
    }
}

impl ChangeCache {
    pub(super) fn new(revision: u64, has_files: HasFiles) -> Self {
        ChangeCache {
            queues: HashMap::new(),
            order: VecDeque::new(),
            bytes: 0,
            complete_after: revision,
            end: revision,
            closed: false,
            max_bytes: if has_files == HasFiles::Yes {
                MAX_BYTES
            } else {
                MAX_BYTES_WITHOUT_FILES
            },
        }
    }

    #[cfg(test)]
    pub(super) fn set_max_bytes(&mut self, max_bytes: u64) {
        self.max_bytes = max_bytes;
    }

    fn queue(&mut self, tenant: TenantId) -> &mut TenantQueue {
        let complete_after = self.complete_after;
        self.queues.entry(tenant).or_insert_with(|| TenantQueue {
            changes: VecDeque::new(),
            complete_after,
            subscribers: 0,
            notify: watch::Sender::new(()),
        })
    }

    pub(super) fn add(&mut self, changes: ChangeBatch) {
        self.end = changes.after;
        let batch_len = changes.changes.len();
        let mut woken: Vec<TenantId> = Vec::new();
        for mut change in changes.changes {
            let tenant = change.tenant;
            change.value = change.value.map(detach);
            self.bytes += cost(&change);
            self.order.push_back(tenant);
            let queue = self.queue(tenant);
            queue.changes.push_back(change);
            if queue.subscribers > 0 && woken.last() != Some(&tenant) {
                woken.push(tenant);
            }
        }
        while self.bytes > self.max_bytes
            && self.order.len() > batch_len
            && let Some(tenant) = self.order.pop_front()
        {
            self.evict_oldest(tenant);
        }
        for queue in woken.iter().filter_map(|tenant| self.queues.get(tenant)) {
            queue.notify.send_replace(());
        }
    }

    /// Lets the oldest change of a tenant go.
    fn evict_oldest(&mut self, tenant: TenantId) {
        let Some(queue) = self.queues.get_mut(&tenant) else { return };
        if let Some(change) = queue.changes.pop_front() {
            self.bytes -= cost(&change);
            queue.complete_after = change.revision;
            self.complete_after = change.revision;
        }
        self.remove_if_unused(tenant);
    }

    /// Nothing of a deleted tenant stays.
    pub(super) fn remove_tenant(&mut self, tenant: TenantId) {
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

    /// Nothing is known of what led to this revision.
    pub(super) fn reset(&mut self, revision: u64) {
        self.order.clear();
        self.bytes = 0;
        (self.complete_after, self.end) = (revision, revision);
        self.queues.retain(|_, queue| queue.subscribers > 0);
        for queue in self.queues.values_mut() {
            queue.changes.clear();
            queue.complete_after = revision;
        }
        self.wake_all();
    }

    /// From now on every follower is told that it has ended.
    pub(super) fn close(&mut self) {
        self.closed = true;
        self.wake_all();
    }

    fn wake_all(&self) {
        for queue in self.queues.values() {
            queue.notify.send_replace(());
        }
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// After which revision a tenant's changes are all here.
    pub(super) fn complete_after(&self, tenant: TenantId) -> u64 {
        self.queues.get(&tenant).map_or(self.complete_after, |queue| queue.complete_after)
    }

    /// One follower more, if the tenant has fewer than `most`.
    pub(super) fn subscribe(&mut self, tenant: TenantId, limit: usize) -> Option<watch::Receiver<()>> {
        let queue = self.queue(tenant);
        if queue.subscribers >= limit {
            return None;
        }
        queue.subscribers += 1;
        Some(queue.notify.subscribe())
    }

    pub(super) fn unsubscribe(&mut self, tenant: TenantId) {
        if let Some(queue) = self.queues.get_mut(&tenant) {
            queue.subscribers = queue.subscribers.saturating_sub(1);
        }
        self.remove_if_unused(tenant);
    }

    /// How many follow, all tenants together.
    pub(super) fn subscribers(&self) -> u64 {
        self.queues.values().map(|queue| queue.subscribers as u64).sum()
    }

    /// A tenant's changes after a revision whose keys begin so.
    pub(super) fn read(&self, tenant: TenantId, prefix: &str, after: u64, limits: ReadLimits) -> Found {
        if self.closed {
            return Found::Closed;
        }
        if after < self.complete_after(tenant) {
            return Found::Behind;
        }
        let mut page = ChangePage::after(after);
        let Some(queue) = self.queues.get(&tenant) else {
            (page.through, page.is_last) = (after.max(self.end), true);
            return Found::Page(page);
        };
        let first = queue.changes.partition_point(|change| change.revision <= after);
        for (scanned, change) in queue.changes.iter().skip(first).enumerate() {
            if scanned >= MAX_SCANNED || !page.fits(limits, change.bytes()) {
                return Found::Page(page);
            }
            if change.key.starts_with(prefix) {
                page.push(change.clone());
            } else {
                page.through = change.revision;
            }
        }
        (page.through, page.is_last) = (after.max(self.end), true);
        Found::Page(page)
    }
}
