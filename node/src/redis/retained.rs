//! A map of one tenant that is bounded by its share of a pool, for scripts, cursors and large values.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, HashMap},
    hash::Hash,
    sync::Arc,
};

use kvfleet_node_core::limits::fair_share::{Share, SharePool};
use kvfleet_node_state::state::TenantId;

/// Above this number of entries, a demoted one is evicted for each new one.
pub(super) const USUAL_ENTRIES: usize = 1_024;
/// Approximate memory of an entry without its contents.
const ENTRY_BYTES: u64 = 256;
/// Subtracted from the position of a demoted entry.
const DEMOTION: u64 = 1 << 63;

pub(super) struct Retained<K, V> {
    pool: Arc<SharePool>,
    tenant: TenantId,
    max_entries: usize,
    entries: HashMap<K, (V, u64, Share)>,
    /// The keys in order of use.
    order: BTreeMap<u64, K>,
    uses: u64,
}

impl<K: Clone + Eq + Hash, V> Retained<K, V> {
    pub(super) fn new(pool: &Arc<SharePool>, tenant: TenantId, max_entries: usize) -> Self {
        Retained {
            pool: Arc::clone(pool),
            tenant,
            max_entries,
            entries: HashMap::new(),
            order: BTreeMap::new(),
            uses: DEMOTION,
        }
    }

    /// Evicts the least recently used entries as needed. Returns false if the entry does not fit alone.
    pub(super) fn insert(&mut self, key: K, value: V, bytes: u64) -> bool {
        self.remove(&key);
        let has_demoted = self.order.keys().next().is_some_and(|used| *used < DEMOTION);
        if self.entries.len() >= if has_demoted { USUAL_ENTRIES } else { self.max_entries } {
            self.evict();
        }
        let Some(share) = self.reserve(bytes) else { return false };
        self.uses += 1;
        self.order.insert(self.uses, key.clone());
        self.entries.insert(key, (value, self.uses, share));
        true
    }

    /// Takes the memory for an entry from the pool, and evicts others as needed.
    pub(super) fn reserve(&mut self, bytes: u64) -> Option<Share> {
        loop {
            if let Some(share) = self.pool.try_acquire(self.tenant, bytes + ENTRY_BYTES) {
                return Some(share);
            }
            self.evict()?;
        }
    }

    fn evict(&mut self) -> Option<()> {
        let (_, oldest) = self.order.pop_first()?;
        self.entries.remove(&oldest).map(drop)
    }

    pub(super) fn get<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (value, used, _) = self.entries.get_mut(key)?;
        self.uses += 1;
        let key = self.order.remove(&std::mem::replace(used, self.uses))?;
        self.order.insert(self.uses, key);
        Some(value)
    }

    pub(super) fn remove<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (value, used, _) = self.entries.remove(key)?;
        self.order.remove(&used);
        Some(value)
    }

    /// Moves an entry ahead of all that are not demoted in the order of eviction.
    pub(super) fn demote(&mut self, key: &K) {
        if let Some((_, used, _)) = self.entries.get_mut(key)
            && let Some(key) = self.order.remove(used)
        {
            *used %= DEMOTION;
            self.order.insert(*used, key);
        }
    }

    /// Whether the entry exists and is not demoted.
    pub(super) fn is_active(&self, key: &K) -> bool {
        self.entries.get(key).is_some_and(|(_, used, _)| *used >= DEMOTION)
    }

    pub(super) fn clear(&mut self) {
        *self = Retained::new(&self.pool, self.tenant, self.max_entries);
    }
}
