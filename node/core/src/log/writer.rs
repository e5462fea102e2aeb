//! Writer thread of the log. It takes requests from the queue, where they were already validated, and commits them in groups.
//!
//! Each group takes these steps: one write, one `fdatasync`, write the mark, publish the entry locations, run the callbacks in order. The
//! mark is written before the callbacks run, and becomes durable with the next group's flush or after a short idle time.

use std::{
    collections::VecDeque,
    io, mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use super::{
    disk::Disk,
    entry_table::EntryLocation,
    record::{Record, WriteGroup},
    segment::{DATA_OFFSET, LogMeta, Mark, MarkSlot, Segment},
    spares::{SparePool, is_exhausted},
    state::{LogChange, Phase, Shared, WalState, WriteCallback, WriteRequest, clone_error},
};

/// A commit index alone waits this many times longer than a mark. Losing it costs nothing, because the leader sends it again.
const COMMIT_DELAY_FACTOR: u32 = 20;

/// The writer's state. It reflects what is on disk, whereas readers also see queued changes.
pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) spares: SparePool,
    /// The segment being written.
    pub(super) active: Segment,
    /// Offset of the next group in `active`.
    pub(super) end: u64,
    /// Slot of the newest mark in `active`.
    pub(super) slot: MarkSlot,
    /// The segments before `active`, oldest first.
    pub(super) older: VecDeque<Segment>,
    pub(super) meta: LogMeta,
    /// Number of the last group written.
    pub(super) group: u64,
    /// Whether a mark has been written but not yet flushed.
    pub(super) unflushed: bool,
    pub(super) buffer: WriteGroup,
}

pub(super) enum WriterAction {
    Write(VecDeque<WriteRequest>),
    Flush,
    Close,
    /// The segment thread failed.
    Abort,
}

/// Reason for an abnormal exit of the writer.
pub(super) enum StopReason {
    /// A write or flush failed, so the page cache cannot be trusted.
    Fatal(io::Error),
    /// The log was closed while it waited for disk space.
    Full(io::Error),
}

/// Effects of a group, applied once it is durable.
struct PendingGroup {
    meta: LogMeta,
    /// Index, epoch, offset inside the group, length.
    entries: Vec<(u64, u64, usize, usize)>,
    done: Vec<WriteCallback>,
}

/// Returns a commit record if the commit index in `meta` is out of date and the newly committed entry is covered by `meta`.
fn commit_to_write(meta: &LogMeta, state: &WalState) -> Option<Record<'static>> {
    let committed = state.meta.committed;
    let written = committed.is_none_or(|committed| meta.last.is_some_and(|last| committed.index <= last.index));
    (committed != meta.committed && written).then_some(Record::Committed(committed))
}

impl Writer {
    /// Runs until the log is closed or fails.
    pub(super) fn run(mut self) {
        let outcome = catch_unwind(AssertUnwindSafe(|| self.run_loop()));
        let stop = outcome.unwrap_or_else(|_| Err(StopReason::Fatal(io::Error::other("the log's writer thread panicked"))));
        self.shut_down(stop);
    }

    /// Closes the log and rejects the queued requests.
    pub(super) fn shut_down(mut self, stop: Result<(), StopReason>) {
        let queued = {
            let mut state = self.shared.lock();
            match &stop {
                // The segment thread may have failed first.
                _ if matches!(state.phase, Phase::Failed { .. }) => {}
                Ok(()) => state.phase = Phase::Closed,
                Err(StopReason::Fatal(error) | StopReason::Full(error)) => state.phase = Phase::failed(error),
            }
            mem::take(&mut state.queue)
        };
        for request in queued {
            let rejection = self.shared.lock().phase.check();
            (request.done)(rejection);
        }
        self.spares.close();
        if let Err(StopReason::Fatal(error)) = stop {
            (self.shared.options.on_fatal)(error);
        }
    }

    fn run_loop(&mut self) -> Result<(), StopReason> {
        self.request_spare();
        loop {
            match self.next() {
                WriterAction::Write(requests) => self.write_all(requests)?,
                WriterAction::Flush => self.flush()?,
                WriterAction::Close => return self.flush(),
                WriterAction::Abort => return Ok(()),
            }
        }
    }

    pub(super) fn write_all(&mut self, mut requests: VecDeque<WriteRequest>) -> Result<(), StopReason> {
        while !requests.is_empty() {
            let pending = self.assemble(&mut requests);
            if let Err(stop) = self.commit(pending) {
                // Requeue the remaining requests, so that they are rejected with the rest of the queue.
                let mut state = self.shared.lock();
                while let Some(request) = requests.pop_back() {
                    state.queue.push_front(request);
                }
                return Err(stop);
            }
        }
        Ok(())
    }

    /// Waits for requests, or until the log has been idle long enough to flush deferred writes.
    fn next(&self) -> WriterAction {
        let mut state = self.shared.lock();
        let mut flush_at = None;
        loop {
            if let Some(action) = self.ready_action(&mut state) {
                return action;
            }
            let message = "the lock is never poisoned";
            let Some(delay) = self.begin_wait(&mut state) else {
                state = self.shared.wake.wait(state).expect(message);
                continue;
            };
            let deadline = *flush_at.get_or_insert_with(|| Instant::now() + delay);
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return WriterAction::Flush;
            }
            state = self.shared.wake.wait_timeout(state, left).expect(message).0;
        }
    }

    /// Returns the next action if one is ready without waiting.
    pub(super) fn ready_action(&self, state: &mut WalState) -> Option<WriterAction> {
        if !state.queue.is_empty() {
            return Some(WriterAction::Write(self.drain(state)));
        }
        match state.phase {
            Phase::Running => None,
            Phase::Closing => Some(WriterAction::Close),
            Phase::Closed | Phase::Failed { .. } => Some(WriterAction::Abort),
        }
    }

    /// Returns the idle time after which a deferred mark or commit index is flushed. If there is neither, marks the writer as parked.
    pub(super) fn begin_wait(&self, state: &mut WalState) -> Option<Duration> {
        state.is_writer_parked = !self.unflushed && commit_to_write(&self.meta, state).is_none();
        let factor = if self.unflushed { 1 } else { COMMIT_DELAY_FACTOR };
        (!state.is_writer_parked).then(|| self.shared.options.idle_flush * factor)
    }

    fn drain(&self, state: &mut WalState) -> VecDeque<WriteRequest> {
        let mut bytes = 0;
        let mut requests = VecDeque::new();
        while bytes < self.shared.options.group_bytes
            && let Some(request) = state.queue.pop_front()
        {
            bytes += request.change.bytes();
            requests.push_back(request);
        }
        requests
    }

    /// Encodes requests into the buffer until it is full. The remainder stays in `requests`.
    fn assemble(&mut self, requests: &mut VecDeque<WriteRequest>) -> PendingGroup {
        let limit = self.shared.options.group_bytes;
        self.buffer.reset(limit);
        let number = self.group + 1;
        let mut pending = PendingGroup {
            meta: self.meta,
            entries: Vec::new(),
            done: Vec::new(),
        };

        while self.buffer.len() < limit
            && let Some(mut request) = requests.pop_front()
        {
            match &mut request.change {
                LogChange::Entries { entries, epoch } => {
                    while self.buffer.len() < limit
                        && let Some(entry) = entries.pop_front()
                    {
                        let (offset, length) = self.buffer.push(number, &Record::entry(&entry));
                        pending.entries.push((entry.id.index, *epoch, offset, length));
                        pending.meta.last = Some(entry.id);
                    }
                    if !entries.is_empty() {
                        // The buffer is full. The remaining entries go into the next group.
                        requests.push_front(request);
                        break;
                    }
                }
                LogChange::Record(record) => {
                    self.buffer.push(number, record);
                    pending.meta.apply(record);
                }
                LogChange::Noop => {}
            }
            pending.done.push(request.done);
        }

        // Add the commit index only to a group that is written anyway.
        let committed = commit_to_write(&pending.meta, &self.shared.lock());
        if let Some(record) = committed
            && !self.buffer.is_empty()
        {
            self.buffer.push(number, &record);
            pending.meta.apply(&record);
        }
        pending
    }

    /// Makes the buffered group durable and runs its callbacks.
    fn commit(&mut self, pending: PendingGroup) -> Result<(), StopReason> {
        let PendingGroup { meta, entries, done } = pending;
        let purged = meta.purged != self.meta.purged;
        if !self.buffer.is_empty()
            && let Err(stop) = self.write(&entries, meta, true)
        {
            let (StopReason::Fatal(error) | StopReason::Full(error)) = &stop;
            for done in done {
                done(Err(clone_error(error)));
            }
            return Err(stop);
        }
        if purged {
            self.retire_purged();
        }
        for done in done {
            done(Ok(()));
        }
        Ok(())
    }

    /// Writes and flushes the buffered group. If it will be acknowledged (`acked`), the mark must cover it.
    fn write(&mut self, entries: &[(u64, u64, usize, usize)], meta: LogMeta, acked: bool) -> Result<(), StopReason> {
        let shared = Arc::clone(&self.shared);
        let mut buffer = mem::take(&mut self.buffer);
        buffer.seal(&shared.salt);
        let length = buffer.len() as u64;
        shared.counters.start_group();
        if self.end + length > self.active.capacity {
            self.roll(length)?;
        }
        let start = self.end;
        let file = Arc::clone(&self.active.file);
        self.retry_while_full(|_| file.write_at(buffer.bytes(), start))?;
        self.flush_active()?;
        self.end += length;
        self.group += 1;
        self.meta = meta;
        if acked {
            self.write_mark(&meta.mark(self.group))?;
        }
        shared.counters.finish_group(length, entries.len() as u64);
        self.active.max_index = self.active.max_index.max(entries.iter().map(|(index, ..)| *index).max());
        self.buffer = buffer;

        let segment = self.active.sequence;
        let locations = entries.iter().filter_map(|&(index, epoch, offset, length)| {
            let location = EntryLocation::new(segment, start + offset as u64, length, epoch);
            Some((index, location?))
        });
        shared.lock().mark_written(locations);
        if start <= self.active.capacity / 2 {
            self.request_spare();
        }
        Ok(())
    }

    /// Requests a spare once half of the active segment is used, which leaves time to zero it in the background.
    fn request_spare(&self) {
        if self.end > self.active.capacity / 2 {
            self.spares.request();
        }
    }

    /// Writes the mark into the slot that does not hold the newest one.
    fn write_mark(&mut self, mark: &Mark) -> Result<(), StopReason> {
        let slot = self.slot.other();
        let bytes = mark.encode(&self.shared.salt);
        let file = Arc::clone(&self.active.file);
        self.retry_while_full(|_| file.write_at(&bytes, slot.offset()))?;
        self.slot = slot;
        self.unflushed = true;
        Ok(())
    }

    /// A failed flush is never retried: the kernel may have dropped the dirty pages, and would then report success.
    fn flush_active(&mut self) -> Result<(), StopReason> {
        self.shared.counters.fsyncs.fetch_add(1, Ordering::Relaxed);
        self.active.file.flush().map_err(StopReason::Fatal)?;
        self.shared.counters.finish_io();
        self.unflushed = false;
        Ok(())
    }

    /// Flushes the deferred writes: the last mark and the commit index.
    pub(super) fn flush(&mut self) -> Result<(), StopReason> {
        let committed = commit_to_write(&self.meta, &self.shared.lock());
        match committed {
            Some(record) => {
                self.buffer.reset(self.shared.options.group_bytes);
                self.buffer.push(self.group + 1, &record);
                let mut meta = self.meta;
                meta.apply(&record);
                // This group is not acknowledged, so it needs no mark, and therefore no further flush.
                self.write(&[], meta, false)
            }
            None if self.unflushed => {
                self.shared.counters.start_group();
                let flushed = self.flush_active();
                self.shared.counters.set_idle();
                flushed
            }
            None => Ok(()),
        }
    }

    /// Switches to a new segment with space for `length` bytes of records.
    fn roll(&mut self, length: u64) -> Result<(), StopReason> {
        let sequence = self.active.sequence + 1;
        let spare = self.retry_while_full(|writer| writer.spares.take(DATA_OFFSET + length))?;
        let next = spare.activate(self.disk.as_ref(), self.shared.salt, sequence, self.group, &self.meta);
        let next = next.map_err(StopReason::Fatal)?;
        self.shared.counters.finish_io();
        // Seal the old segment, so that recovery cannot mistake it for the last one. The flush also covers its previous mark.
        let mark = self.meta.mark(self.group);
        self.write_mark(&Mark { sealed: true, ..mark })?;
        self.flush_active()?;

        self.shared.lock().segments.insert(sequence, Arc::clone(&next.file));
        self.shared.counters.segments.fetch_add(1, Ordering::Relaxed);
        self.older.push_back(mem::replace(&mut self.active, next));
        self.end = DATA_OFFSET;
        self.slot = MarkSlot::First;
        Ok(())
    }

    /// Retires the segments whose entries are all purged, oldest first and without leaving a gap.
    fn retire_purged(&mut self) {
        let Some(purged) = self.meta.purged else { return };
        while let Some(oldest) = self
            .older
            .pop_front_if(|oldest| oldest.max_index.is_none_or(|highest| highest <= purged.index))
        {
            // Readers clone the file handle under the lock. If no clone is left after this removal, the file can be overwritten safely.
            self.shared.lock().segments.remove(&oldest.sequence);
            self.spares.retire(oldest);
        }
    }

    /// Retries an operation while disk space or file descriptors are exhausted. Nothing is acknowledged or lost meanwhile: queued requests
    /// are written once the operation succeeds.
    fn retry_while_full<T>(&mut self, mut operation: impl FnMut(&mut Self) -> io::Result<T>) -> Result<T, StopReason> {
        let set_waiting = |shared: &Shared, value| shared.counters.waiting_for_space.swap(value, Ordering::Relaxed);
        loop {
            match operation(self) {
                Ok(value) => {
                    self.shared.counters.finish_io();
                    if set_waiting(&self.shared, false) {
                        tracing::info!("the write-ahead log has resumed");
                    }
                    return Ok(value);
                }
                Err(error) if is_exhausted(&error) => {
                    self.shared.counters.set_idle();
                    if !set_waiting(&self.shared, true) {
                        tracing::warn!(%error, "the write-ahead log waits for disk space or a file descriptor; no writes are acknowledged meanwhile");
                    }
                    // Free space must be polled, but closing the log interrupts the wait.
                    let state = self.shared.lock();
                    let retry = self.shared.options.space_retry;
                    let is_running = |state: &mut WalState| state.phase == Phase::Running;
                    let (state, _) = self
                        .shared
                        .wake
                        .wait_timeout_while(state, retry, is_running)
                        .expect("the lock is never poisoned");
                    if state.phase != Phase::Running {
                        return Err(StopReason::Full(error));
                    }
                    drop(state);
                    self.shared.counters.start_group();
                }
                Err(error) => return Err(StopReason::Fatal(error)),
            }
        }
    }
}
