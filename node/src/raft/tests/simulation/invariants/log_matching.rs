//! All members apply the same entry at each index, and each has that entry in its log.

use std::collections::BTreeMap;

use crate::log::Entry;

#[derive(Default)]
pub(super) struct LogMatching(BTreeMap<u64, (usize, Entry)>);

impl LogMatching {
    pub(super) fn observe(&mut self, idx: usize, entry: Entry) -> Result<(), String> {
        let index = entry.id.index;
        let (first, expected) = self.0.entry(index).or_insert_with(|| (idx, entry.clone()));
        if *expected == entry {
            return Ok(());
        }
        Err(format!(
            "log matching: entry {index} is of term {} on m{first} and of term {} on m{idx}, or its bytes differ",
            expected.id.term, entry.id.term
        ))
    }

    /// Returns all committed entries, from the first one.
    pub(super) fn entries(&self) -> Result<Vec<Entry>, String> {
        let entries: Vec<_> = self.0.values().map(|(_, entry)| entry.clone()).collect();
        match entries.iter().zip(0..).find(|(entry, index)| entry.id.index != *index) {
            Some((_, missing)) => Err(format!(
                "log matching: entry {missing} was applied but never observed on any member"
            )),
            None => Ok(entries),
        }
    }
}
