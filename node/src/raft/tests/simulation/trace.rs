//! The event trace of a run. Its hash is used to compare runs, and its tail is printed for a failed seed.

use std::hash::{DefaultHasher, Hash, Hasher};

/// Every event with its simulated time.
#[derive(Default)]
pub(super) struct Trace {
    events: Vec<(u128, String)>,
}

impl Trace {
    pub(super) fn push(&mut self, event: String) {
        let time = turmoil::sim_elapsed().map_or(0, |time| time.as_nanos());
        self.events.push((time, event));
    }

    pub(super) fn push_at(&mut self, time: std::time::Duration, event: String) {
        self.events.push((time.as_nanos(), event));
    }

    pub(super) fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.events.hash(&mut hasher);
        hasher.finish()
    }

    pub(super) fn print_last(&self, count: usize) {
        for event in &self.events[self.events.len().saturating_sub(count)..] {
            println!("{}", format_event(event));
        }
        println!("{} events, hash {:016x}", self.events.len(), self.hash());
    }
}

fn format_event((time, event): &(u128, String)) -> String {
    format!("{:>12.6} {event}", *time as f64 / 1e9)
}
