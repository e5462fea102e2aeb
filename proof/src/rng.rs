//! Chance that can be repeated: everything random in a run comes from one printed seed.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A stream of numbers that its seed decides, as long as the lock file names the same `fastrand`.
#[derive(Clone, Debug)]
pub struct SeededRng(fastrand::Rng);

impl SeededRng {
    /// The stream of this seed.
    pub fn new(seed: u64) -> Self {
        SeededRng(fastrand::Rng::with_seed(seed))
    }

    /// A number below `end`; 0 when `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0.u64(..end.max(1))
    }

    /// An index below `end`.
    pub fn index(&mut self, end: usize) -> usize {
        self.0.usize(..end.max(1))
    }

    /// So many bytes that nothing can compress.
    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.0.fill(&mut bytes);
        bytes
    }

    /// Whether something happens that happens in so many of a hundred cases.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }

    /// A time between the two, in whole milliseconds.
    pub fn between(&mut self, min: Duration, max: Duration) -> Duration {
        let span = max.saturating_sub(min).as_millis();
        min + Duration::from_millis(self.below(u64::try_from(span).unwrap_or(u64::MAX).saturating_add(1)))
    }

    /// A stream of its own for the `number`th of several that run side by side.
    pub fn fork(&self, number: u64) -> SeededRng {
        SeededRng::new(self.0.clone().u64(..) ^ number)
    }
}

/// `KVFLEET_SEED`, or one taken from the clock. The caller prints it.
///
/// # Panics
/// When the variable is no number: a run that ignores it would not be the one that was asked for.
pub fn seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    env_number("KVFLEET_SEED").unwrap_or(now.as_micros() as u64 % 1_000_000_000)
}

/// How many times a fault run repeats: the variable, or what suits a quick run.
///
/// # Panics
/// When the variable is no number.
pub fn env_count(variable: &str, default: usize) -> usize {
    env_number(variable).map_or(default, |count| count as usize)
}

/// The seeds of so many rounds, from [`seed`] on. Each is printed when its round begins.
///
/// # Panics
/// As [`seed`].
pub fn rounds(what: &str, count: usize) -> impl Iterator<Item = u64> {
    let first = seed();
    (0..count as u64).map(move |number| {
        let seed = first + number;
        println!("{what} {} of {count}: KVFLEET_SEED={seed}", number + 1);
        seed
    })
}

fn env_number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    let number: Result<u64, _> = text.trim().parse();
    Some(number.unwrap_or_else(|error| panic!("{variable} `{text}` is no number: {error}")))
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
        let (min, max) = (Duration::from_millis(10), Duration::from_millis(12));
        let mut distinct = std::collections::BTreeSet::new();
        for _ in 0..200 {
            let value = rng.between(min, max);
            assert!(value >= min && value <= max, "{value:?}");
            distinct.insert(value);
            assert!(rng.below(3) < 3);
        }
        assert_eq!(distinct.len(), 3, "both ends are drawn");
        assert_eq!(rng.below(0), 0);
    }
}
