//! A map of one tenant that is bounded by its share of a pool, for scripts, cursors and decoded collections.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, HashMap},
    hash::Hash,
    sync::Arc,
};

use crate::{
    limits::fair_share::{Share, SharePool},
    state::TenantId,
};

const MAX_ENTRIES: usize = 1_024;
/// Approximate memory of an entry without its contents.
const ENTRY_BYTES: u64 = 256;
/// Subtracted from the position of a demoted entry.
const DEMOTION: u64 = 1 << 63;

pub(super) struct Retained<K, V> {
    pool: Arc<SharePool>,
    tenant: TenantId,
    entries: HashMap<K, (V, u64, Share)>,
    /// The keys in order of use.
    order: BTreeMap<u64, K>,
    uses: u64,
}

impl<K: Clone + Eq + Hash, V> Retained<K, V> {
    pub(super) fn new(pool: &Arc<SharePool>, tenant: TenantId) -> Self {
        Retained {
            pool: Arc::clone(pool),
            tenant,
            entries: HashMap::new(),
            order: BTreeMap::new(),
            uses: DEMOTION,
        }
    }

    /// Evicts the least recently used entries as needed. Returns false if the entry does not fit alone.
    pub(super) fn insert(&mut self, key: K, value: V, bytes: u64) -> bool {
        self.remove(&key);
        loop {
            if self.entries.len() < MAX_ENTRIES
                && let Some(share) = self.pool.try_acquire(self.tenant, bytes + ENTRY_BYTES)
            {
                self.uses += 1;
                self.order.insert(self.uses, key.clone());
                self.entries.insert(key, (value, self.uses, share));
                return true;
            }
            let Some((_, oldest)) = self.order.pop_first() else { return false };
            self.entries.remove(&oldest);
        }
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

    pub(super) fn clear(&mut self) {
        *self = Retained::new(&self.pool, self.tenant);
    }
}
