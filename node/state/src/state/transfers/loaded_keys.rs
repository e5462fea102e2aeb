//! The key ranges that have been loaded into a stage. A key outside them has no row, so apply does not look for one.
//!
//! They are kept only in memory, and never change the result of a load. A member that has not applied the start of a stage since its last
//! restart or snapshot has no ranges for it, and looks up every key.

use std::{ops::RangeInclusive, sync::Arc};

/// Concurrent loads overtake each other, so the gaps between the highest ranges are still to be filled.
const MAX_RANGES: usize = 128;

/// Disjoint ranges in ascending order, which contain every loaded key.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadedKeys(Vec<RangeInclusive<Arc<str>>>);

impl LoadedKeys {
    /// Whether the keys are strictly ascending, and lie in one gap between the ranges.
    pub(super) fn are_new<'k>(&self, keys: impl DoubleEndedIterator<Item = &'k str> + Clone) -> bool {
        let bounds = keys.clone().next().zip(keys.clone().next_back());
        bounds.is_none_or(|(first, last)| self.overlapping(first, last).is_empty()) && keys.is_sorted_by(|a, b| a < b)
    }

    pub(super) fn add<'k>(&mut self, keys: impl Iterator<Item = &'k str> + Clone) {
        let Some((first, last)) = keys.clone().min().zip(keys.max()) else {
            return;
        };
        let overlapping = self.overlapping(first, last);
        self.0.insert(overlapping.start, first.into()..=last.into());
        self.merge(overlapping.start..=overlapping.end);
        if self.0.len() > MAX_RANGES {
            self.merge(0..=1);
        }
    }

    /// Returns the indexes of the ranges that overlap `first..=last`.
    fn overlapping(&self, first: &str, last: &str) -> std::ops::Range<usize> {
        self.0.partition_point(|range| range.end().as_ref() < first)..self.0.partition_point(|range| range.start().as_ref() <= last)
    }

    /// Replaces the ranges at `indexes` with one that contains them.
    fn merge(&mut self, indexes: RangeInclusive<usize>) {
        let position = *indexes.start();
        let bounds = self.0.drain(indexes).map(RangeInclusive::into_inner);
        if let Some((first, last)) = bounds.reduce(|(first, last), (start, end)| (first.min(start), last.max(end))) {
            self.0.insert(position, first..=last);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn loaded_key_is_never_new() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut ranges = LoadedKeys::default();
        let mut loaded = BTreeSet::new();
        let mut most_ranges = 0;
        for start in (0..5_000).step_by(10) {
            let start = start + rng.u32(..100);
            let keys: Vec<_> = (0..rng.u32(..4)).map(|_| format!("{:05}", start + rng.u32(..8))).collect();
            let are_new = ranges.are_new(keys.iter().map(String::as_str));
            ranges.add(keys.iter().map(String::as_str));
            for key in keys {
                assert!(loaded.insert(key) || !are_new);
            }
            most_ranges = most_ranges.max(ranges.0.len());
        }
        assert_eq!(most_ranges, MAX_RANGES);
        assert_eq!(loaded.iter().find(|key| ranges.are_new([key.as_str()].into_iter())), None);
    }
}
