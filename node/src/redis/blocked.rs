//! The jobs of one tenant that wait for a push, in order of arrival.

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    time::Duration,
};

use kvfleet_redis::escape::record_key;
use tokio::time::Instant;

use super::job::{Blocked, Job, Queued, Unit};

/// Interval at which a connection that only waits has its credential checked again.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct BlockedPops {
    /// By ticket, with the keys of the lists.
    jobs: BTreeMap<u64, (Queued, Vec<String>)>,
    tickets: u64,
}

impl BlockedPops {
    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Adds a job whose first unit is a blocking pop. One that has waited before keeps its place.
    pub(super) fn add(&mut self, mut queued: Queued) {
        let job = &mut queued.job;
        let Some(pop) = job.units.front().and_then(Unit::blocking) else {
            return queued.hand_back();
        };
        self.tickets += 1;
        let until = pop.timeout.and_then(|timeout| job.queued_at.checked_add(timeout));
        let ticket = job
            .blocked
            .get_or_insert(Blocked {
                ticket: self.tickets,
                until,
            })
            .ticket;
        let keys = awaited_keys(job);
        self.jobs.insert(ticket, (queued, keys));
    }

    pub(super) fn keys(&self) -> HashSet<String> {
        self.jobs.values().flat_map(|(_, keys)| keys).cloned().collect()
    }

    /// Moves one job for each element of these lists to the front of `queue`. Returns whether a job in `queue` expects one.
    pub(super) fn wake(&mut self, mut lengths: HashMap<&str, usize>, queue: &mut VecDeque<Queued>) -> bool {
        if lengths.is_empty() {
            return false;
        }
        let mut take_element = |key: &String| {
            lengths
                .get_mut(key.as_str())
                .filter(|left| **left > 0)
                .map(|left| *left -= 1)
                .is_some()
        };
        // Pops that were woken earlier may still be in the queue.
        let mut has_woken = false;
        for queued in &*queue {
            has_woken |= awaited_keys(&queued.job).iter().any(&mut take_element);
        }
        let served = self
            .jobs
            .extract_if(.., |_, (queued, keys)| queued.is_abandoned() || keys.iter().any(&mut take_element));
        let before = queue.len();
        for (_, (mut queued, _)) in served {
            queued.job.queued_at = Instant::now();
            queue.push_back(queued);
        }
        if queue.len() > before {
            let ticket = |queued: &Queued| queued.job.blocked.map_or(u64::MAX, |blocked| blocked.ticket);
            queue.make_contiguous().sort_by_key(ticket);
        }
        has_woken || queue.len() > before
    }

    /// Hands back the jobs that have timed out or are due for a check of their credential, or `all`. Their connections submit them again.
    pub(super) fn expire(&mut self, all: bool) {
        let now = Instant::now();
        let is_due = |queued @ Queued { job, .. }: &Queued| {
            let has_timed_out = job.blocked.and_then(|blocked| blocked.until).is_some_and(|until| until <= now);
            all || has_timed_out || job.queued_at + RECHECK_INTERVAL <= now || queued.is_abandoned()
        };
        self.jobs
            .extract_if(.., |_, (queued, _)| is_due(queued))
            .for_each(|(_, (queued, _))| queued.hand_back());
    }
}

/// Moves the first job to the end of `queue`. The pops that have waited for the same lists stay behind it.
pub(super) fn postpone_first(queue: &mut VecDeque<Queued>) {
    let Some(first) = queue.pop_front() else { return };
    let keys: HashSet<_> = awaited_keys(&first.job).into_iter().collect();
    let follows = |queued: &Queued| awaited_keys(&queued.job).iter().any(|key| keys.contains(key));
    let (following, others): (Vec<_>, Vec<_>) = queue.drain(..).partition(follows);
    queue.extend(others.into_iter().chain([first]).chain(following));
}

/// The lists of a pop that has found nothing. Empty for any other job.
fn awaited_keys(job: &Job) -> Vec<String> {
    let pop = job.blocked.and(job.units.front()).and_then(Unit::blocking);
    pop.map_or_else(Vec::new, |pop| pop.keys.iter().map(|key| record_key(job.database, key)).collect())
}
