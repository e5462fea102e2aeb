//! WATCH. A revision reveals any change to a key that exists. A count of writes also reveals a key that was created and deleted again.
//! The executor counts its own, which may cancel each other out within a round, and the state machine those of REST.

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use kvfleet_node_state::state::KeyWatch;

pub(super) struct Watch {
    pub(super) key: String,
    /// 0 if the key was absent.
    revision: u64,
    writes: Arc<AtomicU64>,
    writes_seen: u64,
    /// Set if the key was absent.
    applied: Option<KeyWatch>,
}

/// The watched keys of one tenant.
#[derive(Default)]
pub(super) struct Watches(HashMap<String, Weak<AtomicU64>>);

impl Watch {
    /// Stands for a WATCH that has failed. It is never intact.
    pub(super) fn failed() -> Self {
        Watches::default().add("failed".to_owned(), u64::MAX, None)
    }

    pub(super) fn is_intact(&self, revision: u64) -> bool {
        self.revision == revision
            && self.writes.load(Relaxed) == self.writes_seen
            && !self.applied.as_ref().is_some_and(KeyWatch::is_written)
    }

    /// Estimates the memory of the watch and of its entries in the tables.
    pub(super) fn bytes(&self) -> usize {
        3 * self.key.len() + 256
    }
}

impl Watches {
    pub(super) fn add(&mut self, key: String, revision: u64, applied: Option<KeyWatch>) -> Watch {
        if self.0.len() == self.0.capacity() {
            self.prune();
        }
        let writes = self.0.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        self.0.insert(key.clone(), Arc::downgrade(&writes));
        Watch {
            writes_seen: writes.load(Relaxed),
            key,
            revision,
            writes,
            applied,
        }
    }

    pub(super) fn record_write(&self, key: &str) {
        if let Some(writes) = self.0.get(key).and_then(Weak::upgrade) {
            writes.fetch_add(1, Relaxed);
        }
    }

    /// Forgets the keys that nobody watches, and leaves space for as many as remain.
    pub(super) fn prune(&mut self) {
        self.0.retain(|_, writes| writes.strong_count() > 0);
        self.0.shrink_to(2 * self.0.len());
        self.0.reserve(self.0.len());
    }
}
