//! What one member has applied at an index is what every other one applies there, and it is in the log of each that applied it.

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

    /// Everything committed, from the first entry on.
    pub(super) fn entries(&self) -> Result<Vec<Entry>, String> {
        let entries: Vec<_> = self.0.values().map(|(_, entry)| entry.clone()).collect();
        match entries.iter().zip(0..).find(|(entry, index)| entry.id.index != *index) {
            Some((_, missing)) => Err(format!(
                "log matching: no member was ever seen with entry {missing}, which was applied"
            )),
            None => Ok(entries),
        }
    }
}
