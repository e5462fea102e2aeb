//! The fingerprints of a set of records for several future times.
//!
//! Loaded records expire while the load continues, so a member can only be asked about those that outlive a time that is still ahead. That
//! time is not known until the load ends.

use kvfleet_api::backup::Fingerprint;

/// The distance of the first time from the start. Each further one is twice as far, and the last is beyond the longest TTL.
const FIRST_STEP_MS: u64 = 10_000;
const STEPS: usize = 27;

#[derive(Clone, Debug)]
pub struct Fingerprints {
    /// Each time, with the records that outlive it but not the next one.
    steps: Vec<(u64, Fingerprint)>,
}

impl Fingerprints {
    pub(super) fn new(start_ms: u64) -> Self {
        let step = |number| (start_ms.saturating_add(FIRST_STEP_MS << number), Fingerprint::default());
        Fingerprints {
            steps: (0..STEPS).map(step).collect(),
        }
    }

    pub(super) fn add(&mut self, record: Fingerprint, expires_at_ms: Option<u64>) {
        let outlived = |(time_ms, _): &&mut (u64, Fingerprint)| expires_at_ms.is_none_or(|expires_at_ms| expires_at_ms > *time_ms);
        if let Some((_, fingerprint)) = self.steps.iter_mut().rfind(outlived) {
            *fingerprint += record;
        }
    }

    /// Returns the times after `now_ms` in ascending order, each with the fingerprint of the records that outlive it.
    pub fn after(&self, now_ms: u64) -> Vec<(u64, Fingerprint)> {
        let mut total = Fingerprint::default();
        let later = self.steps.iter().rev().take_while(|(time_ms, _)| *time_ms > now_ms);
        let mut totals: Vec<_> = later
            .map(|(time_ms, fingerprint)| {
                total += *fingerprint;
                (*time_ms, total)
            })
            .collect();
        totals.reverse();
        totals
    }
}
