//! Applies committed entries, a batch at a time.
//!
//! Owned by one thread, apart from the log's and the heartbeats' (a write to the store may stall for 100 ms). The order in `apply` is
//! what makes a crash harmless and a read consistent: first all rows and `applied` in one batch, then the view, then the answers.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;

use super::{
    batch::Batch,
    change::{ChangeBatch, ChangeSink},
    command::Proposal,
    committed::{CommittedEntry, EntryBody},
    keys,
    level::Level,
    meta::{self, EntryId},
    publisher::{Publisher, Views},
    response::Response,
    view::View,
};
use crate::storage::{FORMAT, FsSpace, IoTracker, Keyspace, ReopeningReader, RowWrite, Store, StoreError, StoreManager, TrackedReader};

/// The state machine over a store.
pub struct Machine<S: Store> {
    store: S,
    /// The state as it is published.
    view: View,
    publisher: Publisher,
    calls: Arc<IoTracker>,
    /// Bytes written since the last flush.
    unflushed_bytes: u64,
    failed: bool,
    /// The answers of a batch whose write failed, and what it would have applied: the rows may be on disk all the same.
    unconfirmed: Option<(EntryId, Vec<Response>)>,
    sink: Option<Box<dyn ChangeSink>>,
}

impl<S: Store> Machine<S> {
    /// Opens the state in `store` and builds the tables from its rows. Blocks.
    ///
    /// # Errors
    /// [`StoreError::NewerFormat`] and [`StoreError::OlderFormat`] when another program wrote the rows, [`StoreError::Damaged`] when a row
    /// makes no sense, and those of the store.
    pub fn open(store: S) -> Result<(Self, Views), StoreError> {
        Self::open_with_max_level(store, Level::NEWEST)
    }

    /// The same for a program that knows feature levels up to `known`.
    ///
    /// # Errors
    /// [`StoreError::NewerLevel`] when the state is of a level above it: nothing was written then. Those of [`Machine::open`].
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

    /// From now on all changes of records are told to `keeper`, which must stand at the revision of the state.
    pub fn set_change_sink(&mut self, sink: Box<dyn ChangeSink>) {
        self.sink = Some(sink);
    }

    /// The last applied entry; none when there never was one.
    pub fn applied(&self) -> Option<EntryId> {
        self.view.applied
    }

    /// The newest feature level that this program knows.
    pub fn max_level(&self) -> Level {
        self.view.tables.max_level
    }

    /// The last applied membership, in raft's own encoding.
    pub fn membership(&self) -> Option<(EntryId, Bytes)> {
        self.view.membership()
    }

    /// Applies all of these entries, in as many batches as [`Machine::apply_next_batch`] makes of them. For a caller that does not go on after
    /// an error: the answers of the batches before are lost then.
    ///
    /// # Errors
    /// As [`Machine::apply_next_batch`].
    pub fn apply(&mut self, entries: Vec<CommittedEntry>) -> Result<Vec<Response>, StoreError> {
        let mut entries = VecDeque::from(entries);
        let mut responses = Vec::with_capacity(entries.len());
        while !entries.is_empty() {
            responses.append(&mut self.apply_next_batch(&mut entries)?);
        }
        Ok(responses)
    }

    /// Takes entries from the front and applies them in one atomic batch, at least one and as many as make a batch of bounded work, and
    /// publishes the view of it before it returns the answers: one per entry taken, and of an entry of many writes one per write
    /// ([`EntryBody::response_count`]). An entry that was applied before is skipped and answered [`Response::None`]. Blocks. The batch is in memory: 16
    /// MiB of rows that were read or written, 4,096 of them, and what the last entry adds to that.
    ///
    /// # Errors
    /// Those of the store. Nothing of the batch is visible then, and the machine takes no more: the member must restart.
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
        // Before the rows: a crash in between leaves changes that are cut off, and never rows whose changes are lost.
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
        Ok(responses)
    }

    fn publish(&mut self, view: View) {
        self.view = view;
        self.publisher.publish(self.view.clone());
    }

    /// After the view of it: who hears of a change finds it there, and finds whether it may see it.
    fn commit_changes(&mut self) {
        if let Some(sink) = &mut self.sink {
            let revision = self.view.revision();
            self.calls.track(|| sink.commit(revision));
        }
    }

    /// Its calls into the store, as they are made.
    pub fn calls(&self) -> Arc<IoTracker> {
        Arc::clone(&self.calls)
    }

    /// Where readers find its views.
    pub fn views(&self) -> Views {
        self.publisher.views()
    }

    /// Where a whole other state can be received; none when the store stands alone.
    pub fn stores(&self) -> Option<Arc<dyn StoreManager<Store = S>>> {
        self.store.manager()
    }

    /// Puts a received state in the place of this one, durably, and publishes its view. A crash leaves the one or the other. Views of the
    /// old state stay readable; its files go with the last of them. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadSnapshot`] when the received rows are not the state after `expected`; this state is as before then. Those of the
    /// store; the machine takes no more entries after them.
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
            return Err(invalid("they have no format".to_owned()));
        }
        let mut view = View::load(reader, self.max_level())?;
        let applied = view.applied;
        if applied != Some(expected) {
            return Err(invalid(format!("they are the state after {applied:?}, not after {expected:?}")));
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

    /// Makes everything applied so far survive a power cut. The log may drop only entries up to what [`Machine::applied`] was before
    /// the call. Blocks.
    ///
    /// # Errors
    /// Those of the store; the machine takes no more entries after it.
    pub fn persist(&mut self) -> Result<(), StoreError> {
        if self.failed {
            return Err(StoreError::Failed);
        }
        let (calls, store, sink) = (&self.calls, &mut self.store, &mut self.sink);
        // What is told has about the bytes of the rows.
        let copies = if sink.is_some() { 2 } else { 1 };
        let outcome = calls.track_flush(copies * std::mem::take(&mut self.unflushed_bytes), || {
            // First: a power cut must not leave rows whose changes are lost.
            if let Some(sink) = sink {
                sink.flush();
            }
            store.persist()
        });
        self.failed = outcome.is_err();
        outcome
    }

    /// Opens the store again after a batch met a full disk, and goes on from what it has applied. Then the batch must be given once more:
    /// it is applied, or, if its rows had reached the disk all the same, only answered. Readers that come meanwhile are refused with
    /// [`StoreError::Reopening`]. Blocks.
    ///
    /// # Errors
    /// Those of the store: call again where [`StoreError::is_locked`] or [`StoreError::is_full`]. [`StoreError::Damaged`] when the rows
    /// are of another moment than the batch or the one before it.
    pub fn reopen(&mut self) -> Result<(), StoreError> {
        self.publish(self.view.with_reader(|_| Arc::new(ReopeningReader)));
        self.store.reopen()?;
        let mut view = View::load(self.store.reader(), self.max_level())?;
        let (applied, before) = (view.applied, self.view.applied);
        let unconfirmed = self.unconfirmed.as_ref().map(|(last_id, _)| *last_id);
        if applied != before && (applied.is_none() || applied != unconfirmed) {
            let reason = format!("applied is {applied:?} after the store was opened again, and was {before:?}");
            return Err(StoreError::damaged(Keyspace::Meta, reason));
        }
        view.tables.change_counts = self.view.tables.change_counts;
        self.publish(view);
        self.commit_changes();
        self.failed = false;
        Ok(())
    }

    /// The file system that the store is on.
    pub fn space(&self) -> Option<FsSpace> {
        self.store.space()
    }

    #[cfg(test)]
    pub(crate) fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// Bytes of the store on disk.
    ///
    /// # Errors
    /// Those of the store.
    pub fn disk_bytes(&self) -> Result<u64, StoreError> {
        self.store.disk_bytes()
    }
}

/// The `first` command of an entry counts what has expired, within the bound of an entry; the others only move the clock.
fn apply_one(batch: &mut Batch, proposal: Proposal, first: bool) -> Result<Response, StoreError> {
    let now_ms = if first {
        batch.advance(proposal.time_ms)?
    } else {
        batch.advance_clock(proposal.time_ms)
    };
    proposal.command.apply(batch, now_ms)
}
