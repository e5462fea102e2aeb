//! The keys that one round has read and changed, on top of a view. Reads block. The caller authorises every access.

mod budget;
mod entry;
mod pages;
pub(crate) mod paging;
pub(crate) mod plan;
mod random;
pub(crate) mod scan;
mod slots;

use std::{collections::HashSet, num::NonZeroU64, sync::Arc, time::Instant};

use kvfleet_node_core::{limits::fair_share::SharePool, protocol::problem::Failure, raft::ReadPoint};
use kvfleet_node_state::state::{MAX_INLINE_BYTES, Paged, Tenant, TenantId, View, Write};
use kvfleet_redis::{
    collection::Collection,
    keyspace::Error,
    value::{Encoded, Type, Value},
};
use kvfleet_sync::locked::Locked;

use self::{budget::Budget, pages::RoundPages, slots::Slots};
use super::statistics::RoundCounts;
use crate::redis::outcome::over_limit;
use crate::redis::retained::Retained;

pub(crate) use self::budget::Place;
pub(crate) use self::entry::{Attributes, Entry, type_of};

/// Approximate memory of a key in the overlay and in the write, of its entry, and of a decoded string, without their contents.
const SLOT_BYTES: u64 = 160;
const ENTRY_BYTES: u64 = size_of::<Entry>() as u64;
const STRING_BYTES: u64 = 64;

pub(crate) type ValueCache = Locked<Retained<String, CachedValue>>;

/// A large flat collection, or a large string of which a command has used a part.
pub(crate) struct CachedValue {
    /// The storage id and the revision of the record.
    version: (TenantId, u64),
    value: Value,
}

pub(crate) struct Overlay {
    pub(crate) view: Arc<View>,
    pub(crate) tenant: Arc<Tenant>,
    /// The time for expiries.
    pub(crate) now_ms: u64,
    /// The shard's time at `started`.
    start_ms: u64,
    started: Instant,
    is_time_fixed: bool,
    /// The earliest expiry of the keys that were read or written.
    pub(crate) next_expiry_ms: u64,
    pub(crate) budget: Arc<Budget>,
    pub(crate) counts: RoundCounts,
    slots: Slots<Slot>,
    /// Whether a read has skipped a record whose expiry the log has not recorded.
    pub(crate) has_unrecorded_expiry: bool,
    /// Whether a range was read, which a write cannot check.
    pub(crate) has_scanned: bool,
    /// Whether a result would be wrong if another member's executor had the tenant's subscribers, blocked pops, watches or clock.
    pub(crate) needs_leader: bool,
    /// The stored lists and sorted sets that the running unit was the first to read.
    pub(crate) found_queues: Vec<String>,
    /// The keys at which the running unit has created a list or a sorted set, or changed a stream, in order.
    pub(crate) signalled_keys: Vec<String>,
    /// The number of the running unit.
    unit: usize,
    /// The id of its connection.
    pub(crate) connection: u64,
    unit_written_keys: u64,
    /// Those of them that count against no limit.
    unit_exempt_keys: u64,
    /// Set by each change, and cleared by the caller.
    pub(crate) has_new_write: bool,
}

#[derive(Default)]
struct Slot {
    /// The revision that was read, or 0 for no record. `None` if the key was written without being read.
    revision: Option<u64>,
    /// The size of the key and the value that were read.
    read_bytes: u64,
    /// `None` if the key is absent.
    entry: Option<Box<Entry>>,
    /// The charge for the stored entry and its flat value, which a deletion frees.
    held_bytes: u64,
    /// The last unit that wrote the key.
    writer: Option<usize>,
    /// The connection that wrote the key, unless several did.
    sole_writer: Option<NonZeroU64>,
    /// Whether the writes have cancelled each other out.
    is_unchanged: bool,
    /// Whether a string belongs in the [`ValueCache`].
    is_cached: bool,
}

impl Overlay {
    pub(crate) fn new(point: &ReadPoint, tenant: Arc<Tenant>, deadline: Instant, place: Place, pool: Arc<SharePool>) -> Self {
        let view = Arc::clone(if place == Place::Task { point.view.cached() } else { &point.view });
        let now_ms = point.now_ms.max(view.clock_ms());
        Overlay {
            now_ms,
            start_ms: now_ms,
            started: Instant::now(),
            is_time_fixed: false,
            next_expiry_ms: u64::MAX,
            budget: Arc::new(Budget::new(deadline, place, tenant.permanent_id(), pool)),
            view,
            tenant,
            counts: RoundCounts::default(),
            slots: Slots::default(),
            has_unrecorded_expiry: false,
            has_scanned: false,
            needs_leader: false,
            found_queues: Vec::new(),
            signalled_keys: Vec::new(),
            unit: 0,
            connection: 0,
            unit_written_keys: 0,
            unit_exempt_keys: 0,
            has_new_write: false,
        }
    }

    /// Returns the shard's current time in Unix microseconds.
    pub(crate) fn clock_us(&self) -> u64 {
        self.start_ms * 1_000 + self.started.elapsed().as_micros() as u64
    }

    pub(crate) fn fix_time(&mut self) {
        self.is_time_fixed = true;
    }

    /// Moves the time forward to `at_ms`, unless a key that the round has seen may expire by then. Returns whether it has reached that time.
    pub(crate) fn advance_time(&mut self, at_ms: u64) -> bool {
        if !self.is_time_fixed && !self.has_scanned && at_ms < self.next_expiry_ms {
            self.now_ms = self.now_ms.max(at_ms);
        }
        self.now_ms >= at_ms
    }

    fn track_expiry(&mut self, expires_at_ms: Option<u64>) {
        self.next_expiry_ms = self.next_expiry_ms.min(expires_at_ms.unwrap_or(u64::MAX));
    }

    pub(crate) fn begin_unit(&mut self) {
        self.unit += 1;
        self.unit_written_keys = 0;
        self.unit_exempt_keys = 0;
    }

    pub(crate) fn unit(&self) -> usize {
        self.unit
    }

    pub(crate) fn has_unit_written(&self) -> bool {
        self.unit_written_keys > 0
    }

    /// Returns the number of keys that were read or written, and of changed pages.
    pub(crate) fn rows(&self) -> usize {
        self.slots.len() + self.budget.changed_pages()
    }

    /// Returns whether a key exists, if the round has accessed it.
    pub(crate) fn has_found(&self, key: &str) -> Option<bool> {
        Some(self.slots.get(key)?.entry.is_some())
    }

    pub(crate) fn has_read_any(&self, keys: &HashSet<String>) -> bool {
        (self.has_scanned && !keys.is_empty()) || self.slots.iter().any(|(key, _)| keys.contains(key))
    }

    /// Returns the keys whose revisions the round's write checks.
    pub(crate) fn read_keys(&self) -> impl Iterator<Item = &str> {
        self.slots.iter().filter(|(_, slot)| slot.revision.is_some()).map(|(key, _)| key)
    }

    pub(crate) fn is_written(&self, key: &str) -> bool {
        self.slots.get(key).is_some_and(|slot| slot.writer.is_some())
    }

    /// Whether this unit or a later one has written the key.
    pub(crate) fn is_written_since(&self, key: &str, unit: usize) -> bool {
        self.slots.get(key).is_some_and(|slot| slot.writer >= Some(unit))
    }

    /// Returns the id of the only connection that has written the key.
    pub(crate) fn sole_writer(&self, key: &str) -> Option<u64> {
        self.slots.get(key)?.sole_writer.map(NonZeroU64::get)
    }

    /// Accounts for memory that is held until the round's replies are sent.
    pub(crate) fn charge(&mut self, bytes: u64) -> Result<(), Failure> {
        self.budget.charge(bytes)
    }

    /// Lets other tenants run, and fails after the deadline.
    pub(crate) fn checkpoint(&self) -> Result<(), Failure> {
        self.budget.spend(1)
    }

    fn read(&mut self, key: &str) -> Result<&mut Slot, Failure> {
        if self.slots.get_mut(key).is_none() {
            self.budget.count_read()?;
            let mut header = self.view.header(self.tenant.id, key)?;
            self.has_unrecorded_expiry |= header.take_if(|header| header.is_expired(self.now_ms)).is_some();
            let held_bytes = header.as_ref().map_or(0, |header| {
                ENTRY_BYTES + 2 * header.charge("").saturating_sub(header.value_length())
            });
            self.charge(SLOT_BYTES + 2 * key.len() as u64 + held_bytes)?;
            let revision = Some(header.as_ref().map_or(0, |header| header.revision));
            let entry = header.and_then(|header| Entry::of(key, header));
            if let Some(Entry { info, .. }) = &entry {
                self.track_expiry(info.expires_at_ms);
                self.found_queues
                    .extend(matches!(info.value_type, Type::List | Type::SortedSet).then(|| key.to_owned()));
            }
            self.slots.insert(
                key,
                Slot {
                    revision,
                    read_bytes: entry.as_ref().map_or(0, |entry| entry.read_bytes),
                    entry: entry.map(Box::new),
                    held_bytes,
                    ..Slot::default()
                },
            );
        }
        let slot = self.slots.get_mut(key).expect("the slot was just inserted");
        slot.entry.take_if(|entry| entry.is_empty());
        Ok(slot)
    }

    fn write(&mut self, key: &str) -> Result<&mut Slot, Failure> {
        if self.slots.get_mut(key).is_none() {
            self.charge(SLOT_BYTES + 2 * key.len() as u64)?;
            self.slots.insert(key, Slot::default());
        }
        let slot = self.slots.get_mut(key).expect("the slot was just inserted");
        self.has_new_write = true;
        slot.sole_writer = NonZeroU64::new(self.connection).filter(|id| slot.writer.is_none() || slot.sole_writer == Some(*id));
        let is_first_write = slot.writer.replace(self.unit) != Some(self.unit);
        self.unit_written_keys += u64::from(is_first_write);
        let limit = self.tenant.config.limits.max_batch_operations;
        // With the highest limit, only memory bounds the changes to stored keys, because a library's script must get through its backlog.
        self.unit_exempt_keys += u64::from(is_first_write && slot.revision > Some(0) && limit >= Write::MAX_PARTS as u64);
        if self.unit_written_keys.saturating_sub(self.unit_exempt_keys) > limit {
            let remedy = if limit < Write::MAX_PARTS as u64 {
                "raise that limit"
            } else {
                "lower the library's batch size"
            };
            return Err(over_limit(limit, "changed keys (spec.limits.maxBatchOperations)", remedy));
        }
        let is_stream = slot.entry.as_ref().is_some_and(|entry| entry.info.value_type == Type::Stream);
        if is_stream && is_first_write {
            self.signalled_keys.push(key.to_owned());
            self.needs_leader = true;
        }
        Ok(slot)
    }

    pub(crate) fn entry(&mut self, key: &str) -> Result<Option<&Entry>, Failure> {
        Ok(self.read(key)?.entry.as_deref())
    }

    /// Returns the stored revision, or `None` if the round has written the key.
    pub(crate) fn revision(&mut self, key: &str) -> Result<Option<u64>, Failure> {
        let slot = self.read(key)?;
        Ok(if slot.writer.is_none() { slot.revision } else { None })
    }

    /// Decodes or opens the key's value, if it has one. Fails with `WRONGTYPE` if its record is malformed.
    pub(crate) fn load(&mut self, key: &str, cache: &ValueCache) -> Result<(), Error> {
        let tenant = self.tenant.id;
        let Some(entry) = self.entry(key)?.filter(|entry| entry.value.is_none()) else {
            return Ok(());
        };
        let version = entry.stored.as_ref().map(|header| (tenant, header.revision));
        let value_type = entry.info.value_type;
        let paged = entry.paged;
        let is_large = entry.value_bytes() > MAX_INLINE_BYTES as u64;
        let cached = || {
            Some(
                cache
                    .lock()
                    .get(key)
                    .filter(|cached| Some(cached.version) == version)?
                    .value
                    .clone(),
            )
        };
        let charged = self.budget.bytes();
        let value = if let Some(paged) = paged {
            self.open(value_type, paged)?
        } else if let Some(cached) = is_large.then(cached).flatten() {
            self.charge(decoded_bytes(&cached))?;
            cached
        } else {
            let Encoded { kind, content_type, value } = self.record(key)?.ok_or_else(Error::wrong_type)?;
            if value_type != Type::String {
                self.charge(STRING_BYTES * count_strings(&value))?;
            }
            let decoded = Value::decode(kind, content_type.as_deref(), &value);
            decoded.filter(|value| !value.is_absent()).ok_or_else(Error::wrong_type)?
        };
        // A string may live on in another key or in a message.
        let held_bytes = if paged.is_none() && value_type != Type::String {
            self.budget.bytes() - charged
        } else {
            0
        };
        let slot = self.read(key)?;
        slot.held_bytes += held_bytes;
        if let Some(entry) = &mut slot.entry {
            entry.value = Some(value);
        }
        Ok(())
    }

    fn open(&self, value_type: Type, paged: Paged) -> Result<Value, Error> {
        let pages = RoundPages {
            view: Arc::clone(&self.view),
            tenant: self.tenant.id,
            id: paged.id,
            budget: Arc::clone(&self.budget),
        };
        let collection = <Collection>::open(value_type, paged.summary(), Arc::new(pages))?;
        Ok(Value::Collection(Box::new(collection)))
    }

    /// Returns the key's flat record, unless the round has changed its value.
    fn record(&mut self, key: &str) -> Result<Option<Encoded>, Failure> {
        let Some(entry) = self.entry(key)?.filter(|entry| !entry.is_modified && entry.paged.is_none()) else {
            return Ok(None);
        };
        let Some(header) = entry.stored.clone() else {
            return Ok(entry.moved.clone());
        };
        self.charge(header.value_length())?;
        let record = self.view.with_value(self.tenant.id, key, header)?;
        Ok(Some(Encoded {
            kind: record.header.kind,
            content_type: record.header.content_type,
            value: record.value,
        }))
    }

    /// Returns a value that [`Overlay::load`] has decoded.
    pub(crate) fn value(&self, key: &str) -> Option<&Value> {
        self.slots.get(key)?.entry.as_ref()?.value.as_ref()
    }

    /// Lets [`Overlay::retain`] keep the string of a key that the round has read.
    pub(crate) fn cache(&mut self, key: &str) {
        if let Some(slot) = self.slots.get_mut(key) {
            slot.is_cached = true;
        }
    }

    /// Like [`Overlay::value`], for a change.
    pub(crate) fn value_mut(&mut self, key: &str) -> Result<Option<&mut Value>, Failure> {
        if self.value(key).is_none() {
            return Ok(None);
        }
        Ok(self.write(key)?.entry.as_mut().and_then(|entry| {
            entry.is_modified = true;
            entry.moved = None;
            entry.value.as_mut()
        }))
    }

    /// Replaces or deletes a key without reading it.
    pub(crate) fn replace(&mut self, key: &str, entry: Option<Entry>) -> Result<(), Failure> {
        let info = entry.as_ref().map(|entry| entry.info);
        let slot = self.write(key)?;
        let is_new = entry.is_some() && slot.entry.is_none();
        slot.entry = entry.map(Box::new);
        self.charge(if is_new { ENTRY_BYTES } else { 0 })?;
        self.track_expiry(info.and_then(|info| info.expires_at_ms));
        if info.is_some_and(|info| can_be_awaited(info.value_type)) {
            self.signalled_keys.push(key.to_owned());
            self.needs_leader = true;
        }
        Ok(())
    }

    /// Returns whether the key existed. The record of an empty collection is deleted too.
    pub(crate) fn delete(&mut self, key: &str) -> Result<bool, Failure> {
        let slot = self.read(key)?;
        let existed = slot.entry.is_some();
        if existed || (slot.writer.is_none() && slot.revision != Some(0)) {
            let freed = std::mem::take(&mut slot.held_bytes);
            self.budget.refund(freed);
            self.replace(key, None)?;
        }
        Ok(existed)
    }

    pub(crate) fn set_expiry(&mut self, key: &str, expires_at_ms: Option<u64>) -> Result<(), Failure> {
        if self.entry(key)?.is_some()
            && let Some(entry) = &mut self.write(key)?.entry
        {
            entry.info.expires_at_ms = expires_at_ms;
            self.track_expiry(expires_at_ms);
        }
        Ok(())
    }

    /// `value` is that of `from`, without its stored pages.
    pub(crate) fn copy(&mut self, from: &str, to: &str, value: Value) -> Result<(), Failure> {
        // A JSON record reads as a string, and its copy must be JSON again.
        let moved = if value.collection().is_none() { self.record(from)? } else { None };
        let copy = self.entry(from)?.map(|source| Entry {
            is_modified: moved.is_none(),
            moved,
            ..Entry::new(value, source.info.expires_at_ms, source.attributes.clone())
        });
        self.charge(copy.as_ref().map_or(0, |copy| copy.attributes.metadata_bytes()))?;
        self.replace(to, copy)
    }

    pub(crate) fn rename(&mut self, from: &str, to: &str) -> Result<(), Failure> {
        let moved = self.record(from)?;
        let exempt = self.unit_exempt_keys;
        let slot = self.write(from)?;
        slot.held_bytes = 0;
        let entry = slot.entry.take();
        // The new name of an exempt key is exempt too.
        self.unit_exempt_keys += self.unit_exempt_keys - exempt;
        self.replace(
            to,
            entry.map(|entry| Entry {
                stored: None,
                moved,
                ..*entry
            }),
        )
    }
}

pub(crate) fn can_be_awaited(value_type: Type) -> bool {
    matches!(value_type, Type::List | Type::SortedSet | Type::Stream)
}

/// Estimates the memory of a flat value.
fn decoded_bytes(value: &Value) -> u64 {
    match value {
        Value::String(text) => text.len() as u64,
        Value::Counter(_) => 0,
        Value::Collection(collection) => {
            let copies = if collection.value_type() == Type::SortedSet { 2 } else { 1 };
            copies * (collection.bytes() + STRING_BYTES / 2 * collection.positions() as u64)
        }
    }
}

/// Counts the strings of a JSON document, so that their memory is known before they are decoded.
fn count_strings(json: &[u8]) -> u64 {
    let mut quotes = 0;
    let mut is_escaped = false;
    for byte in json {
        quotes += u64::from(*byte == b'"' && !is_escaped);
        is_escaped = *byte == b'\\' && !is_escaped;
    }
    quotes / 2
}
