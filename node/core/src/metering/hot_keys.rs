//! Finds a tenant's most requested keys in bounded memory, with the Space-Saving algorithm.
//!
//! The sketch counts a few keys. When it is full, a new key replaces the one with the lowest score, and inherits that score. For example,
//! with the slots `a: 90` and `b: 3`, a request for `c` leaves `a: 90` and `c: 4`. Rare keys thus replace each other, and a frequent one
//! stays. Only requests since a key got its slot are reported, so `c` has 1.

use kvfleet_api::activity::HotKey;

use super::key::KeyAccess;

const MAX_SLOTS: usize = 32;
/// The number of keys in a response.
pub const MAX_REPORTED: usize = 10;
/// A key is reported from this number of samples on. One sample is no evidence of a frequent key.
const MIN_SAMPLES: u32 = 2;

/// Counts requests in two consecutive spans of time, which [`HotKeys::begin_span`] separates.
#[derive(Default)]
pub(super) struct HotKeys {
    slots: Vec<Slot>,
    /// The requests for any key.
    requests: Spans,
}

struct Slot {
    key: Box<str>,
    score: u32,
    samples: u32,
    reads: Spans,
    writes: Spans,
    /// The requests since [`HotKeys::begin_interval`].
    in_interval: u32,
}

#[derive(Clone, Copy, Default)]
struct Spans {
    current: u32,
    previous: u32,
}

impl Spans {
    fn add(&mut self, count: u32) {
        self.current = self.current.saturating_add(count);
    }

    fn advance(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }

    fn total(self) -> u32 {
        self.current.saturating_add(self.previous)
    }
}

impl HotKeys {
    /// Counts a sample that stands for `weight` requests. The slots stay within `max_bytes`, except that there is always one.
    pub(super) fn add(&mut self, key: &str, access: KeyAccess, weight: u32, max_bytes: usize) {
        self.requests.add(weight);
        if let Some(slot) = self.slots.iter_mut().find(|slot| *slot.key == *key) {
            return slot.add(access, weight);
        }

        let mut slot = Slot {
            key: key.into(),
            score: self.shrink(MAX_SLOTS - 1, max_bytes.saturating_sub(slot_bytes(key))),
            samples: 0,
            reads: Spans::default(),
            writes: Spans::default(),
            in_interval: 0,
        };
        slot.add(access, weight);
        self.slots.reserve_exact(1);
        self.slots.push(slot);
    }

    /// Removes the slots with the lowest scores until both limits hold. Returns the highest score that it has removed.
    fn shrink(&mut self, max_slots: usize, max_bytes: usize) -> u32 {
        let mut removed_score = 0;
        while self.slots.len() > max_slots || self.slots.iter().map(|slot| slot_bytes(&slot.key)).sum::<usize>() > max_bytes {
            let lowest = self.slots.iter().enumerate().min_by_key(|(_, slot)| slot.score);
            let Some((index, _)) = lowest else { break };
            removed_score = self.slots.swap_remove(index).score;
        }
        removed_score
    }

    /// Returns the requests for the most requested key since [`HotKeys::begin_interval`].
    pub(super) fn hottest_in_interval(&self) -> u64 {
        self.frequent().map(|slot| slot.in_interval.into()).max().unwrap_or(0)
    }

    /// Starts an interval of the member's report, and frees the memory beyond `max_bytes`.
    pub(super) fn begin_interval(&mut self, max_bytes: usize) {
        let longest = self.slots.iter().map(|slot| slot_bytes(&slot.key)).max().unwrap_or(0);
        self.shrink(MAX_SLOTS, max_bytes.max(longest));
        self.slots.shrink_to_fit();
        self.slots.iter_mut().for_each(|slot| slot.in_interval = 0);
    }

    /// Forgets the previous span.
    pub(super) fn begin_span(&mut self) {
        self.requests.advance();
        self.slots.retain_mut(|slot| {
            slot.reads.advance();
            slot.writes.advance();
            slot.score = slot.reads.total().saturating_add(slot.writes.total());
            slot.score > 0
        });
    }

    /// Returns the requests for any key in both spans.
    pub(super) fn requests(&self) -> u64 {
        self.requests.total().into()
    }

    pub(super) fn requests_in_current_span(&self) -> u32 {
        self.requests.current
    }

    /// Returns the frequent keys of both spans, highest first.
    pub(super) fn keys(&self) -> Vec<HotKey> {
        let mut keys: Vec<_> = self.frequent().map(Slot::to_hot_key).collect();
        keys.sort_by_key(|key| std::cmp::Reverse(key.reads + key.writes));
        keys
    }

    fn frequent(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(|slot| slot.samples >= MIN_SAMPLES)
    }
}

impl Slot {
    fn add(&mut self, access: KeyAccess, weight: u32) {
        self.score = self.score.saturating_add(weight);
        self.samples = self.samples.saturating_add(1);
        self.in_interval = self.in_interval.saturating_add(weight);
        match access {
            KeyAccess::Read => self.reads.add(weight),
            KeyAccess::Write => self.writes.add(weight),
        }
    }

    fn to_hot_key(&self) -> HotKey {
        let mut hot = HotKey::default();
        hot.key = self.key.to_string();
        hot.reads = self.reads.total().into();
        hot.writes = self.writes.total().into();
        hot
    }
}

fn slot_bytes(key: &str) -> usize {
    size_of::<Slot>() + key.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_key_is_found_among_many_rare_ones_and_is_forgotten_after_two_spans() {
        let mut sketch = HotKeys::default();
        for number in 0..10_000 {
            sketch.add(&format!("rare/{number}"), KeyAccess::Write, 1, usize::MAX);
            if number >= 5_000 && number % 10 == 0 {
                sketch.add("hot", KeyAccess::Read, 1, usize::MAX);
            }
        }
        assert_eq!(sketch.slots.len(), MAX_SLOTS);
        assert_eq!(sketch.hottest_in_interval(), 500);

        sketch.begin_interval(usize::MAX);
        sketch.begin_span();
        let found: Vec<_> = sketch.keys().into_iter().map(|hot| (hot.key, hot.reads, hot.writes)).collect();
        assert_eq!(found, [("hot".to_owned(), 500, 0)]);
        assert_eq!((sketch.hottest_in_interval(), sketch.requests()), (0, 10_500));

        sketch.begin_span();
        assert_eq!((sketch.slots.len(), sketch.requests()), (0, 0));
    }

    #[test]
    fn smaller_share_of_memory_keeps_the_hottest_key() {
        let mut sketch = HotKeys::default();
        for key in ["a", "b", "b", "b", "c", "c"] {
            sketch.add(key, KeyAccess::Read, 1, 3 * slot_bytes("a"));
        }
        sketch.add("d", KeyAccess::Read, 1, 3 * slot_bytes("a"));
        assert_eq!(sketch.slots.len(), 3);

        sketch.begin_interval(0);
        assert_eq!(sketch.slots.iter().map(|slot| &*slot.key).collect::<Vec<_>>(), ["b"]);
    }
}
