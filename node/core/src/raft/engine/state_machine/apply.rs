//! Applies committed entries to the state machine, and makes its state durable.
//!
//! The store is recovered if it fails because the disk is full or the process has no file descriptors. Both conditions are transient. Free
//! space is checked before a command is proposed, never here: the result of applying must not depend on this member's disk.
//!
//! After a failed commit the storage engine accepts nothing until it is reopened. It is reopened in place, while the process keeps voting,
//! appending to its log and serving its last view. Reopening has to wait until readers have released the files.

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use kvfleet_sync::backoff::doubled;

use super::{input::input, progress::ApplyProgress};
use crate::{
    raft::engine::types::Entry,
    runtime::descriptors,
    state::{CommittedEntry, Machine, Response},
    storage::{FsSpace, Store, StoreError, VolumeBudget},
};

/// Free space is polled, because the OS sends no notification.
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between attempts to reopen while a reader still holds the files.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The delay doubles if the disk is full again within this time of a reopen: the engine needs more space than there is.
const BACKOFF_WINDOW: Duration = Duration::from_secs(60);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Interval between free space samples during normal operation.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// State kept between batches: the delay before the next reopen, and whether the disk has been nearly full since the last one. The engine
/// writes in the background, so it reports a full disk only with the next batch, when there may be space again.
pub(crate) struct ReopenBackoff {
    delay: Duration,
    last_reopen: Option<Instant>,
    last_sample: Option<Instant>,
    was_low: bool,
}

impl ReopenBackoff {
    pub(crate) const NEW: ReopenBackoff = ReopenBackoff {
        delay: SPACE_POLL_INTERVAL,
        last_reopen: None,
        last_sample: None,
        was_low: false,
    };

    fn sample_space<S: Store>(&mut self, machine: &Machine<S>) {
        if self.last_sample.is_none_or(|last_sample| last_sample.elapsed() >= SAMPLE_INTERVAL) {
            self.last_sample = Some(Instant::now());
            self.was_low |= is_running_low(machine);
        }
    }

    fn next_delay(&mut self) -> Duration {
        let recurring = self.last_reopen.is_some_and(|last_reopen| last_reopen.elapsed() < BACKOFF_WINDOW);
        self.delay = if recurring {
            doubled(self.delay, 1, MAX_BACKOFF)
        } else {
            SPACE_POLL_INTERVAL
        };
        self.delay
    }
}

/// Applies a batch, waiting for disk space as long as necessary.
///
/// # Errors
/// Fails on any error other than a full disk, and when the group shuts down.
pub(crate) fn apply<S: Store>(
    machine: &mut Machine<S>,
    entries: &[Entry],
    progress: &ApplyProgress,
    backoff: &mut ReopenBackoff,
) -> io::Result<Vec<Response>> {
    let started = Instant::now();
    let mut responses = Vec::with_capacity(entries.len());
    let mut applied = 0;
    let mut inputs = VecDeque::new();
    while applied < entries.len() {
        if inputs.is_empty() {
            // Also runs after a failure, because a read that lacks a file descriptor fails in the middle of a batch.
            inputs = decode_prefix(entries.iter().skip(applied))?;
        }
        let pending = inputs.len();
        match machine.apply_next_batch(&mut inputs) {
            Ok(mut chunk) => {
                backoff.sample_space(machine);
                responses.append(&mut chunk);
                applied += pending - inputs.len();
            }
            Err(error) => {
                recover(machine, error, progress, backoff)?;
                inputs.clear();
            }
        }
    }

    progress.latency.record(started.elapsed());
    Ok(responses)
}

/// Decodes entries up to the first undecodable one. An earlier entry may raise the feature level; applying it then reports that this binary
/// is too old, which is the real cause.
fn decode_prefix<'e>(entries: impl Iterator<Item = &'e Entry>) -> io::Result<VecDeque<CommittedEntry>> {
    let mut inputs = VecDeque::new();
    for entry in entries {
        match input(entry) {
            Ok(input) => inputs.push_back(input),
            Err(_) if !inputs.is_empty() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(inputs)
}

/// Makes the applied state durable, waiting for disk space as long as necessary. Fails like [`apply`].
pub(crate) fn persist<S: Store>(machine: &mut Machine<S>, progress: &ApplyProgress, backoff: &mut ReopenBackoff) -> io::Result<()> {
    while let Err(error) = machine.persist() {
        recover(machine, error, progress, backoff)?;
    }
    Ok(())
}

/// Waits for disk space and reopens the store, if a full disk has caused `error`. Fails like [`apply`].
pub(crate) fn recover<S: Store>(
    machine: &mut Machine<S>,
    error: StoreError,
    progress: &ApplyProgress,
    backoff: &mut ReopenBackoff,
) -> io::Result<()> {
    if !is_out_of_space(machine, &error, backoff) {
        return Err(io::Error::other(error));
    }
    tracing::warn!(
        error = &error as &dyn std::error::Error,
        "the state machine waits for disk space, or for a file descriptor; reads continue"
    );
    progress.set_waiting_for_space(true);
    let reopened = reopen(machine, progress, backoff);
    progress.set_waiting_for_space(false);
    reopened?;
    tracing::info!("the state machine has resumed");
    Ok(())
}

/// Whether an error is caused by a full disk. The engine does not report why a background write failed, so a disk that has been nearly full
/// since the engine was opened is assumed to be the cause. Any other cause recurs soon, and is fatal then.
fn is_out_of_space<S: Store>(machine: &Machine<S>, error: &StoreError, backoff: &ReopenBackoff) -> bool {
    error.is_full() || (error.is_poisoned() && (backoff.was_low || is_running_low(machine)))
}

fn memtable_bytes(space: FsSpace) -> u64 {
    VolumeBudget::new(Some(space.total)).memtable_bytes()
}

fn is_running_low<S: Store>(machine: &Machine<S>) -> bool {
    let full = |space: FsSpace| space.free < 2 * memtable_bytes(space) + space.total / 20;
    machine.space().is_some_and(full) || descriptors::is_near_limit()
}

fn reopen<S: Store>(machine: &mut Machine<S>, progress: &ApplyProgress, backoff: &mut ReopenBackoff) -> io::Result<()> {
    let mut delay = backoff.next_delay();
    loop {
        if !progress.sleep(delay) {
            let reason = "the member is shutting down while its state machine waits for disk space";
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        delay = SPACE_POLL_INTERVAL;
        // The engine writes whole memtables at once when it is opened.
        if machine.space().is_some_and(|space| space.free < memtable_bytes(space) / 2) {
            continue;
        }
        match machine.reopen() {
            Ok(()) => {
                backoff.last_reopen = Some(Instant::now());
                backoff.was_low = false;
                return Ok(());
            }
            Err(error) if error.is_locked() => delay = LOCK_RETRY_INTERVAL,
            Err(error) if is_out_of_space(machine, &error, backoff) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

#[cfg(test)]
mod tests;
