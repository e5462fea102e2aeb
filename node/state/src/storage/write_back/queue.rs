//! The uncommitted layers of a store. Decides when a commit is due, which thread runs it, and when the writer waits.

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub(super) mod control;
#[cfg(any(test, feature = "testing"))]
pub(super) mod hook;

use std::{
    sync::{Arc, Condvar, MutexGuard, PoisonError, atomic::Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use fjall::Slice;

use super::{
    layer::Layer,
    reader::{BatchRows, LayerStack},
};
use crate::{
    locked::Locked,
    storage::{
        commit_status::CommitStatus,
        engine::BatchSnapshot,
        error::StoreError,
        keyspace::Keyspace,
        row_cache::RowCache,
        store::{FlushRequest, RowWrite},
    },
};

/// A layer is committed when it reaches this size or age.
const COMMIT_BYTES: usize = 1 << 20;
const COMMIT_DELAY: Duration = Duration::from_millis(100);
/// An open layer of this size shows that the low-priority thread does not keep up.
const URGENT_BYTES: usize = 3 * COMMIT_BYTES;
/// Time for which commits then run at normal priority.
const URGENT_PERIOD: Duration = Duration::from_secs(2);
/// The writer waits while the layers have this size. One batch may exceed it.
pub(super) const MAX_PENDING_BYTES: usize = 8 << 20;

/// The CPU priority of a commit thread. There is one of each, because raising a thread's priority needs privileges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    Low,
    Normal,
}

/// The rows of a layer in keyspace `meta`. They differ after every batch, so they identify a commit.
pub(super) type MetaRows = Vec<(Slice, Option<Bytes>)>;

/// A sealed layer to commit, and the flushes that follow it.
pub(super) struct CommitJob {
    pub(super) layer: Arc<Layer>,
    pub(super) flushes: Vec<FlushRequest>,
    /// Bytes written since the last flush.
    pub(super) unflushed_bytes: u64,
    pub(super) status: Arc<CommitStatus>,
}

#[derive(Default)]
pub(crate) struct CommitQueue {
    state: Locked<State>,
    /// Notified after unlocking: a woken thread would preempt the low-priority thread while that holds the lock.
    changed: Condvar,
    #[cfg(any(test, feature = "testing"))]
    pub(super) hook: hook::Hook,
}

#[derive(Default)]
struct State {
    latest: Arc<BatchRows>,
    open_bytes: usize,
    /// `None` while the open layer has no batch.
    commit_at: Option<Instant>,
    /// Whether the writer waits for the commit of the open layer.
    is_awaited: bool,
    sealed_bytes: usize,
    /// The value of `CommitStatus::written` after the last batch of the sealed layer.
    sealed_through: u64,
    last_commit: MetaRows,
    unflushed_bytes: u64,
    /// At most one per caller of a flush, because each waits for its own.
    flushes: Vec<FlushRequest>,
    urgent_until: Option<Instant>,
    phase: Phase,
    is_stopping: bool,
    status: Arc<CommitStatus>,
    #[cfg(any(test, feature = "testing"))]
    is_held: bool,
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Committing,
    /// Lasts until the store is reopened.
    Failed(StoreError),
}

impl State {
    fn pending_bytes(&self) -> usize {
        self.open_bytes + self.sealed_bytes
    }

    fn is_urgent(&self) -> bool {
        self.is_awaited || self.open_bytes >= URGENT_BYTES
    }

    /// Gives the readers of the last batch another stack with the same rows.
    fn change_stack(&self, change: impl FnOnce(&mut LayerStack)) {
        change(Arc::make_mut(&mut self.latest.stack.lock()));
    }

    /// Returns the time of the next commit and the thread that runs it.
    fn next_commit(&self, now: Instant) -> Option<(Instant, Priority)> {
        if !matches!(self.phase, Phase::Idle) {
            return None;
        }
        if !self.flushes.is_empty() || self.is_urgent() {
            return Some((now, Priority::Normal));
        }
        #[cfg(any(test, feature = "testing"))]
        if self.is_held {
            return None;
        }
        let at = self.commit_at?;
        // Independent of `now`, so that both threads agree.
        let was_urgent = self.urgent_until.is_some_and(|until| at < until);
        let priority = if was_urgent { Priority::Normal } else { Priority::Low };
        Some((if self.open_bytes >= COMMIT_BYTES { now } else { at }, priority))
    }

    /// Starts the commit of the layer whose commit has failed, or else of the open layer.
    fn begin(&mut self) -> CommitJob {
        let layer = self.latest.stack().sealed.clone().unwrap_or_else(|| self.seal());
        self.phase = Phase::Committing;
        let flushes = std::mem::take(&mut self.flushes);
        let unflushed_bytes = self.unflushed_bytes;
        if !flushes.is_empty() {
            self.unflushed_bytes = 0;
        }
        CommitJob {
            layer,
            flushes,
            unflushed_bytes,
            status: Arc::clone(&self.status),
        }
    }

    fn seal(&mut self) -> Arc<Layer> {
        if self.open_bytes >= URGENT_BYTES {
            self.urgent_until = Some(Instant::now() + URGENT_PERIOD);
        }
        let layer = Arc::clone(&self.latest.stack().open);
        self.change_stack(|stack| stack.sealed = Some(std::mem::take(&mut stack.open)));
        self.sealed_bytes = std::mem::take(&mut self.open_bytes);
        self.sealed_through = self.status.written.load(Ordering::Acquire);
        self.commit_at = None;
        self.is_awaited = false;
        layer
    }

    /// Returns the cause of a failure once, and [`StoreError::Failed`] afterwards.
    fn check(&mut self) -> Result<(), StoreError> {
        match &mut self.phase {
            Phase::Failed(error) => Err(std::mem::replace(error, StoreError::Failed)),
            Phase::Idle | Phase::Committing => Ok(()),
        }
    }
}

/// The writer's side.
impl CommitQueue {
    /// Must be called while all batches are committed.
    pub(crate) fn set_status(&self, status: &Arc<CommitStatus>) {
        self.state.lock().status = Arc::clone(status);
    }

    /// Waits until the layers can take another batch. Fails if a commit has failed.
    pub(crate) fn reserve(&self) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        loop {
            state.check()?;
            if state.pending_bytes() < MAX_PENDING_BYTES {
                return Ok(());
            }
            state = self.wait(state);
        }
    }

    /// Adds a batch to the open layer, and returns its number. `cache` must not have the batch yet.
    pub(crate) fn push(&self, writes: &[RowWrite], cache: Option<&RowCache>) -> u64 {
        // Held for the whole batch, so that a layer is sealed only between batches.
        let mut state = self.state.lock();
        let batch = state.latest.batch + 1;
        let stack = state.latest.stack();
        let bytes = stack.open.insert(batch, writes, |write| {
            if !write.keyspace.options().cached {
                return None;
            }
            cache?.get(write.keyspace, &write.key, batch)?.map(|row| row.len())
        });
        let stack = Locked::new(stack);
        state.latest = Arc::new(BatchRows { batch, stack });
        let reaches = |limit| state.open_bytes < limit && limit <= state.open_bytes + bytes;
        let must_wake = state.commit_at.is_none() || reaches(COMMIT_BYTES) || reaches(URGENT_BYTES);
        state.commit_at.get_or_insert_with(|| Instant::now() + COMMIT_DELAY);
        state.open_bytes += bytes;
        state.unflushed_bytes += bytes as u64;
        state.status.written.fetch_add(1, Ordering::Release);
        if must_wake {
            self.notify(state);
        }
        batch
    }

    /// Waits until all batches are committed, or a commit has failed.
    pub(crate) fn commit(&self) {
        let mut state = self.state.lock();
        state.is_awaited = state.commit_at.is_some();
        self.changed.notify_all();
        while state.pending_bytes() > 0 && !matches!(state.phase, Phase::Failed(_)) {
            state = self.wait(state);
        }
    }

    pub(crate) fn latest(&self) -> Arc<BatchRows> {
        Arc::clone(&self.state.lock().latest)
    }

    pub(crate) fn request_flush(&self, request: FlushRequest) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        state.check()?;
        state.flushes.push(request);
        self.notify(state);
        Ok(())
    }

    /// Abandons the uncommitted batches of a store that has been replaced. The threads must have stopped.
    pub(crate) fn abandon(&self) {
        let status = std::mem::take(&mut self.state.lock().status);
        status.committed.store(status.written.load(Ordering::Acquire), Ordering::Release);
    }

    fn wait<'q>(&self, state: MutexGuard<'q, State>) -> MutexGuard<'q, State> {
        self.changed.wait(state).unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self, state: MutexGuard<'_, State>) {
        drop(state);
        self.changed.notify_all();
    }
}

/// The side of the commit threads.
impl CommitQueue {
    /// Waits for a commit that this thread must run. Returns `None` when the thread must exit.
    pub(super) fn next_job(&self, priority: Priority) -> Option<CommitJob> {
        let mut state = self.state.lock();
        while !state.is_stopping {
            let now = Instant::now();
            state = match state.next_commit(now).filter(|(_, thread)| *thread == priority) {
                Some((at, _)) if at <= now => return Some(state.begin()),
                Some((at, _)) => self.changed.wait_timeout(state, at - now).unwrap_or_else(PoisonError::into_inner).0,
                None => self.wait(state),
            };
        }
        None
    }

    /// Returns the oldest uncommitted layer, whether it is due or not. No thread may be running.
    pub(super) fn next_remaining_job(&self) -> Result<Option<CommitJob>, StoreError> {
        let mut state = self.state.lock();
        state.check()?;
        Ok((state.commit_at.is_some() || state.latest.stack().sealed.is_some()).then(|| state.begin()))
    }

    /// Replaces the sealed layer with the snapshot that includes it.
    pub(super) fn set_committed(&self, layer: &Layer, snapshot: BatchSnapshot) {
        let meta = meta_rows(layer);
        let mut state = self.state.lock();
        // Closing the old snapshot takes a lock of the engine, so it is dropped after unlocking.
        let _old = state.latest.stack();
        state.change_stack(|stack| {
            stack.sealed = None;
            stack.snapshot = Some(snapshot);
        });
        state.sealed_bytes = 0;
        if !meta.is_empty() {
            state.last_commit = meta;
        }
        state.status.committed.store(state.sealed_through, Ordering::Release);
        self.notify(state);
    }

    /// Ends a job. After a failure the layers are kept, and the queued flushes are cancelled.
    pub(super) fn finish(&self, outcome: Result<(), StoreError>) {
        let mut state = self.state.lock();
        if outcome.is_err() {
            state.flushes.clear();
        }
        state.phase = outcome.map_or_else(Phase::Failed, |()| Phase::Idle);
        self.notify(state);
    }

    /// Returns the commits that the engine may have as its last: the last successful one, and a failed one.
    pub(super) fn possible_last_commits(&self) -> Vec<MetaRows> {
        let state = self.state.lock();
        let failed = state.latest.stack().sealed.as_deref().map(meta_rows);
        failed
            .into_iter()
            .filter(|rows| !rows.is_empty())
            .chain([state.last_commit.clone()])
            .collect()
    }

    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopping = true;
        state.flushes.clear();
        self.notify(state);
    }

    /// Puts the layers on top of another engine, or of none. Existing readers keep theirs. No thread may be running.
    pub(super) fn rebase(&self, snapshot: Option<BatchSnapshot>) {
        let mut state = self.state.lock();
        state.latest = Arc::new(BatchRows {
            batch: state.latest.batch,
            stack: Locked::new(state.latest.stack()),
        });
        state.change_stack(|stack| stack.snapshot = snapshot);
        state.phase = Phase::Idle;
        state.is_stopping = false;
    }
}

fn meta_rows(layer: &Layer) -> MetaRows {
    let mut rows = Vec::new();
    layer.for_each(Keyspace::Meta, |key, version| rows.push((key.clone(), version.value())));
    rows
}
