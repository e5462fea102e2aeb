//! A set whose members are ordered by score, and then by their bytes.

use std::collections::{BTreeMap, btree_map};
use std::ops::Range;

use bytes::Bytes;

/// No score is NaN or negative zero.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SortedSet {
    scores: BTreeMap<Bytes, f64>,
    /// The scores by sort key and member.
    order: BTreeMap<(i64, Bytes), f64>,
}

impl SortedSet {
    pub(crate) const fn new() -> SortedSet {
        SortedSet {
            scores: BTreeMap::new(),
            order: BTreeMap::new(),
        }
    }

    /// Maps scores to integers in the same order. Adjacent scores have adjacent keys, so an exclusive bound is the key plus or minus 1.
    pub(crate) fn sort_key(score: f64) -> i64 {
        let magnitude = score.abs().to_bits().cast_signed();
        if score < 0.0 { -magnitude } else { magnitude }
    }

    pub(crate) fn len(&self) -> usize {
        self.scores.len()
    }

    pub(super) fn scores(&self) -> &BTreeMap<Bytes, f64> {
        &self.scores
    }

    pub(crate) fn score(&self, member: &[u8]) -> Option<f64> {
        self.scores.get(member).copied()
    }

    pub(crate) fn insert(&mut self, member: Bytes, score: f64) {
        let score = if score == 0.0 || score.is_nan() { 0.0 } else { score };
        self.remove(&member);
        self.order.insert((Self::sort_key(score), member.clone()), score);
        self.scores.insert(member, score);
    }

    /// Returns whether the member existed.
    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        let entry = self.scores.remove_entry(member);
        entry.is_some_and(|(member, score)| self.order.remove(&(Self::sort_key(score), member)).is_some())
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&Bytes, f64)> {
        self.range(i64::MIN..i64::MAX)
    }

    /// The members whose sort key is in `keys`, in order.
    pub(crate) fn range(&self, keys: Range<i64>) -> impl DoubleEndedIterator<Item = (&Bytes, f64)> {
        let entries = match keys.is_empty() {
            true => btree_map::Range::default(),
            false => self.order.range((keys.start, Bytes::new())..(keys.end, Bytes::new())),
        };
        entries.map(|((_, member), score)| (member, *score))
    }
}

impl FromIterator<(Bytes, f64)> for SortedSet {
    fn from_iter<I: IntoIterator<Item = (Bytes, f64)>>(members: I) -> SortedSet {
        let mut set = SortedSet::new();
        members.into_iter().for_each(|(member, score)| set.insert(member, score));
        set
    }
}
