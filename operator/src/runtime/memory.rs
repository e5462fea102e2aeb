//! What is remembered of objects between two looks. All of it can be found out again.
//!
//! In: an object's name and uid. Out: its own [`Memory`], a new one for another object of the same name. Absent: what is to be remembered,
//! which each controller decides.

use std::collections::HashMap;

use super::{key::Key, locked::Locked};

/// So many memories are kept before it is asked for the first time whose objects are gone.
const FEW: usize = 16;

/// What is remembered of one object.
#[derive(Debug, Default)]
pub struct Memory<N> {
    uid: Option<String>,
    /// Whether a watch has told of a change since the last look began. Otherwise only time has passed.
    pub has_changed: bool,
    /// Looks that failed, in a row.
    pub failures: u32,
    /// What its controller notes.
    pub notes: N,
}

/// Those of all objects of one kind.
pub struct Memories<N> {
    kept: Locked<HashMap<Key, Memory<N>>>,
}

impl<N> Default for Memories<N> {
    fn default() -> Self {
        Memories { kept: Locked::default() }
    }
}

impl<N: Default> Memories<N> {
    /// Takes it out, and a new one where there is none. A controller looks at an object once at a time, so no other look misses it.
    #[must_use]
    pub fn take(&self, key: &Key, uid: Option<String>) -> Memory<N> {
        let mut kept = self.kept.lock();
        kept.remove(key)
            .filter(|memory| memory.uid == uid)
            .unwrap_or_else(|| Memory { uid, ..Memory::default() })
    }

    /// Puts it back. Of objects that `is_there` denies nothing is kept: they are looked for as soon as they may be half of all.
    pub fn put(&self, key: Key, memory: Memory<N>, objects: usize, is_there: impl Fn(&Key) -> bool) {
        let mut kept = self.kept.lock();
        kept.insert(key, memory);
        if kept.len() > FEW.max(objects.saturating_mul(2)) {
            kept.retain(|key, _| is_there(key));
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
    fn an_object_of_the_same_name_made_later_has_no_memory() {
        let memories = Memories::<u32>::default();
        let mut memory = memories.take(&key(0), Some("u1".to_owned()));
        (memory.failures, memory.notes) = (3, 7);
        memories.put(key(0), memory, 1, |_| true);
        let memory = memories.take(&key(0), Some("u1".to_owned()));
        assert_eq!((memory.failures, memory.notes), (3, 7));
        memories.put(key(0), memory, 1, |_| true);
        let other = memories.take(&key(0), Some("u2".to_owned()));
        assert_eq!((other.failures, other.notes), (0, 0));
    }

    #[test]
    fn objects_that_are_gone_are_forgotten() {
        let memories = Memories::<u32>::default();
        for number in 0..1_000 {
            let memory = memories.take(&key(number), None);
            memories.put(key(number), memory, 1, |there| *there == key(number));
            assert!(memories.kept.lock().len() <= FEW);
        }
    }
}
