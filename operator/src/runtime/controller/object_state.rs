//! In-memory state of each object between reconciles. All of it can be rebuilt. An object that is recreated under the same name gets a
//! fresh [`ObjectState`].

use std::collections::HashMap;

use crate::runtime::{key::Key, locked::Locked};

/// Entries of deleted objects are not pruned until there are more entries than this.
const PRUNE_THRESHOLD: usize = 16;

#[derive(Debug, Default)]
pub struct ObjectState<N> {
    uid: Option<String>,
    /// Whether a watch has reported a change since the last reconcile started. If false, only a timer has expired.
    pub has_changed: bool,
    /// Number of consecutive failed reconciles.
    pub failures: u32,
    /// Controller-specific state.
    pub data: N,
}

/// The states of all objects of one kind.
pub struct ObjectStates<N> {
    /// Boxed, because more than half of a table's slots can be unused.
    entries: Locked<HashMap<Key, Box<ObjectState<N>>>>,
}

impl<N> Default for ObjectStates<N> {
    fn default() -> Self {
        ObjectStates {
            entries: Locked::default(),
        }
    }
}

impl<N: Default> ObjectStates<N> {
    /// Removes and returns an object's state, or a fresh one. An object is never reconciled concurrently, so no other task needs the entry.
    #[must_use]
    pub fn take(&self, key: &Key, uid: Option<String>) -> ObjectState<N> {
        let mut entries = self.entries.lock();
        entries
            .remove(key)
            .map(|state| *state)
            .filter(|state| state.uid == uid)
            .unwrap_or_else(|| ObjectState {
                uid,
                ..ObjectState::default()
            })
    }

    /// Stores the state again. Prunes the entries of deleted objects once they may be half of all entries.
    pub fn put(&self, key: Key, state: ObjectState<N>, objects: usize, exists: impl Fn(&Key) -> bool) {
        let mut entries = self.entries.lock();
        entries.insert(key, Box::new(state));
        if entries.len() > PRUNE_THRESHOLD.max(objects.saturating_mul(2)) {
            entries.retain(|key, _| exists(key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Key {
        ("apps".to_owned(), number.to_string())
    }

    #[test]
    fn recreated_object_starts_with_fresh_state() {
        let states = ObjectStates::<u32>::default();
        let mut state = states.take(&key(0), Some("u1".to_owned()));
        state.failures = 3;
        state.data = 7;
        states.put(key(0), state, 1, |_| true);
        let state = states.take(&key(0), Some("u1".to_owned()));
        assert_eq!((state.failures, state.data), (3, 7));
        states.put(key(0), state, 1, |_| true);
        let other = states.take(&key(0), Some("u2".to_owned()));
        assert_eq!((other.failures, other.data), (0, 0));
    }

    #[test]
    fn deleted_objects_are_pruned() {
        let states = ObjectStates::<u32>::default();
        for number in 0..1_000 {
            let state = states.take(&key(number), None);
            states.put(key(number), state, 1, |candidate| *candidate == key(number));
            assert!(states.entries.lock().len() <= PRUNE_THRESHOLD);
        }
    }
}
