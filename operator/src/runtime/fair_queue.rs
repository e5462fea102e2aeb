//! A queue that serves namespaces round-robin, and the oldest entry first within each. A namespace with ten thousand objects is served as
//! often as one with a single object. One ordered set holds all entries, with no per-namespace state.

use std::{cmp::Ordering, collections::BTreeSet, sync::Arc, time::Instant};

use super::key::Key;

/// Returns the number of slots that one client may hold, out of those not held by others. Round-robin alone is not fair when a slot can be
/// held for a long time.
pub fn max_share(available: usize) -> usize {
    available - available / 3
}

#[derive(Default)]
pub struct FairQueue {
    entries: BTreeSet<Entry>,
    /// The end of the namespace that was served last.
    cursor: Entry,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Entry {
    key: Arc<Key>,
    /// `None` marks the end of the key's namespace. Such an entry is only a range bound and is never stored.
    since: Option<Instant>,
}

impl FairQueue {
    pub fn insert(&mut self, key: Arc<Key>, since: Instant) {
        self.entries.insert(Entry { key, since: Some(since) });
    }

    pub fn remove(&mut self, key: Arc<Key>, since: Instant) {
        self.entries.remove(&Entry { key, since: Some(since) });
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Removes the oldest entry of the next namespace for which `has_capacity` is true.
    pub fn pop(&mut self, has_capacity: impl Fn(&str) -> bool) -> Option<(Arc<Key>, Instant)> {
        let after = |end: &Entry| self.entries.range(end..).next().or_else(|| self.entries.first());
        let first = after(&self.cursor)?;
        let mut round = std::iter::successors(Some(first), |entry| after(&entry.namespace_end()).filter(|next| *next != first));
        let entry = round.find(|entry| has_capacity(&entry.key.0))?.clone();
        self.entries.remove(&entry);
        self.cursor = entry.namespace_end();
        Some((entry.key, entry.since?))
    }
}

impl Entry {
    fn namespace_end(&self) -> Self {
        let key = self.key.clone();
        Entry { key, since: None }
    }

    fn sort_key(&self) -> (&str, bool, Option<Instant>, &str) {
        (&self.key.0, self.since.is_none(), self.since, &self.key.1)
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.sort_key().cmp(&other.sort_key())
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
