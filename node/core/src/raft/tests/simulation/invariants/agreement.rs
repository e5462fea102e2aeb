//! The members agree on leaders, entries and rows.

use std::collections::BTreeMap;

use super::{FinalStatus, Replay};
use crate::log::Entry;

/// Each term has at most one leader.
#[derive(Default)]
pub(super) struct ElectionSafety(BTreeMap<u64, usize>);

impl ElectionSafety {
    pub(super) fn observe(&mut self, idx: usize, term: u64) -> Result<(), String> {
        match self.0.insert(term, idx) {
            Some(other) if other != idx => Err(format!("election safety: m{other} and m{idx} both led term {term}")),
            _ => Ok(()),
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.0.len() as u64
    }
}

/// All members apply the same entry at each index, and each has that entry in its log.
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

/// Members that have applied the same entries have the same rows.
#[derive(Default)]
pub(super) struct StateDigests(BTreeMap<u64, (usize, u64)>);

impl StateDigests {
    pub(super) fn observe(&mut self, idx: usize, end: u64, digest: u64) -> Result<(), String> {
        let (first, expected) = *self.0.entry(end).or_insert((idx, digest));
        if expected == digest {
            return Ok(());
        }
        Err(format!(
            "state digests: m{first} and m{idx} have different rows after applying the entries below {end}"
        ))
    }
}

/// After healing, every member has applied the whole log, and its rows equal those of the reference replay.
pub(super) fn converged(replay: &Replay, final_status: &FinalStatus) -> Result<(), String> {
    for (idx, status) in final_status {
        if status.applied != replay.applied() {
            return Err(format!(
                "converged: m{idx} has applied up to {}, the group up to {}",
                status.applied,
                replay.applied()
            ));
        }
        if status.digest != replay.digest {
            return Err(format!("converged: the rows of m{idx} differ from the replay of the log"));
        }
    }
    Ok(())
}
