//! A batch that meets a full disk, or a process that has no descriptor left for a file: both pass, and both are waited for. In: the batch, as often as it takes. Out: its answers, once there is space. Absent: asking for space
//! before (that is done before a command is proposed, and never here: apply must not depend on this member's disk).
//!
//! The engine takes nothing after a failed write until it is opened again, so that is done in place: the process goes on voting, keeps its
//! log and serves its last view. Opening it needs the files, which readers hold for a moment longer.

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use super::{input::input, progress::ApplyProgress};
use crate::{
    raft::engine::types::Entry,
    runtime::descriptors,
    state::{CommittedEntry, Machine, Response},
    storage::{FsSpace, Store, StoreError, VolumeBudget},
};

/// How often space is looked for. The system does not tell when there is some.
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often it is tried to take the files over from the last reader.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// An engine that met a full disk twice within this time is given longer pauses: what it wants to write is more than there is.
const BACKOFF_WINDOW: Duration = Duration::from_secs(60);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// How often the free space is looked at while all goes well.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// What is remembered from batch to batch: the pauses between two openings, and whether the disk has been nearly full since the last one.
/// The engine writes in the background: what failed for want of space is told at the next batch, when there may be space again.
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
            (self.delay * 2).min(MAX_BACKOFF)
        } else {
            SPACE_POLL_INTERVAL
        };
        self.delay
    }
}

/// Applies a batch, however long there is no space for it.
///
/// # Errors
/// Any failure but a full disk, and the end of the group.
pub(crate) fn apply<S: Store>(
    machine: &mut Machine<S>,
    entries: &[Entry],
    progress: &ApplyProgress,
    backoff: &mut ReopenBackoff,
) -> io::Result<Vec<Response>> {
    let mut responses = Vec::with_capacity(entries.len());
    let mut applied = 0;
    let mut inputs = VecDeque::new();
    while applied < entries.len() {
        if inputs.is_empty() {
            // What is not applied yet: everything, or what is left after a batch that found no space. Whole entries, never a part of one:
            // the rows of an entry are in one batch with its index.
            inputs = decode_prefix(entries.iter().skip(applied))?;
        }
        let pending = inputs.len();
        match machine.apply_next_batch(&mut inputs) {
            Ok(mut chunk) => {
                backoff.sample_space(machine);
                responses.append(&mut chunk);
                applied += pending - inputs.len();
            }
            Err(error) if is_out_of_space(machine, &error, backoff) => {
                wait_and_reopen(machine, &error, progress, backoff)?;
                inputs.clear();
            }
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(responses)
}

/// The entries before the first that cannot be read. One of them may raise the level: then it is told that the program is too old for what
/// follows, which is why it cannot read it.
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

/// Makes durable what is applied, however long there is no space for what the engine writes beside it.
///
/// # Errors
/// As [`apply`].
pub(crate) fn persist<S: Store>(machine: &mut Machine<S>, progress: &ApplyProgress, backoff: &mut ReopenBackoff) -> io::Result<()> {
    loop {
        match machine.persist() {
            Ok(()) => return Ok(()),
            Err(error) if is_out_of_space(machine, &error, backoff) => wait_and_reopen(machine, &error, progress, backoff)?,
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

fn wait_and_reopen<S: Store>(
    machine: &mut Machine<S>,
    error: &StoreError,
    progress: &ApplyProgress,
    backoff: &mut ReopenBackoff,
) -> io::Result<()> {
    tracing::warn!(
        error = error as &dyn std::error::Error,
        "the state machine waits for disk space, or for a file descriptor; reads go on"
    );
    progress.set_waiting_for_space(true);
    let reopened = reopen(machine, progress, backoff);
    progress.set_waiting_for_space(false);
    reopened?;
    tracing::info!("the state machine goes on");
    Ok(())
}

/// Whether an error comes from a full disk. When the engine does not say what failed in the background, a disk that is nearly full, or has
/// been since the engine was opened, is to blame: should it have been something else, it is met again soon, and then nothing excuses it.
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
            let reason = "the member closes while its state machine waits for disk space";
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
#[allow(clippy::unwrap_used)]
mod tests;
