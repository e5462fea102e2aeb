//! Each term has at most one leader.

use std::collections::BTreeMap;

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
