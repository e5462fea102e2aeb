//! Cache of encoded events, so that all feeds of a tenant share one encoding of a change per format.
//!
//! The cache selects nothing: a feed reads, filters and authorises its own changes, from memory, files or another member, and only then
//! looks up their encodings. All tenants share one byte limit, and the entry that was inserted first is evicted first.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use crate::{locked::Locked, state::TenantId};

/// Size limit of the cache.
const MAX_BYTES: u64 = 8 << 20;
/// Approximate memory overhead per entry.
const OVERHEAD_BYTES: u64 = 160;

/// The events of one change in one format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedEvent {
    /// The bytes that a client receives.
    pub text: Arc<[u8]>,
    /// The bytes that it counts against the limit of a page.
    pub size: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    tenant: TenantId,
    format: u8,
    revision: u64,
}

#[derive(Default)]
struct Entries {
    events: BTreeMap<Key, EncodedEvent>,
    /// In order of insertion.
    order: VecDeque<Key>,
    bytes: u64,
}

fn cost(event: &EncodedEvent) -> u64 {
    event.text.len() as u64 + OVERHEAD_BYTES
}

impl Entries {
    fn insert(&mut self, key: Key, event: EncodedEvent) {
        self.bytes += cost(&event);
        match self.events.insert(key, event) {
            // Two threads encoded the change at the same time.
            Some(duplicate) => self.bytes -= cost(&duplicate),
            None => self.order.push_back(key),
        }
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.events.remove(&oldest).as_ref().map_or(0, cost);
        }
    }
}

/// The encoded events of all tenants. Its lock is separate from that of the changes, so encoding never delays the apply thread.
#[derive(Clone, Default)]
pub(super) struct EventCache(Arc<Locked<Entries>>);

impl EventCache {
    pub(super) fn scoped(&self, tenant: TenantId, format: u8) -> SharedEvents {
        SharedEvents {
            cache: self.clone(),
            tenant,
            format,
        }
    }

    /// Drops the events of a deleted tenant.
    pub(super) fn remove_tenant(&self, tenant: TenantId) {
        let mut entries = self.0.lock();
        let Entries { events, order, bytes } = &mut *entries;
        order.retain(|key| {
            let is_deleted = key.tenant == tenant;
            if is_deleted {
                *bytes -= events.remove(key).as_ref().map_or(0, cost);
            }
            !is_deleted
        });
    }
}

/// A handle to the encoded events of one tenant in one format.
pub struct SharedEvents {
    cache: EventCache,
    tenant: TenantId,
    format: u8,
}

impl SharedEvents {
    fn key(&self, revision: u64) -> Key {
        Key {
            tenant: self.tenant,
            format: self.format,
            revision,
        }
    }

    /// Fills each slot whose revision is cached. The revisions must ascend.
    pub fn find<'a>(&self, slots: impl IntoIterator<Item = (u64, &'a mut Option<EncodedEvent>)>) {
        let mut slots = slots.into_iter().peekable();
        let Some(first) = slots.peek().map(|(revision, _)| self.key(*revision)) else {
            return;
        };
        let entries = self.cache.0.lock();
        let mut cached = entries.events.range(first..=self.key(u64::MAX)).peekable();
        for (revision, slot) in slots {
            while cached.next_if(|(key, _)| key.revision < revision).is_some() {}
            if let Some((_, event)) = cached.next_if(|(key, _)| key.revision == revision) {
                *slot = Some(event.clone());
            }
        }
    }

    /// Adds events, each with the revision of its change.
    pub fn insert(&self, events: Vec<(u64, EncodedEvent)>) {
        if events.is_empty() {
            return;
        }
        let mut entries = self.cache.0.lock();
        for (revision, event) in events {
            entries.insert(self.key(revision), event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACME: TenantId = TenantId(1);
    const OTHER: TenantId = TenantId(2);

    fn event(length: usize) -> EncodedEvent {
        EncodedEvent {
            text: vec![b'x'; length].into(),
            size: length as u64,
        }
    }

    /// Returns the size of each revision's cached event.
    fn sizes<const N: usize>(events: &SharedEvents, revisions: [u64; N]) -> [Option<u64>; N] {
        let mut slots = [const { None }; N];
        events.find(revisions.into_iter().zip(&mut slots));
        slots.map(|slot| slot.map(|event| event.size))
    }

    #[test]
    fn event_is_found_only_by_its_tenant_format_and_revision() {
        let cache = EventCache::default();
        cache.scoped(ACME, 0).insert(vec![(2, event(20)), (3, event(30)), (5, event(50))]);
        cache.scoped(OTHER, 0).insert(vec![(6, event(60))]);
        assert_eq!(
            sizes(&cache.scoped(ACME, 0), [1, 2, 4, 5, 6]),
            [None, Some(20), None, Some(50), None]
        );
        assert_eq!(sizes(&cache.scoped(ACME, 1), [2, 6]), [None, None]);
        assert_eq!(sizes(&cache.scoped(OTHER, 0), [2, 6]), [None, Some(60)]);
        cache.remove_tenant(ACME);
        assert_eq!(sizes(&cache.scoped(ACME, 0), [2, 3, 5]), [None; 3]);
        assert_eq!(cache.0.lock().bytes, cost(&event(60)));
    }

    #[test]
    fn first_inserted_event_is_evicted_at_the_limit() {
        let cache = EventCache::default();
        let events = cache.scoped(ACME, 0);
        let quarter = event((MAX_BYTES / 4 - OVERHEAD_BYTES) as usize);
        // A lagging feed inserts revision 1 last, and revision 12 is inserted twice.
        for revision in [10, 11, 12, 12, 13, 1] {
            events.insert(vec![(revision, quarter.clone())]);
        }
        let found = sizes(&events, [1, 10, 11, 12, 13]).map(|size| size.is_some());
        assert_eq!(found, [true, false, true, true, true]);
        let entries = cache.0.lock();
        assert_eq!((entries.bytes, entries.order.len()), (MAX_BYTES, 4));
    }
}
