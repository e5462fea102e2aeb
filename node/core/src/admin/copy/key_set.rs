//! Collects the keys of an increment within a memory limit, and moves the end of the increment back when they do not fit.
//!
//! An increment that ends at a position has every key that changed up to its revision, and every tombstone created before its time. The
//! next increment includes the tombstones of that millisecond again.

use std::{collections::BTreeMap, sync::Arc};

use kvfleet_api::backup::Position;

use crate::state::TenantId;

/// Approximate memory per key, in addition to its text.
const KEY_OVERHEAD_BYTES: u64 = 80;

/// The event that puts a key into an increment. Events are ordered by time, and the tombstones of a millisecond precede its changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Event {
    time_ms: u64,
    /// `None` for the creation of a tombstone.
    revision: Option<u64>,
}

impl Event {
    pub(super) fn change(position: Position) -> Self {
        Event {
            time_ms: position.time_ms,
            revision: Some(position.revision),
        }
    }

    pub(super) fn tombstone(since_ms: u64) -> Self {
        Event {
            time_ms: since_ms,
            revision: None,
        }
    }

    /// Whether an increment that ends before this event advances from `from`.
    fn allows_progress(self, from: Position) -> bool {
        match self.revision {
            Some(revision) => revision - 1 > from.revision || self.time_ms > from.time_ms,
            None => self.time_ms.saturating_sub(1) > from.time_ms,
        }
    }
}

/// The keys of one tenant, each with its first event.
pub(super) type TenantKeys = BTreeMap<Arc<str>, Event>;

pub(super) struct KeySet {
    from: Position,
    tenants: BTreeMap<TenantId, TenantKeys>,
    bytes: u64,
    max_bytes: u64,
    /// The size above which the next cut is attempted.
    cut_above: u64,
    /// The first event that the increment does not cover.
    end: Option<Event>,
}

impl KeySet {
    pub(super) fn new(from: Position, max_bytes: u64) -> Self {
        KeySet {
            from,
            tenants: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            cut_above: max_bytes,
            end: None,
        }
    }

    /// Adds a key, or keeps its earlier entry. A key's changes must be added in order and before its tombstone, which is never older.
    ///
    /// Returns `false` if the event, and so every later one, is beyond the end of the increment.
    pub(super) fn add(&mut self, tenant: TenantId, key: Arc<str>, event: Event) -> bool {
        if self.end.is_some_and(|end| event >= end) {
            return false;
        }
        let bytes = memory(&key);
        self.tenants.entry(tenant).or_default().entry(key).or_insert_with(|| {
            self.bytes += bytes;
            event
        });
        if self.bytes > self.cut_above {
            // Free a quarter, so that the cost of a cut is spread over many keys.
            let sizes = self.iter().map(|(_, key, event)| (event, memory(key))).collect();
            self.cut_to(sizes, self.max_bytes - self.max_bytes / 4);
            // The events of the first two milliseconds cannot be cut, and may exceed the limit.
            self.cut_above = self.max_bytes.max(self.bytes + self.bytes / 4);
        }
        true
    }

    /// Ends the increment where the `sizes` of its events add up to more than `limit`, but no earlier than progress requires.
    pub(super) fn cut_to(&mut self, mut sizes: Vec<(Event, u64)>, limit: u64) {
        sizes.sort_unstable();
        let mut total = 0;
        let end = sizes.into_iter().find(|(event, bytes)| {
            total += bytes;
            total > limit && event.allows_progress(self.from)
        });
        if let Some((end, _)) = end {
            self.end_before(end);
        }
    }

    /// Removes `end` and all later events.
    pub(super) fn end_before(&mut self, end: Event) {
        let end = self.end.map_or(end, |earlier| earlier.min(end));
        self.end = Some(end);
        self.tenants.values_mut().for_each(|keys| keys.retain(|_, event| *event < end));
        self.bytes = self.iter().map(|(_, key, _)| memory(key)).sum();
    }

    /// Returns the end of the increment, or `None` if it has not been cut. It always differs from the position of the view.
    /// `revision_before` returns the last known revision before a time.
    pub(super) fn end(&self, revision_before: impl FnOnce(u64) -> u64) -> Option<Position> {
        let Event { time_ms, revision } = self.end?;
        let (revision, time_ms) = match revision {
            // No earlier revision of any tenant is later than this change, so the position cannot be mistaken for a diverged one.
            Some(revision) => (revision - 1, time_ms),
            None => (revision_before(time_ms).max(self.from.revision), time_ms - 1),
        };
        let time_ms = time_ms.max(self.from.time_ms);
        Some(Position { revision, time_ms })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (TenantId, &str, Event)> {
        let tenants = self.tenants.iter();
        tenants.flat_map(|(tenant, keys)| keys.iter().map(|(key, event)| (*tenant, key.as_ref(), *event)))
    }

    /// Removes and returns the keys of a tenant.
    pub(super) fn take(&mut self, tenant: TenantId) -> TenantKeys {
        let keys = self.tenants.remove(&tenant).unwrap_or_default();
        self.bytes -= keys.keys().map(|key| memory(key)).sum::<u64>();
        keys
    }
}

fn memory(key: &str) -> u64 {
    key.len() as u64 + KEY_OVERHEAD_BYTES
}
