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

use super::{input::input, progress::Progress};
use crate::{
    raft::engine::types::Entry,
    runtime::descriptors,
    state::{Input, Machine, Response},
    storage::{Space, Store, StoreError, VolumeBudget},
};

/// How often space is looked for. The system does not tell when there is some.
const LOOK: Duration = Duration::from_millis(250);
/// How often it is tried to take the files over from the last reader.
const TAKE_OVER: Duration = Duration::from_millis(20);
/// An engine that met a full disk twice within this time is given longer pauses: what it wants to write is more than there is.
const CALM: Duration = Duration::from_secs(60);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// How often the free space is looked at while all goes well.
const GLANCE: Duration = Duration::from_millis(50);

/// What is remembered from batch to batch: the pauses between two openings, and whether the disk has been nearly full since the last one.
/// The engine writes in the background: what failed for want of space is told at the next batch, when there may be space again.
pub(crate) struct Patience {
    pause: Duration,
    last: Option<Instant>,
    glanced: Option<Instant>,
    was_short: bool,
}

impl Patience {
    pub(crate) const NEW: Patience = Patience {
        pause: LOOK,
        last: None,
        glanced: None,
        was_short: false,
    };

    fn glance<S: Store>(&mut self, machine: &Machine<S>) {
        if self.glanced.is_none_or(|glanced| glanced.elapsed() >= GLANCE) {
            self.glanced = Some(Instant::now());
            self.was_short |= is_short(machine);
        }
    }

    fn next(&mut self) -> Duration {
        let again = self.last.is_some_and(|last| last.elapsed() < CALM);
        self.pause = if again { (self.pause * 2).min(LONGEST_PAUSE) } else { LOOK };
        self.pause
    }
}

/// Applies a batch, however long there is no space for it.
///
/// # Errors
/// Any failure but a full disk, and the end of the group.
pub(crate) fn apply<S: Store>(
    machine: &mut Machine<S>,
    entries: &[Entry],
    progress: &Progress,
    patience: &mut Patience,
) -> io::Result<Vec<Response>> {
    let mut answers = Vec::with_capacity(entries.len());
    let mut applied = 0;
    let mut inputs = VecDeque::new();
    while applied < entries.len() {
        if inputs.is_empty() {
            // What is not applied yet: everything, or what is left after a batch that found no space. Whole entries, never a part of one:
            // the rows of an entry are in one batch with its index.
            inputs = readable(entries.iter().skip(applied))?;
        }
        let waiting = inputs.len();
        match machine.apply_some(&mut inputs) {
            Ok(mut some) => {
                patience.glance(machine);
                answers.append(&mut some);
                applied += waiting - inputs.len();
            }
            Err(error) if lacks_space(machine, &error, patience) => {
                wait(machine, &error, progress, patience)?;
                inputs.clear();
            }
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(answers)
}

/// The entries before the first that cannot be read. One of them may raise the level: then it is told that the program is too old for what
/// follows, which is why it cannot read it.
fn readable<'e>(entries: impl Iterator<Item = &'e Entry>) -> io::Result<VecDeque<Input>> {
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
pub(crate) fn persist<S: Store>(machine: &mut Machine<S>, progress: &Progress, patience: &mut Patience) -> io::Result<()> {
    loop {
        match machine.persist() {
            Ok(()) => return Ok(()),
            Err(error) if lacks_space(machine, &error, patience) => wait(machine, &error, progress, patience)?,
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

fn wait<S: Store>(machine: &mut Machine<S>, error: &StoreError, progress: &Progress, patience: &mut Patience) -> io::Result<()> {
    tracing::warn!(
        error = error as &dyn std::error::Error,
        "the state machine waits for disk space, or for a file descriptor; reads go on"
    );
    progress.set_waits(true);
    let reopened = reopen(machine, progress, patience);
    progress.set_waits(false);
    reopened?;
    tracing::info!("the state machine goes on");
    Ok(())
}

/// Whether an error comes from a full disk. When the engine does not say what failed in the background, a disk that is nearly full, or has
/// been since the engine was opened, is to blame: should it have been something else, it is met again soon, and then nothing excuses it.
fn lacks_space<S: Store>(machine: &Machine<S>, error: &StoreError, patience: &Patience) -> bool {
    error.is_full() || (error.is_poisoned() && (patience.was_short || is_short(machine)))
}

fn memtable_bytes(space: Space) -> u64 {
    VolumeBudget::new(Some(space.total)).memtable_bytes()
}

fn is_short<S: Store>(machine: &Machine<S>) -> bool {
    let full = |space: Space| space.free < 2 * memtable_bytes(space) + space.total / 20;
    machine.space().is_some_and(full) || descriptors::short()
}

fn reopen<S: Store>(machine: &mut Machine<S>, progress: &Progress, patience: &mut Patience) -> io::Result<()> {
    let mut pause = patience.next();
    loop {
        if !progress.pause(pause) {
            let reason = "the member closes while its state machine waits for disk space";
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        pause = LOOK;
        // The engine writes whole memtables at once when it is opened.
        if machine.space().is_some_and(|space| space.free < memtable_bytes(space) / 2) {
            continue;
        }
        match machine.reopen() {
            Ok(()) => {
                patience.last = Some(Instant::now());
                patience.was_short = false;
                return Ok(());
            }
            Err(error) if error.is_locked() => pause = TAKE_OVER,
            Err(error) if lacks_space(machine, &error, patience) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
