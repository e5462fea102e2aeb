//! Keys that are computed for each request, so that a load needs no table of them.

use fastrand::Rng;

use super::operation::{KEY_BYTES, LARGE_BATCH_SIZE};

/// In ascending order, so that keys sort by their number.
const DIGITS: &[u8] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// The distance between the keys of two consecutive records. New keys fall into this gap.
const GAP: usize = DIGITS.len().pow(3);
/// Shuffles the positions of a batch, because it has no common divisor with [`LARGE_BATCH_SIZE`].
const STRIDE: usize = 317;

/// The keys of a load, relative to a store whose number of records is a multiple of [`LARGE_BATCH_SIZE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPattern {
    /// Every record in ascending order, in large batches.
    Sorted,
    /// Random records.
    Existing,
    /// Random keys between those of the records.
    New,
}

impl KeyPattern {
    /// Returns the number of distinct requests.
    pub(super) fn requests(self, records: usize) -> usize {
        match self {
            KeyPattern::Sorted => records / LARGE_BATCH_SIZE,
            KeyPattern::Existing | KeyPattern::New => records,
        }
    }

    /// Returns the key at `position` in the request with this number.
    pub(super) fn key(self, records: usize, request: usize, position: usize, rng: &mut Rng) -> [u8; KEY_BYTES] {
        // etcd rejects a transaction that repeats a key, so each position draws from a different range of records.
        let range = (records / LARGE_BATCH_SIZE).max(1);
        let random = (request + position * STRIDE) % LARGE_BATCH_SIZE * range + rng.usize(..range);
        let mut number = match self {
            KeyPattern::Sorted => (request * LARGE_BATCH_SIZE + position) * GAP,
            KeyPattern::Existing => random * GAP,
            KeyPattern::New => random * GAP + rng.usize(1..GAP),
        };
        let mut key = [0; KEY_BYTES];
        for digit in key.iter_mut().rev() {
            *digit = DIGITS.get(number % DIGITS.len()).copied().unwrap_or_default();
            number /= DIGITS.len();
        }
        key
    }
}

/// Parses a number of records that a [`KeyPattern`] supports.
pub fn parse_records(text: &str) -> Result<usize, &'static str> {
    let records = text.trim().replace([',', '_'], "").parse().ok();
    let is_valid = |records: &usize| (1..=50_000_000).contains(records) && records.is_multiple_of(LARGE_BATCH_SIZE);
    records.filter(is_valid).ok_or("expected a multiple of 500, from 500 to 50,000,000")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const RECORDS: usize = 5_000;

    fn batch(pattern: KeyPattern, request: usize) -> Vec<[u8; KEY_BYTES]> {
        let mut rng = Rng::with_seed(1);
        (0..LARGE_BATCH_SIZE)
            .map(|position| pattern.key(RECORDS, request, position, &mut rng))
            .collect()
    }

    #[test]
    fn random_batches_are_spread_over_the_sorted_records() {
        let requests = 0..KeyPattern::Sorted.requests(RECORDS);
        let stored: Vec<_> = requests.flat_map(|request| batch(KeyPattern::Sorted, request)).collect();
        assert!(stored.len() == RECORDS && stored.is_sorted_by(|left, right| left < right));
        for pattern in [KeyPattern::Existing, KeyPattern::New] {
            let keys = batch(pattern, 1_234);
            let places: BTreeSet<_> = keys.iter().map(|key| stored.binary_search(key)).collect();
            assert!(places.len() == LARGE_BATCH_SIZE && !keys.is_sorted());
            assert!(places.iter().all(|place| place.is_ok() == (pattern == KeyPattern::Existing)));
        }
    }
}
