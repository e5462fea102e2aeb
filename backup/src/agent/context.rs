//! The state that all tasks of an agent share.

use std::{
    sync::{MutexGuard, OnceLock},
    time::Duration,
};

use kvfleet_sync::locked::Locked;
use tokio::sync::watch;

use super::{limits::Limits, status::Board, ticks::Tick};
use crate::{
    members::Members,
    repository::{Note, RepositoryOptions, keys::Recipients},
};

/// A single run does not wait a whole interval for the next step.
const SINGLE_RUN_INTERVAL: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

pub struct AgentOptions {
    pub repository: RepositoryOptions,
    pub recipients: Recipients,
    /// If so, the agent refuses an encrypted repository.
    pub is_recipient_omitted: bool,
    /// Must satisfy [`is_writer`](crate::repository::names::is_writer).
    pub writer: String,
    pub interval: Duration,
    pub full_every: Duration,
    /// `None` for the recorded one.
    pub retention: Option<Duration>,
    /// Limits the uncompressed bytes of all full copies.
    pub bytes_per_second: u64,
    /// Stops when every tenant has a new recovery point with a fingerprint, and does not prune.
    pub once: bool,
    /// Makes the copies of earlier runs due.
    pub full: bool,
    /// Makes the copies due that precede the first run with this value.
    pub full_request: Option<String>,
}

pub(super) struct Context {
    pub(super) options: AgentOptions,
    pub(super) members: Members,
    pub(super) limits: Limits,
    /// The note that each timeline needs. Unset if the retention is unknown.
    pub(super) retention_note: OnceLock<Note>,
    started: Tick,
    /// Must not be locked while the progress of a shard is.
    board: Locked<Board>,
    is_stopping: watch::Sender<bool>,
}

impl Context {
    pub(super) fn new(options: AgentOptions, members: Members) -> Self {
        Context {
            limits: Limits::new(options.bytes_per_second),
            options,
            members,
            retention_note: OnceLock::new(),
            started: Tick::now(),
            board: Locked::default(),
            is_stopping: watch::Sender::new(false),
        }
    }

    pub(super) fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock()
    }

    pub(super) fn interval(&self) -> Duration {
        if self.options.once {
            SINGLE_RUN_INTERVAL
        } else {
            self.options.interval
        }
    }

    pub(super) fn retry_delay(&self) -> Duration {
        self.interval().min(MAX_RETRY_DELAY)
    }

    /// A tenant needs a new full copy if its last one precedes the result. A single run never repeats its own copies.
    pub(super) fn full_due_before(&self) -> Tick {
        let due = Tick::ago(self.options.full_every);
        if self.options.once { due.min(self.started) } else { due }
    }

    pub(super) fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.is_stopping.borrow()
    }

    /// Completes once [`Self::stop`] has been called.
    pub(super) async fn stopping(&self) {
        // The sender is `self`, so it cannot have been dropped.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }
}
