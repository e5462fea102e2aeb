//! The keys that a tenant's tracking connections have read. Each entry causes one invalidation, and is then removed.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Bound,
    sync::{Arc, atomic::Ordering::SeqCst},
};

use kvfleet_node_core::limits::fair_share::SharePool;
use kvfleet_node_state::state::{KeyChange, PrefixChange, TenantId, TrackedTenant};
use kvfleet_redis::escape::redis_key;

use super::{
    inbox::{Delivery, Inbox, Invalidation},
    memory::Reservation,
    options::{Mode, Options},
};

/// Approximate memory of a key in both maps, without its text and its readers.
const KEY_BYTES: usize = 176;
/// A vector may have twice the capacity that it needs.
const READER_BYTES: usize = 2 * size_of::<Reader>();

/// A connection that has tracking on.
pub(crate) struct TrackingClient {
    pub(crate) options: Arc<Options>,
    pub(crate) own: Arc<Inbox>,
    /// The same as `own`, unless the connection redirects.
    pub(crate) target: Arc<Inbox>,
}

/// A key that a command has read for a client's cache.
pub(crate) struct TrackedRead {
    pub(crate) connection: u64,
    pub(crate) key: Arc<str>,
    /// The number of the command's unit in its round.
    pub(crate) unit: usize,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct TrackingCounts {
    pub(crate) clients: usize,
    pub(crate) keys: usize,
    /// The pairs of a key and a connection.
    pub(crate) items: usize,
    pub(crate) prefixes: usize,
    pub(crate) bytes: usize,
    /// The keys that were invalidated for lack of memory.
    pub(crate) evicted_keys: u64,
    /// The times that an inbox was full.
    pub(crate) overflows: u64,
}

struct Reader {
    connection: u64,
    /// The revision of the view of its oldest read.
    revision: u64,
}

struct Entry {
    /// Ordered by connection. Some may have closed.
    readers: Vec<Reader>,
    /// The key in [`Table::order`].
    position: u64,
}

pub(crate) struct Table {
    /// By connection id.
    clients: HashMap<u64, TrackingClient>,
    /// The clients in [`Mode::Broadcast`]. They have no entries.
    broadcast_clients: BTreeSet<u64>,
    /// By record key.
    entries: BTreeMap<Arc<str>, Entry>,
    /// The keys in the order of their last read.
    order: BTreeMap<u64, Arc<str>>,
    last_position: u64,
    items: usize,
    memory: Reservation,
    /// The highest revision of a change that the table has seen, or that precedes the table.
    revision: u64,
    flush: FlushState,
    evicted_keys: u64,
    overflows: u64,
    _tracked: TrackedTenant,
}

/// The changes during a FLUSHDB or FLUSHALL become one invalidation of all keys at its end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FlushState {
    None,
    Begun,
    HasChanges,
}

impl Table {
    /// Continues the counters of `previous`.
    pub(super) fn new(pool: &Arc<SharePool>, tenant: TenantId, tracked: TrackedTenant, previous: TrackingCounts) -> Self {
        Table {
            clients: HashMap::new(),
            broadcast_clients: BTreeSet::new(),
            entries: BTreeMap::new(),
            order: BTreeMap::new(),
            last_position: 0,
            items: 0,
            memory: Reservation::new(pool, tenant),
            revision: tracked.revision,
            flush: FlushState::None,
            evicted_keys: previous.evicted_keys,
            overflows: previous.overflows,
            _tracked: tracked,
        }
    }

    /// Adds a client, or replaces its options.
    pub(super) fn set_client(&mut self, connection: u64, client: TrackingClient) {
        if client.options.mode == Mode::Broadcast {
            self.broadcast_clients.insert(connection);
        }
        self.clients.insert(connection, client);
    }

    /// Leaves the client's entries until their keys change or are evicted.
    pub(super) fn remove_client(&mut self, connection: u64) {
        self.broadcast_clients.remove(&connection);
        self.clients.remove(&connection);
    }

    /// Removes a client whose connection has closed. The target of its redirect would otherwise keep a cache that nobody tracks.
    pub(super) fn remove_closed_client(&mut self, connection: u64) {
        if let Some(client) = self.clients.get(&connection).filter(|client| client.options.redirect.is_some()) {
            self.overflows += client.send(Invalidation::All);
        }
        self.remove_client(connection);
    }

    pub(super) fn has_clients(&self) -> bool {
        !self.clients.is_empty()
    }

    pub(super) fn counts(&self) -> TrackingCounts {
        let prefixes: BTreeSet<_> = self.clients.values().flat_map(|client| &client.options.prefixes).collect();
        TrackingCounts {
            clients: self.clients.len(),
            keys: self.entries.len(),
            items: self.items,
            prefixes: prefixes.len(),
            bytes: self.memory.bytes(),
            evicted_keys: self.evicted_keys,
            overflows: self.overflows,
        }
    }

    /// Whether a read on the view with this revision may have missed a change that the table will not see again.
    pub(crate) fn is_ahead_of(&self, revision: u64) -> bool {
        self.revision > revision
    }

    pub(crate) fn ignores_own_writes(&self, connection: u64) -> bool {
        self.clients.get(&connection).is_some_and(|client| client.options.no_loop)
    }

    /// Records a read on the view with this revision, whose reply has not been sent. Evicts the oldest keys as needed.
    pub(crate) fn add(&mut self, read: &TrackedRead, revision: u64) {
        let Some(client) = self.clients.get(&read.connection) else { return };
        client.own.hold();
        if client.options.mode == Mode::Broadcast {
            return;
        }

        // An eviction may remove this key too, so the memory is that of a new entry.
        let bytes = KEY_BYTES + read.key.len() + READER_BYTES;
        while !self.memory.try_add(bytes) {
            self.evicted_keys += 1;
            let Some(oldest) = self.order.values().next().cloned() else {
                return self.add_outdated(read);
            };
            self.invalidate_readers(&oldest, u64::MAX, None);
        }
        let used = self.insert(read, revision);
        self.memory.remove(bytes - used);
    }

    /// Invalidates a read right after its reply, because its key may have changed already.
    pub(crate) fn add_outdated(&mut self, read: &TrackedRead) {
        let Some(client) = self.clients.get(&read.connection) else { return };
        client.own.hold();

        let key = Arc::clone(&read.key);
        if client.options.mode != Mode::Broadcast {
            self.overflows += client.send(Invalidation::Read(key));
        } else if redis_key(&key).is_some_and(|(_, name)| client.options.covers(&name)) {
            self.overflows += client.send(Invalidation::Broadcast(key));
        }
    }

    /// Returns the bytes that it has added.
    fn insert(&mut self, read: &TrackedRead, revision: u64) -> usize {
        self.last_position += 1;
        let position = self.last_position;
        let reader = Reader {
            connection: read.connection,
            revision,
        };
        let Some(entry) = self.entries.get_mut(&read.key) else {
            let readers = vec![reader];
            self.entries.insert(Arc::clone(&read.key), Entry { readers, position });
            self.order.insert(position, Arc::clone(&read.key));
            self.items += 1;
            return KEY_BYTES + read.key.len() + READER_BYTES;
        };

        if let Some(key) = self.order.remove(&std::mem::replace(&mut entry.position, position)) {
            self.order.insert(position, key);
        }
        let Err(index) = entry.readers.binary_search_by_key(&read.connection, |reader| reader.connection) else {
            return 0;
        };
        entry.readers.insert(index, reader);
        self.items += 1;

        // A key that never changes would otherwise collect every connection that has ever read it.
        if entry.readers.len() > 2 * self.clients.len() {
            let before = entry.readers.len();
            entry.readers.retain(|reader| self.clients.contains_key(&reader.connection));
            entry.readers.shrink_to_fit();
            self.items -= before - entry.readers.len();
            self.memory.remove(READER_BYTES * (before - entry.readers.len()));
        }
        READER_BYTES
    }

    /// `writer` is the connection that has made the change, if it is known.
    pub(crate) fn apply_change(&mut self, change: &KeyChange, writer: Option<u64>) {
        // The range delete has invalidated the key.
        if change.was_hidden || !self.advance(change.revision) {
            return;
        }
        self.invalidate_readers(&change.key, change.revision, writer);

        if !self.broadcast_clients.is_empty()
            && let Some((_, name)) = redis_key(&change.key)
        {
            for connection in &self.broadcast_clients {
                if let Some(client) = self.clients.get(connection)
                    && client.options.covers(&name)
                    && !(client.options.no_loop && writer == Some(*connection))
                {
                    self.overflows += client.send(Invalidation::Broadcast(Arc::clone(&change.key)));
                }
            }
        }
    }

    pub(crate) fn apply_prefix_change(&mut self, PrefixChange { prefix, revision }: &PrefixChange) {
        if !self.advance(*revision) {
            return;
        }

        let from_prefix = self.entries.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        let keys = from_prefix.map(|(key, _)| key).take_while(|key| key.starts_with(prefix.as_str()));
        for key in keys.cloned().collect::<Vec<_>>() {
            self.invalidate_readers(&key, *revision, None);
        }

        // The deleted keys are unknown. The prefix of a whole database has no name.
        let start = redis_key(prefix).map(|(_, name)| name).unwrap_or_default();
        for client in self.clients.values().filter(|client| client.options.may_cover(&start)) {
            self.overflows += client.send(Invalidation::All);
        }
    }

    pub(crate) fn begin_flush(&mut self) {
        self.flush = FlushState::Begun;
    }

    /// Ends a flush that has succeeded. As in Redis, every client empties its cache, even if no key was deleted.
    pub(crate) fn finish_flush(&mut self) {
        self.flush = FlushState::None;
        self.invalidate_all();
    }

    /// Ends a flush that has failed.
    pub(crate) fn abort_flush(&mut self) {
        if std::mem::replace(&mut self.flush, FlushState::None) == FlushState::HasChanges {
            self.invalidate_all();
        }
    }

    /// Records the revision of a change. Returns false if the end of a flush will invalidate it.
    fn advance(&mut self, revision: u64) -> bool {
        self.revision = self.revision.max(revision);
        if self.flush != FlushState::None {
            self.flush = FlushState::HasChanges;
        }
        self.flush == FlushState::None
    }

    /// Removes and tells the readers of a key whose view was older than `revision`.
    fn invalidate_readers(&mut self, key: &Arc<str>, revision: u64, writer: Option<u64>) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        for Reader { connection, .. } in entry.readers.extract_if(.., |reader| reader.revision < revision) {
            self.items -= 1;
            self.memory.remove(READER_BYTES);
            if let Some(client) = self.clients.get(&connection)
                && client.options.mode != Mode::Broadcast
                && !(client.options.no_loop && writer == Some(connection))
            {
                self.overflows += client.send(Invalidation::Read(Arc::clone(key)));
            }
        }

        if entry.readers.is_empty() {
            self.order.remove(&entry.position);
            self.entries.remove(key);
            self.memory.remove(KEY_BYTES + key.len());
        } else {
            entry.readers.shrink_to(2 * entry.readers.len());
        }
    }

    fn invalidate_all(&mut self) {
        self.entries.clear();
        self.order.clear();
        self.items = 0;
        self.memory.clear();
        for client in self.clients.values() {
            self.overflows += client.send(Invalidation::All);
        }
    }
}

impl TrackingClient {
    /// Returns the number of inboxes that have overflowed.
    fn send(&self, invalidation: Invalidation) -> u64 {
        let mut delivery = self.target.push(invalidation);
        if let (Delivery::Closed, Some(target)) = (&delivery, self.options.redirect) {
            self.own.is_redirect_broken.store(true, SeqCst);
            delivery = self.own.push(Invalidation::RedirectBroken(target));
        }
        matches!(delivery, Delivery::Overflowed).into()
    }
}
