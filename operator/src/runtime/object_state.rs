//! What is remembered of objects between two looks. All of it can be found out again.
//!
//! In: an object's name and uid. Out: its own [`ObjectState`], a new one for another object of the same name. Absent: what is to be remembered,
//! which each controller decides.

use std::collections::HashMap;

use super::{key::Key, locked::Locked};

/// So many memories are kept before it is asked for the first time whose objects are gone.
const PRUNE_THRESHOLD: usize = 16;

/// What is remembered of one object.
#[derive(Debug, Default)]
pub struct ObjectState<N> {
    uid: Option<String>,
    /// Whether a watch has told of a change since the last look began. Otherwise only time has passed.
    pub has_changed: bool,
    /// Looks that failed, in a row.
    pub failures: u32,
    /// What its controller notes.
    pub data: N,
}

/// Those of all objects of one kind.
pub struct ObjectStates<N> {
    entries: Locked<HashMap<Key, ObjectState<N>>>,
}

impl<N> Default for ObjectStates<N> {
    fn default() -> Self {
        ObjectStates { entries: Locked::default() }
    }
}

impl<N: Default> ObjectStates<N> {
    /// Takes it out, and a new one where there is none. A controller looks at an object once at a time, so no other look misses it.
    #[must_use]
    pub fn take(&self, key: &Key, uid: Option<String>) -> ObjectState<N> {
        let mut entries = self.entries.lock();
        entries.remove(key)
            .filter(|state| state.uid == uid)
            .unwrap_or_else(|| ObjectState { uid, ..ObjectState::default() })
    }

    /// Puts it back. Of objects that `is_there` denies nothing is kept: they are looked for as soon as they may be half of all.
    pub fn put(&self, key: Key, state: ObjectState<N>, objects: usize, exists: impl Fn(&Key) -> bool) {
        let mut entries = self.entries.lock();
        entries.insert(key, state);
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
        (state.failures, state.data) = (3, 7);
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
