//! Tells readers whether a key has been written. Two views cannot show that a key was created and deleted between them.

use std::{collections::BTreeMap, sync::Arc};

use crate::locked::Locked;
use crate::state::change::{Change, ChangeKind};
use crate::state::tenants::TenantId;

type Key = (TenantId, Arc<str>);

#[derive(Default)]
struct Counts {
    watches: usize,
    writes: u64,
}

/// The holders of watches bound its size.
#[derive(Default)]
pub(super) struct KeyWatches(Locked<BTreeMap<Key, Counts>>);

pub struct KeyWatch {
    all: Arc<KeyWatches>,
    key: Key,
    writes_seen: u64,
}

impl KeyWatches {
    pub(super) fn add(self: &Arc<Self>, key: Key) -> KeyWatch {
        let mut keys = self.0.lock();
        let counts = keys.entry(key.clone()).or_default();
        counts.watches += 1;
        let all = Arc::clone(self);
        let writes_seen = counts.writes;
        KeyWatch { all, key, writes_seen }
    }

    pub(super) fn record(&self, changes: &[Change]) {
        let mut keys = self.0.lock();
        if keys.is_empty() {
            return;
        }
        // A record that is swept may have been absent all along.
        for change in changes.iter().filter(|change| change.kind != ChangeKind::Expire) {
            if let Some(counts) = keys.get_mut(&(change.tenant, Arc::clone(&change.key))) {
                counts.writes += 1;
            }
        }
    }
}

impl KeyWatch {
    /// Whether the key has been written since the watch began. A write counts before any view has it.
    pub fn is_written(&self) -> bool {
        self.all
            .0
            .lock()
            .get(&self.key)
            .is_none_or(|counts| counts.writes != self.writes_seen)
    }
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        let mut keys = self.all.0.lock();
        match keys.get_mut(&self.key) {
            Some(counts) if counts.watches > 1 => counts.watches -= 1,
            _ => drop(keys.remove(&self.key)),
        }
    }
}
