//! Members that have applied the same entries have the same rows.

use std::collections::BTreeMap;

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
