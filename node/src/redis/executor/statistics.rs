//! The counters of a tenant's commands, for INFO.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use kvfleet_redis::command::{self, Command};

pub(crate) struct Statistics {
    /// In the order of the table.
    commands: Box<[CommandCounters]>,
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
}

#[derive(Default)]
struct CommandCounters {
    calls: AtomicU64,
    nanoseconds: AtomicU64,
}

/// Counts that wait for the commit, because their round may run again.
#[derive(Default)]
pub(crate) struct RoundCounts {
    /// The commands of transactions and scripts, by their position in the table. The connection counts all others.
    calls: BTreeMap<usize, u64>,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
}

impl RoundCounts {
    pub(crate) fn add_call(&mut self, command: &Command) {
        *self.calls.entry(command.position()).or_default() += 1;
    }
}

impl Default for Statistics {
    fn default() -> Self {
        Statistics {
            commands: command::commands().map(|_| CommandCounters::default()).collect(),
            hits: AtomicU64::default(),
            misses: AtomicU64::default(),
        }
    }
}

impl Statistics {
    pub(crate) fn add_call(&self, command: &Command) {
        self.add_calls(command.position(), 1);
    }

    fn add_calls(&self, position: usize, calls: u64) {
        if let Some(counters) = self.commands.get(position) {
            counters.calls.fetch_add(calls, Relaxed);
        }
    }

    pub(crate) fn add_time(&self, command: &Command, time: Duration) {
        if let Some(counters) = self.commands.get(command.position()) {
            counters.nanoseconds.fetch_add(time.as_nanos() as u64, Relaxed);
        }
    }

    pub(crate) fn add_round(&self, counts: &RoundCounts) {
        counts.calls.iter().for_each(|(position, calls)| self.add_calls(*position, *calls));
        self.hits.fetch_add(counts.hits, Relaxed);
        self.misses.fetch_add(counts.misses, Relaxed);
    }

    pub(crate) fn total_calls(&self) -> u64 {
        self.commands.iter().map(|counters| counters.calls.load(Relaxed)).sum()
    }

    /// Returns the fields of the section `Commandstats`, separated by spaces.
    pub(crate) fn by_command(&self) -> String {
        let field = |(command, counters): (&Command, &CommandCounters)| {
            let calls = Some(counters.calls.load(Relaxed)).filter(|calls| *calls > 0)?;
            let time = counters.nanoseconds.load(Relaxed) / 1_000;
            let mean = time as f64 / calls as f64;
            Some(format!(
                "cmdstat_{}:calls={calls},usec={time},usec_per_call={mean:.2} ",
                command.full_name(None)
            ))
        };
        command::commands().zip(&self.commands).filter_map(field).collect()
    }
}
