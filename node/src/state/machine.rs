//! Applies committed entries in batches.
//!
//! A dedicated thread owns the machine, separate from the log and heartbeat threads, because a store write may stall for 100 ms. Crash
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
    rows::{
        keys,
        meta::{self, EntryId},
    },
    view::View,
};
use crate::storage::{FORMAT, FsSpace, IoTracker, Keyspace, ReopeningReader, RowWrite, Store, StoreError, StoreManager, TrackedReader};

/// The state machine on top of a store.
pub struct Machine<S: Store> {
    store: S,
    /// The most recently published view.
    view: View,
    publisher: Publisher,
    calls: Arc<IoTracker>,
    /// Bytes written since the last flush.
    unflushed_bytes: u64,
    failed: bool,
    /// The last entry and the responses of a batch whose write failed. Its rows may have reached the disk anyway.
    unconfirmed: Option<(EntryId, Vec<Response>)>,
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
            }])?;
            store.persist()?;
        }
        let calls = Arc::default();
        store.set_io_tracker(&calls);
        let view = View::load(store.reader(), max_level)?;
        let (publisher, views) = Publisher::new(view.clone());
        let machine = Machine {
            store,
            view,
            publisher,
            calls,
            unflushed_bytes: 0,
            failed: false,
            unconfirmed: None,
            sink: None,
        };
        Ok((machine, views))
    }

    /// Sends all further record changes to `sink`, which must be at the same revision as the state.
    pub fn set_change_sink(&mut self, sink: Box<dyn ChangeSink>) {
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
        if self.failed {
            return Err(StoreError::Failed);
        }
        let outcome = self.apply_batch(entries);
        self.failed = outcome.is_err();
        outcome
    }

    fn apply_batch(&mut self, entries: &mut VecDeque<CommittedEntry>) -> Result<Vec<Response>, StoreError> {
        if let Some((last_id, responses)) = self.unconfirmed.take()
            && self.view.applied == Some(last_id)
            && let Some(last) = entries.iter().position(|entry| entry.id == last_id)
            && entries
                .iter()
                .take(last + 1)
                .map(|entry| entry.body.response_count())
                .sum::<usize>()
                == responses.len()
        {
            entries.drain(..=last);
            return Ok(responses);
        }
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
            match body {
                EntryBody::Blank => responses.push(Response::None),
                EntryBody::Membership(bytes) => {
                    membership = Some((id, bytes));
                    responses.push(Response::None);
                }
                EntryBody::Proposal(proposal) => responses.push(apply_one(&mut batch, proposal, true)?),
                EntryBody::Writes(writes) => {
                    batch.tables.max_level.ensure_supports(Level::MULTI_WRITE)?;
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
        let Some(last) = applied.filter(|_| applied != self.view.applied) else {
            return Ok(responses);
        };
        let mut finished = batch.finish(last, membership.as_ref());
        let bytes = finished
            .writes
            .iter()
            .map(|row| row.key.len() + row.value.as_ref().map_or(0, Bytes::len));
        self.unflushed_bytes += bytes.sum::<usize>() as u64;
        finished.tables.change_counts.add(&finished.changes);
        let (calls, store) = (&self.calls, &mut self.store);
        // Prepare the changes before writing the rows. A crash in between leaves extra changes, which are truncated, but never loses any.
        if let Some(sink) = &mut self.sink {
            let changes = ChangeBatch {
                before: self.view.revision(),
                after: finished.tables.revision,
                time_ms: finished.tables.clock_ms,
                changes: finished.changes,
                deleted_tenants: finished.deleted_tenants,
            };
            calls.track(|| sink.prepare(changes));
        }
        if let Err(error) = calls.track(|| store.write(finished.writes)) {
            self.unconfirmed = Some((last, responses));
            return Err(error);
        }
        self.publish(View {
            applied,
            membership: membership.or_else(|| self.view.membership()),
            tables: finished.tables,
            reader: self.store.reader(),
        });
        self.commit_changes();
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
        self.view = view;
        self.publisher.publish(self.view.clone());
    }

    /// Call after publishing the view, so that a notified subscriber finds the change there and can check its access to it.
    fn commit_changes(&mut self) {
        if let Some(sink) = &mut self.sink {
            let revision = self.view.revision();
            self.calls.track(|| sink.commit(revision));
        }
    }

    /// Returns the tracker of the machine's store calls.
    pub fn calls(&self) -> Arc<IoTracker> {
        Arc::clone(&self.calls)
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
        let mut store = stores.open(set)?;
        store.set_io_tracker(&self.calls);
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
        view.tables.change_counts = self.view.tables.change_counts;
        self.unconfirmed = None;
        self.publish(view);
        if let Some(sink) = &mut self.sink {
            sink.reset(self.view.revision(), self.view.clock_ms());
        }
        Ok(())
    }

    /// Makes everything applied so far durable. The log may drop entries only up to the value of [`Machine::applied`] before the call.
    /// After an error the machine accepts no more entries. Blocks.
    pub fn persist(&mut self) -> Result<(), StoreError> {
        if self.failed {
            return Err(StoreError::Failed);
        }
        let (calls, store, sink) = (&self.calls, &mut self.store, &mut self.sink);
        // The change history is about as large as the rows.
        let copies = if sink.is_some() { 2 } else { 1 };
        let outcome = calls.track_flush(copies * std::mem::take(&mut self.unflushed_bytes), || {
            // Flush the changes first: a power loss must not leave rows without their changes.
            if let Some(sink) = sink {
                sink.flush();
            }
            store.persist()
        });
        self.failed = outcome.is_err();
        outcome
    }

    /// Reopens the store after a batch failed on a full disk. The caller must then resubmit the batch. It is applied again or, if its rows
    /// reached the disk anyway, only its responses are returned. Meanwhile reads fail with [`StoreError::Reopening`]. Blocks.
    ///
    /// # Errors
    /// Retry if [`StoreError::is_locked`] or [`StoreError::is_full`] holds. [`StoreError::Damaged`] if the rows match neither the failed
    /// batch nor the previous one.
    pub fn reopen(&mut self) -> Result<(), StoreError> {
        self.publish(self.view.with_reader(|_| Arc::new(ReopeningReader)));
        self.store.reopen()?;
        let mut view = View::load(self.store.reader(), self.max_level())?;
        let (applied, before) = (view.applied, self.view.applied);
        let unconfirmed = self.unconfirmed.as_ref().map(|(last_id, _)| *last_id);
        if applied != before && (applied.is_none() || applied != unconfirmed) {
            let reason = format!("applied is {applied:?} after reopening the store, but was {before:?}");
            return Err(StoreError::damaged(Keyspace::Meta, reason));
        }
        view.tables.change_counts = self.view.tables.change_counts;
        self.publish(view);
        self.commit_changes();
        self.failed = false;
        Ok(())
    }

    pub fn space(&self) -> Option<FsSpace> {
        self.store.space()
    }

    #[cfg(test)]
    pub(crate) fn store_mut(&mut self) -> &mut S {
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
        batch.advance(proposal.time_ms)?
    } else {
        batch.advance_clock(proposal.time_ms)
    };
    command::apply(proposal.command, batch, now_ms)
}
