//! Detects repeated keys in bounded memory.

use std::{
    collections::HashSet,
    hash::{BuildHasher, RandomState},
};

/// Fills a table of 18 MiB.
pub const MAX_TRACKED_KEYS: usize = 1_800_000;

/// The 64-bit hashes of the keys so far. Two of a million keys have the same hash in one of 30 million imports; the second is then listed
/// as a repetition.
pub struct SeenKeys {
    hasher: RandomState,
    hashes: HashSet<u64>,
    capacity: usize,
    greatest: String,
    is_full: bool,
    is_exact: bool,
}

impl SeenKeys {
    pub fn new(capacity: usize) -> Self {
        SeenKeys {
            hasher: RandomState::new(),
            // Allocated once, because growing needs the old and the new table at the same time.
            hashes: HashSet::with_capacity(capacity),
            capacity,
            greatest: String::new(),
            is_full: false,
            is_exact: true,
        }
    }

    /// Returns false if the key was seen before.
    pub fn insert(&mut self, key: &str) -> bool {
        let hash = self.hasher.hash_one(key);
        if key > self.greatest.as_str() {
            key.clone_into(&mut self.greatest);
        } else if self.hashes.contains(&hash) {
            return false;
        } else if self.is_full {
            self.is_exact = false;
        }
        if self.hashes.len() < self.capacity {
            self.hashes.insert(hash);
        } else {
            self.is_full = true;
        }
        true
    }

    /// Whether every repetition was detected. Keys in ascending order need no table.
    pub fn is_exact(&self) -> bool {
        self.is_exact
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_key_is_detected_in_any_order() {
        let mut seen = SeenKeys::new(10);
        assert_eq!(
            ["b", "a", "b", "c", "a", "c"].map(|key| seen.insert(key)),
            [true, true, false, true, false, false]
        );
        assert!(seen.is_exact());
    }

    #[test]
    fn full_table_is_exact_only_for_ascending_keys() {
        let mut seen = SeenKeys::new(2);
        assert_eq!(
            ["a", "b", "c", "d", "a"].map(|key| seen.insert(key)),
            [true, true, true, true, false]
        );
        assert!(seen.is_exact());
        assert!(seen.insert("c"));
        assert!(!seen.is_exact());
    }
}
