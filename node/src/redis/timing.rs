//! The time that the executor and the readers have spent on a connection's job, for the slow log.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use kvfleet_node_core::metering::{request::RequestTimes, tally::nanos};
use kvfleet_redis::{command::Command, escape::record_key};
use kvfleet_sync::locked::Locked;

/// A faster command does not stand out within its job.
const MIN_SLOWEST: Duration = Duration::from_millis(1);
/// The part of a key that is kept. A longer one is cut in an entry anyway.
const MAX_KEY_BYTES: usize = 512;

/// The name and the first key of a command. It has no other argument, so it cannot reveal a value.
pub(super) struct CommandLabel {
    pub(super) name: &'static str,
    database: u8,
    key: Option<Bytes>,
}

#[derive(Default)]
pub(super) struct JobTiming {
    compute_ns: AtomicU64,
    commit_ns: AtomicU64,
    slowest: Locked<Option<(Duration, CommandLabel)>>,
}

impl CommandLabel {
    /// Takes the words with the name.
    pub(super) fn new(command: &'static Command, words: &[Bytes], database: u8) -> Self {
        let keys = command.find_keys(words).filter(|_| !command.uses_channels);
        let key = keys.and_then(|mut keys| keys.next());
        CommandLabel {
            name: command.name,
            database,
            key: key.map(|key| key.slice(..key.len().min(MAX_KEY_BYTES))),
        }
    }

    pub(super) fn without_key(name: &'static str) -> Self {
        CommandLabel {
            name,
            database: 0,
            key: None,
        }
    }

    pub(super) fn record_key(&self) -> Option<String> {
        self.key.as_ref().map(|key| record_key(self.database, key))
    }
}

impl JobTiming {
    /// Adds a run of a command, also one whose round is discarded.
    pub(super) fn add_command(&self, time: Duration, label: impl FnOnce() -> CommandLabel) {
        self.compute_ns.fetch_add(nanos(time), Relaxed);
        if time < MIN_SLOWEST {
            return;
        }

        let mut slowest = self.slowest.lock();
        if slowest.as_ref().is_none_or(|(longest, _)| time > *longest) {
            *slowest = Some((time, label()));
        }
    }

    pub(super) fn add_commit(&self, time: Duration) {
        self.commit_ns.fetch_add(nanos(time), Relaxed);
    }

    /// Returns the times since the last call, and the slowest command if one stands out.
    pub(super) fn take(&self) -> (RequestTimes, Option<CommandLabel>) {
        let times = RequestTimes {
            compute: Duration::from_nanos(self.compute_ns.swap(0, Relaxed)),
            commit: Duration::from_nanos(self.commit_ns.swap(0, Relaxed)),
        };
        (times, self.slowest.lock().take().map(|(_, label)| label))
    }
}
