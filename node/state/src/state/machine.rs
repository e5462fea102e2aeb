//! Applies committed entries in batches.
//!
//! A dedicated thread owns the machine, separate from the log and heartbeat threads, because a store call may stall for 100 ms. Crash
//! safety and read consistency depend on the order of apply: write all rows and `applied` in one batch, publish the view, then return the
//! responses.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;

use super::{
    batch::{AccessEvents, Batch},
    change::{ChangeBatch, ChangeSink},
    entries::{
        command::{self, Proposal},
        committed::{CommittedEntry, EntryBody},
        response::Response,
    },
    level::Level,
    publisher::{Publisher, Views},
    rebuild,
    rows::{
        keys,
        meta::{self, EntryId},
    },
    view::View,
};
use crate::storage::{
    CommitStatus, FORMAT, FlushRequest, FsSpace, IoTracker, Keyspace, ReopeningReader, RowWrite, Store, StoreError, StoreManager,
    TrackedReader,
};

/// The state machine on top of a store.
pub struct Machine<S: Store> {
    store: S,
    /// The most recently published view.
    view: Arc<View>,
    publisher: Publisher,
    calls: Arc<IoTracker>,
    commits: Arc<CommitStatus>,
    failed: bool,
    sink: Option<Box<dyn ChangeSink>>,
}

impl<S: Store> Machine<S> {
    /// Opens the state in `store` and builds the tables from its rows. Blocks.
    ///
    /// # Errors
    /// [`StoreError::NewerFormat`] or [`StoreError::OlderFormat`] if the rows have another format, [`StoreError::Damaged`] if a row is
    /// corrupt, or any store error.
    pub fn open(store: S) -> Result<(Self, Views), StoreError> {
        Self::open_with_max_level(store, Level::NEWEST)
    }

    /// Like [`Machine::open`], but supports feature levels only up to `max_level`.
    ///
    /// # Errors
    /// Also fails with [`StoreError::NewerLevel`], without writing anything, if the state has a higher level.
    pub fn open_with_max_level(mut store: S, max_level: Level) -> Result<(Self, Views), StoreError> {
        if meta::check_format(store.reader().as_ref())? {
            let format = Bytes::copy_from_slice(&FORMAT.to_be_bytes());
            store.write(vec![RowWrite {
                keyspace: Keyspace::Meta,
                key: keys::FORMAT.to_vec(),
                value: Some(format),
            }]);
            store.persist()?;
        }
        let commits = Arc::default();
        store.set_commit_status(&commits);
        let view = Arc::new(View::load(store.reader(), max_level)?);
        let (publisher, views) = Publisher::new(Arc::clone(&view));
        let machine = Machine {
            store,
            view,
            publisher,
            calls: Arc::default(),
            commits,
            failed: false,
            sink: None,
        };
        Ok((machine, views))
    }

    /// Sends all further record changes to `sink`, which must be at the same revision as the state.
    pub fn set_change_sink(&mut self, mut sink: Box<dyn ChangeSink>) {
        sink.set_commit_status(Arc::clone(&self.commits));
        self.sink = Some(sink);
    }

    /// Returns the last applied entry, if any.
    pub fn applied(&self) -> Option<EntryId> {
        self.view.applied
    }

    /// Returns the highest feature level that this process supports.
    pub fn max_level(&self) -> Level {
        self.view.tables.max_level
    }

    /// Returns the last applied membership, in the encoding of `raft`.
    pub fn membership(&self) -> Option<(EntryId, Bytes)> {
        self.view.membership()
    }

    /// Applies all entries by calling [`Machine::apply_next_batch`] repeatedly. An error discards the responses of earlier batches, so use
    /// this only if the caller stops after an error.
    pub fn apply(&mut self, entries: Vec<CommittedEntry>) -> Result<Vec<Response>, StoreError> {
        let mut entries = VecDeque::from(entries);
        let mut responses = Vec::with_capacity(entries.len());
        while !entries.is_empty() {
            responses.append(&mut self.apply_next_batch(&mut entries)?);
        }
        Ok(responses)
    }

    /// Applies entries from the front of the queue in one atomic batch, publishes the view and returns the responses: one per entry, or one
    /// per write of a multi-write entry ([`EntryBody::response_count`]). An entry that was already applied is skipped and yields
    /// [`Response::None`]. Blocks.
    ///
    /// The batch is held in memory. It takes at least one entry, and ends with the entry that brings it to 4,096 rows or 16 MiB read or
    /// written.
    ///
    /// # Errors
    /// After a store error nothing of the batch is visible and the machine accepts no more entries, so the member must restart.
    pub fn apply_next_batch(&mut self, entries: &mut VecDeque<CommittedEntry>) -> Result<Vec<Response>, StoreError> {
        self.unless_failed(|machine| machine.apply_batch(entries))
    }

    fn apply_batch(&mut self, entries: &mut VecDeque<CommittedEntry>) -> Result<Vec<Response>, StoreError> {
        // Not tracked: the commit threads report whether they wait for the disk.
        self.store.reserve()?;
        let reader = TrackedReader {
            reader: Arc::clone(&self.view.reader),
            tracker: Arc::clone(&self.calls),
        };
        let mut batch = Batch::new(self.view.tables.clone(), Arc::new(reader));
        let mut applied = self.view.applied;
        let mut membership = None;
        let mut responses = Vec::with_capacity(entries.len());
        while let Some(CommittedEntry { id, body }) = entries.pop_front() {
            if applied.is_some_and(|applied| id.index <= applied.index) {
                responses.extend(std::iter::repeat_n(Response::None, body.response_count()));
                continue;
            }
            rebuild::skip_lost_revisions(&mut batch, applied.map_or(id.term, |applied| applied.term), id.term);
            match body {
                EntryBody::Blank => responses.push(Response::None),
                EntryBody::Membership(bytes) => {
                    membership = Some((id, bytes));
                    responses.push(Response::None);
                }
                EntryBody::Proposal(proposal) => responses.push(apply_one(&mut batch, proposal, true)?),
                EntryBody::Writes(writes) => {
                    for (index, write) in writes.into_iter().enumerate() {
                        responses.push(apply_one(&mut batch, write, index == 0)?);
                    }
                }
            }
            batch.tables.maybe_checkpoint(id.index);
            applied = Some(id);
            if batch.is_full() {
                break;
            }
        }
        let Some(last) = applied else { return Ok(responses) };
        if applied == self.view.applied {
            return Ok(responses);
        }
        let mut finished = batch.finish(last, membership.as_ref());
        finished.tables.change_counts.add(&finished.changes);
        for row in &finished.writes {
            finished.tables.written_bytes += (size_of_val(row) + row.key.len() + row.value.as_ref().map_or(0, bytes::Bytes::len)) as u64;
        }
        self.publisher.announce(&finished);
        // Prepare the changes before writing the rows. A crash in between leaves extra changes, which are truncated, but never loses any.
        if let Some(sink) = &mut self.sink {
            let changes = ChangeBatch {
                before: self.view.revision(),
                after: finished.tables.revision,
                time_ms: finished.tables.clock_ms,
                changes: finished.changes,
                deleted_tenants: finished.deleted_tenants,
            };
            self.calls.track(|| sink.prepare(changes));
        }
        // The rows of a restore or a move would evict those that tenants read.
        let is_staged = |key: &[u8]| finished.tables.transfers.is_staged_record(key);
        self.store.write_with_hint(finished.writes, &is_staged);
        // A restarted member uses these before it has caught up. For example, it would accept a revoked token again.
        if !finished.access.changed.is_empty() || membership.is_some() || finished.tables.level != self.view.level() {
            self.store.commit();
        }
        self.publish(View {
            cached: std::sync::OnceLock::new(),
            applied,
            membership: membership.or_else(|| self.view.membership()),
            tables: finished.tables,
            reader: self.store.reader(),
        });
        // After the view, so that a notified subscriber finds the change there and can check its access to it.
        if let Some(sink) = &mut self.sink {
            self.calls.track(|| sink.publish());
        }
        self.report(finished.access);
        Ok(responses)
    }

    /// Wakes the feeds whose access may have ended, and logs the new audit entries.
    fn report(&mut self, events: AccessEvents) {
        if let Some(sink) = &mut self.sink {
            events.changed.into_iter().for_each(|tenant| sink.wake_subscribers(tenant));
        }
        for (tenant, entry) in events.audited {
            tracing::info!(
                tenant,
                revision = entry.revision,
                actor = entry.actor,
                action = entry.action,
                object = entry.target,
                trace_id = entry.trace_id,
                "audit"
            );
        }
    }

    fn publish(&mut self, view: View) {
        self.view = Arc::new(view);
        self.publisher.publish(Arc::clone(&self.view));
    }

    /// Returns the trackers of the machine's own store calls and of the store's commits.
    pub fn calls(&self) -> [Arc<IoTracker>; 2] {
        [Arc::clone(&self.calls), self.commits.calls()]
    }

    pub fn views(&self) -> Views {
        self.publisher.views()
    }

    /// Returns the store set into which a snapshot can be received, or `None` for a standalone store.
    pub fn stores(&self) -> Option<Arc<dyn StoreManager<Store = S>>> {
        self.store.manager()
    }

    /// Durably replaces the state with a received snapshot and publishes its view. A crash leaves either the old or the new state. Views of
    /// the old state stay readable, and its files are removed when the last one is dropped. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadSnapshot`] if the received rows are not the state after `expected`; the current state is then unchanged. If the
    /// switch to the new store fails, the machine accepts no more entries.
    pub fn replace(&mut self, set: u64, expected: EntryId) -> Result<(), StoreError> {
        if self.failed {
            return Err(StoreError::Failed);
        }
        let stores = self.store.manager().ok_or(StoreError::NotReplaceable)?;
        let store = stores.open(set)?;
        let reader = store.reader();
        let invalid = |reason: String| StoreError::BadSnapshot { reason };
        if meta::check_format(reader.as_ref())? {
            return Err(invalid("the format row is missing".to_owned()));
        }
        let mut view = View::load(reader, self.max_level())?;
        let applied = view.applied;
        if applied != Some(expected) {
            return Err(invalid(format!("the last applied entry is {applied:?}, expected {expected:?}")));
        }
        if let Err(error) = stores.make_current(set) {
            self.failed = true;
            return Err(error);
        }
        std::mem::replace(&mut self.store, store).retire();
        self.store.set_commit_status(&self.commits);
        view.tables.change_counts = self.view.tables.change_counts;
        view.tables.written_bytes = self.view.tables.written_bytes;
        self.publish(view);
        if let Some(sink) = &mut self.sink {
            sink.reset(self.view.revision(), self.view.clock_ms());
        }
        Ok(())
    }

    /// Makes everything applied so far durable. The log may drop entries only up to the value of [`Machine::applied`] before the call.
    /// After an error the machine accepts no more entries. Blocks.
    pub fn persist(&mut self) -> Result<(), StoreError> {
        self.unless_failed(|machine| machine.store.persist_after(machine.change_flusher()))
    }

    /// Like [`Machine::persist`], but entries can be applied meanwhile. `on_durable` gets the current view once that is durable. If it is
    /// dropped instead, call [`Machine::persist`], which reports the cause.
    pub fn start_persist(&mut self, on_durable: impl FnOnce(Arc<View>) + Send + 'static) -> Result<(), StoreError> {
        let view = Arc::clone(&self.view);
        let request = FlushRequest {
            before_sync: self.change_flusher(),
            on_durable: Box::new(move || on_durable(view)),
        };
        self.unless_failed(|machine| machine.store.start_persist(request))
    }

    /// The changes are flushed first: a power loss must not leave rows without their changes.
    fn change_flusher(&self) -> Box<dyn FnOnce() + Send> {
        match &self.sink {
            Some(sink) => sink.flusher(),
            None => Box::new(|| ()),
        }
    }

    /// Runs `operation` unless an earlier one has failed.
    fn unless_failed<T>(&mut self, operation: impl FnOnce(&mut Self) -> Result<T, StoreError>) -> Result<T, StoreError> {
        if self.failed {
            return Err(StoreError::Failed);
        }
        let outcome = operation(self);
        self.failed = outcome.is_err();
        outcome
    }

    /// Reopens the store after it failed on a full disk. The state does not change. Meanwhile reads fail with [`StoreError::Reopening`].
    /// Blocks.
    ///
    /// # Errors
    /// Retry if [`StoreError::is_locked`] or [`StoreError::is_full`] holds. [`StoreError::Damaged`] if committed rows are missing.
    pub fn reopen(&mut self) -> Result<(), StoreError> {
        self.publish(self.view.with_reader(|_| Arc::new(ReopeningReader)));
        self.store.reopen()?;
        self.publish(self.view.with_reader(|_| self.store.reader()));
        self.failed = false;
        Ok(())
    }

    pub fn space(&self) -> Option<FsSpace> {
        self.store.space()
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// Returns the size of the store on disk.
    pub fn disk_bytes(&self) -> Result<u64, StoreError> {
        self.store.disk_bytes()
    }
}

/// Applies one command. Only the `first` of an entry counts expired records, up to the per-entry limit; the others just advance the clock.
fn apply_one(batch: &mut Batch, proposal: Proposal, first: bool) -> Result<Response, StoreError> {
    let now_ms = if first {
        batch.begin_entry();
        batch.advance(proposal.time_ms)?
    } else {
        batch.advance_clock(proposal.time_ms)
    };
    command::apply(proposal.command, batch, now_ms)
}
