//! Removes ranges, with as few changed pages as possible.

use std::ops::{Deref, Range};

use super::{Collection, STEP_ELEMENTS};
use crate::error::Error;
use crate::tree::{Item, PageSource, damaged};
use crate::value_type::Type;

/// A shorter removal is cheaper than a new collection.
const MIN_REBUILD_REMOVAL: usize = 256;
/// Limits on the rest of a collection that is built again.
const MAX_REBUILT_BYTES: usize = 4 << 20;
const MAX_REBUILT_ITEMS: usize = 100_000;
const STEP_BYTES: u64 = 4 << 20;
/// One write can change all pages of a collection of this size.
const SINGLE_STEP_BYTES: u64 = 1 << 20;
/// One write can remove half of a list of this size, or build the other half again.
const SINGLE_STEP_LIST_BYTES: u64 = 2 * MAX_REBUILT_BYTES as u64;

impl<S: Clone + Deref<Target: PageSource>> Collection<S> {
    /// The number of elements that one write can remove.
    pub fn removal_step(&self) -> usize {
        let single_step_bytes = if self.value_type == Type::List {
            SINGLE_STEP_LIST_BYTES
        } else {
            SINGLE_STEP_BYTES
        };
        if !self.is_paged() || self.bytes() <= single_step_bytes {
            return usize::MAX;
        }
        (STEP_BYTES / self.bytes().div_ceil(self.positions().max(1) as u64)).clamp(1, STEP_ELEMENTS) as usize
    }

    /// Removes a range of [`ranked`](Self::ranked) elements.
    pub fn remove_range(&mut self, ranks: Range<usize>) -> Result<(), Error> {
        if self.rebuild_with([0..ranks.start, ranks.end..self.len()])? {
            return Ok(());
        }
        if self.value_type != Type::SortedSet {
            return self.elements.remove_range(ranks);
        }
        for member in self.index.range(ranks.clone()) {
            let removed = self.elements.remove(&member?.name()?)?;
            removed.ok_or_else(|| damaged("a member is missing from the order by name"))?;
        }
        self.index.remove_range(ranks)
    }

    /// Replaces the collection with a new one that has only the `kept` ranks, if they are few. The old pages are then reaped in the
    /// background. Returns whether it has done so.
    pub fn rebuild_with(&mut self, kept: [Range<usize>; 2]) -> Result<bool, Error> {
        let elements: usize = kept.iter().map(Range::len).sum();
        let removed = self.len().saturating_sub(elements);
        let rest = self.positions() - removed;
        if removed <= rest || rest > MAX_REBUILT_ITEMS || (rest > 0 && removed < MIN_REBUILD_REMOVAL) {
            return Ok(false);
        }
        let mut items = Vec::with_capacity(rest);
        let mut bytes = 0;
        let state = self.state().into_iter().flat_map(|state| state.iter());
        for item in kept.into_iter().flat_map(|ranks| self.ranked().range(ranks)).chain(state) {
            let item = item?;
            bytes += item.weight();
            if bytes > MAX_REBUILT_BYTES {
                return Ok(false);
            }
            items.push(item);
        }
        self.elements.hold(3 * (bytes + rest * size_of::<Item>()))?;
        let (elements, state) = items.split_at(elements.min(items.len()));
        *self = Collection::build(self.value_type, elements, state)?;
        Ok(true)
    }
}
