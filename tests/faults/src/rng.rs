//! Reproducible randomness: all random choices of a run derive from one printed seed.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A random number generator whose output depends only on its seed and on the version of `fastrand` in the lock file.
#[derive(Clone, Debug)]
pub struct SeededRng(fastrand::Rng);

impl SeededRng {
    pub fn new(seed: u64) -> Self {
        SeededRng(fastrand::Rng::with_seed(seed))
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0.u64(..end.max(1))
    }

    /// Returns an index below `end`, or 0 if `end` is 0.
    pub fn index(&mut self, end: usize) -> usize {
        self.0.usize(..end.max(1))
    }

    /// Returns `length` incompressible bytes.
    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.0.fill(&mut bytes);
        bytes
    }

    /// Returns true with a probability of `chance` percent.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }

    /// Returns a duration in `min..=max`, in steps of one millisecond.
    pub fn between(&mut self, min: Duration, max: Duration) -> Duration {
        let span = max.saturating_sub(min).as_millis();
        min + Duration::from_millis(self.below(u64::try_from(span).unwrap_or(u64::MAX).saturating_add(1)))
    }

    /// Derives an independent generator for the concurrent task `number`, without advancing this one.
    pub fn fork(&self, number: u64) -> SeededRng {
        SeededRng::new(self.0.clone().u64(..) ^ number)
    }
}

/// Returns `KVFLEET_SEED`, or a seed from the clock. The caller prints it.
///
/// # Panics
/// If the variable is not a number, because ignoring it would not reproduce the requested run.
pub fn seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    kvfleet_harness::cases::seed().unwrap_or(now.as_micros() as u64 % 1_000_000_000)
}

/// Yields `count` consecutive seeds, starting at [`seed`]. Prints each one when its round starts.
///
/// # Panics
/// If `KVFLEET_SEED` is not a number.
pub fn rounds(what: &str, count: usize) -> impl Iterator<Item = u64> {
    let first = seed();
    (0..count as u64).map(move |number| {
        let seed = first + number;
        println!("{what} {} of {count}: KVFLEET_SEED={seed}", number + 1);
        seed
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_gives_same_sequence() {
        let mut first = SeededRng::new(7);
        let mut second = SeededRng::new(7);
        let mut other = SeededRng::new(8);
        let value = first.bytes(64);
        assert_eq!(value, second.bytes(64));
        assert_ne!(value, other.bytes(64));
        assert_ne!(SeededRng::new(7).fork(0).bytes(8), SeededRng::new(7).fork(1).bytes(8));
    }

    #[test]
    fn values_stay_within_bounds() {
        let mut rng = SeededRng::new(3);
        let min = Duration::from_millis(10);
        let max = Duration::from_millis(12);
        let mut distinct = std::collections::BTreeSet::new();
        for _ in 0..200 {
            let value = rng.between(min, max);
            assert!(value >= min && value <= max, "{value:?}");
            distinct.insert(value);
            assert!(rng.below(3) < 3);
        }
        assert_eq!(distinct.len(), 3, "both bounds are inclusive");
        assert_eq!(rng.below(0), 0);
    }
}
