//! Global state of a simulation, invisible to the members: true time, trace, client history and observations.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use super::{history::History, invariants::Observer};

/// Arbitrary start time of every run, in Unix milliseconds.
pub(super) const START_TIME_MS: u64 = 1_800_000_000_000;

pub(super) struct World {
    /// The true time, in Unix milliseconds.
    pub(super) now_ms: Arc<AtomicU64>,
    pub(super) clients_stopped: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) trace: Trace,
    pub(super) history: History,
    pub(super) observer: Observer,
    /// The first invariant violation.
    pub(super) violation: Option<String>,
    /// Ticks at which members were killed or lost power.
    pub(super) crashes: Vec<u64>,
    /// Members that have detected damage in their log, with the error.
    pub(super) damaged_logs: BTreeMap<usize, String>,
    /// The last observed status of each running member.
    pub(super) status: BTreeMap<usize, MemberStatus>,
}

#[derive(Clone, Debug)]
pub(super) struct MemberStatus {
    pub(super) leader: Option<u64>,
    pub(super) applied: u64,
    pub(super) last_index: u64,
    pub(super) ready: bool,
    /// Hash of the member's rows.
    pub(super) digest: u64,
}

impl World {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(World {
            now_ms: Arc::new(AtomicU64::new(START_TIME_MS)),
            clients_stopped: AtomicBool::new(false),
            state: Mutex::default(),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(super) fn tick(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed) - START_TIME_MS
    }

    pub(super) fn clients_stopped(&self) -> bool {
        self.clients_stopped.load(Ordering::Relaxed)
    }

    pub(super) fn trace(&self, event: String) {
        self.state().trace.push(event);
    }

    pub(super) fn check(&self, outcome: Result<(), String>) {
        if let Err(violation) = outcome {
            let mut state = self.state();
            state.trace.push(format!("VIOLATION {violation}"));
            state.violation.get_or_insert(violation);
        }
    }
}

/// Every event with its simulated time. Its hash is used to compare runs, and its tail is printed for a failed seed.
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
