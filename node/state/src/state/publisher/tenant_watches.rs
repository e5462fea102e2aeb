//! Queues the changed keys of tenants with keyspace notifications. Unlike the history, a queue has no values and needs no I/O.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use kvfleet_collections::{Type, event::EventFlags};
use tokio::sync::Notify;

use crate::{
    locked::Locked,
    state::{
        batch::FinishedBatch,
        change::{Change, ChangeKind, RangeRemoval},
        rows::record::Header,
        tenants::TenantId,
    },
};

/// Limit on all queues together. Beyond it, the largest queue is dropped.
const MAX_BYTES: usize = 16 << 20;

/// A change to a key that clients can see.
#[derive(Debug)]
pub struct KeyChange {
    pub key: Arc<str>,
    pub kind: ChangeKind,
    pub revision: u64,
    /// The revision at which the change became visible. It is earlier than `revision` for a record of a range delete.
    pub visible_revision: u64,
    /// `None` for a removal, and for the put of an empty collection.
    pub written: Option<WrittenKey>,
    /// See [`Change::replaces_expired`].
    pub replaces_expired: bool,
    /// The tenant's setting at the time of the change.
    pub flags: EventFlags,
}

#[derive(Clone, Copy, Debug)]
pub struct WrittenKey {
    pub value_type: Type,
    pub is_new: bool,
    pub has_expiry: bool,
}

#[derive(Default)]
struct Signal {
    is_pending: AtomicBool,
    wake: Notify,
}

#[derive(Default)]
struct Queue {
    changes: Vec<KeyChange>,
    bytes: usize,
    has_overflowed: bool,
    signal: Arc<Signal>,
}

#[derive(Default)]
struct Queues {
    /// By permanent id.
    tenants: BTreeMap<TenantId, Queue>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct TenantWatches(Locked<Queues>);

/// Receives a tenant's changes while it has notifications enabled. A change is queued before any view has it.
pub struct TenantWatch {
    all: Arc<TenantWatches>,
    tenant: TenantId,
    signal: Arc<Signal>,
}

impl KeyChange {
    fn new(change: &Change, flags: EventFlags, removals: &[RangeRemoval]) -> Self {
        let removal = removals.binary_search_by_key(&change.revision, |removal| removal.revision);
        let removal = removal.ok().and_then(|index| removals.get(index));
        // The batch has just encoded the header.
        let header = (change.kind == ChangeKind::Put)
            .then(|| Header::decode(&change.header).ok())
            .flatten();
        KeyChange {
            key: Arc::clone(&change.key),
            kind: change.kind,
            revision: change.revision,
            visible_revision: removal.map_or(change.revision, |removal| removal.range_revision),
            written: header.and_then(|header| {
                Some(WrittenKey {
                    value_type: header.redis_type()?,
                    is_new: header.create_revision == header.revision,
                    has_expiry: header.expires_at_ms.is_some(),
                })
            }),
            replaces_expired: change.replaces_expired,
            flags,
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + size_of::<Arc<str>>() + self.key.len()
    }
}

impl Queues {
    fn push(&mut self, tenant: TenantId, changes: impl Iterator<Item = KeyChange>) {
        let Some(queue) = self.tenants.get_mut(&tenant) else { return };
        for change in changes {
            queue.bytes += change.bytes();
            self.bytes += change.bytes();
            queue.changes.push(change);
        }
        queue.signal.is_pending.store(true, SeqCst);
        queue.signal.wake.notify_one();
        while self.bytes > MAX_BYTES
            && let Some(largest) = self.tenants.values_mut().max_by_key(|queue| queue.bytes)
        {
            self.bytes -= std::mem::take(&mut largest.bytes);
            largest.changes = Vec::new();
            largest.has_overflowed = true;
        }
    }

    fn remove(&mut self, tenant: TenantId) {
        self.bytes -= self.tenants.remove(&tenant).map_or(0, |queue| queue.bytes);
    }

    /// Returns `None` if a later watch has taken the place of this one.
    fn of(&mut self, watch: &TenantWatch) -> Option<&mut Queue> {
        self.tenants
            .get_mut(&watch.tenant)
            .filter(|queue| Arc::ptr_eq(&queue.signal, &watch.signal))
    }
}

impl TenantWatches {
    pub(super) fn add(self: &Arc<Self>, tenant: TenantId) -> TenantWatch {
        let mut queues = self.0.lock();
        queues.remove(tenant);
        let signal = Arc::clone(&queues.tenants.entry(tenant).or_default().signal);
        TenantWatch {
            all: Arc::clone(self),
            tenant,
            signal,
        }
    }

    pub(super) fn record(&self, batch: &FinishedBatch) {
        let tenants = &batch.tables.tenants;
        if !tenants.any_notifies() {
            return;
        }
        for changes in batch.changes.chunk_by(|a, b| a.tenant == b.tenant) {
            if let Some(tenant) = changes.first().and_then(|change| tenants.by_id(change.tenant))
                && tenant.notifications.is_enabled()
            {
                let visible = changes.iter().filter(|change| change.is_in_feed(""));
                let described = visible.map(|change| KeyChange::new(change, tenant.notifications, &batch.range_removals));
                self.0.lock().push(tenant.permanent_id(), described);
            }
        }
    }
}

impl TenantWatch {
    /// Whether there may be something to take. One atomic load.
    pub fn is_pending(&self) -> bool {
        self.signal.is_pending.load(SeqCst)
    }

    /// Waits for [`TenantWatch::is_pending`]. Cancel-safe.
    pub async fn pending(&self) {
        while !self.is_pending() {
            self.signal.wake.notified().await;
        }
    }

    /// Removes the selected changes, and returns them in revision order. Returns `None` if changes were lost since the last call.
    pub fn take(&self, select: impl Fn(&KeyChange) -> bool) -> Option<Vec<KeyChange>> {
        let mut queues = self.all.0.lock();
        self.signal.is_pending.store(false, SeqCst);
        let queue = queues.of(self)?;
        let (taken, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut queue.changes).into_iter().partition(select);
        self.signal.is_pending.store(!kept.is_empty(), SeqCst);
        let bytes: usize = taken.iter().map(KeyChange::bytes).sum();
        let is_complete = !std::mem::take(&mut queue.has_overflowed);
        queue.changes = kept;
        queue.bytes -= bytes;
        queues.bytes -= bytes;
        is_complete.then_some(taken)
    }
}

impl Drop for TenantWatch {
    fn drop(&mut self) {
        let mut queues = self.all.0.lock();
        if queues.of(self).is_some() {
            queues.remove(self.tenant);
        }
    }
}
