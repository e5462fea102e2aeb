//! The thread that writes. In: requests from the queue. Out: groups on disk, and their callbacks. Absent: any decision about requests;
//! they were checked when they were queued.
//!
//! For each group: one write, one `fdatasync`, the mark, the places for readers, then the callbacks in order. The mark is written
//! before the callbacks and becomes durable with the next group's flush, or by itself after a short idle time.

use std::collections::VecDeque;
use std::io;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::disk::Disk;
use super::entry_table::EntryLocation;
use super::group::WriteGroup;
use super::record::Record;
use super::segment::{DATA_OFFSET, LogMeta, Mark, MarkSlot, Segment};
use super::spares::{SparePool, is_exhausted};
use super::state::{LogChange, Phase, Shared, WalState, WriteCallback, WriteRequest, clone_error};

/// The writer's own view: what is on disk, where readers already see what is queued.
pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) spares: SparePool,
    /// The segment being written.
    pub(super) active: Segment,
    /// Where the next group goes in it.
    pub(super) end: u64,
    /// Where its newest mark stands.
    pub(super) slot: MarkSlot,
    /// The segments before it, oldest first.
    pub(super) older: VecDeque<Segment>,
    pub(super) meta: LogMeta,
    /// The last group written.
    pub(super) group: u64,
    /// Whether a mark was written that no flush has covered yet.
    pub(super) unflushed: bool,
    pub(super) buffer: WriteGroup,
}

/// What to do next.
pub(super) enum WriterAction {
    Write(VecDeque<WriteRequest>),
    Flush,
    Close,
    /// The segment thread failed.
    Abort,
}

/// Why the writer ends before it is asked to.
pub(super) enum StopReason {
    /// A write or a flush failed: what the page cache holds can't be trusted.
    Fatal(io::Error),
    /// The log was closed while it waited for disk space.
    Full(io::Error),
}

/// What a group means once it is durable.
struct PendingGroup {
    meta: LogMeta,
    /// Index, epoch, offset inside the group, length.
    entries: Vec<(u64, u64, usize, usize)>,
    done: Vec<WriteCallback>,
}

/// The commit index to record after `standing`, if the one there is out of date and this one's entry is already written.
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

    /// Closes the log, and refuses what still waits.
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
                // The rest goes back, so that it is refused like everything else in the queue.
                let mut state = self.shared.lock();
                while let Some(request) = requests.pop_back() {
                    state.queue.push_front(request);
                }
                return Err(stop);
            }
        }
        Ok(())
    }

    /// Waits for requests, or for the moment when idling has lasted long enough to flush what rides along.
    fn next(&self) -> WriterAction {
        let mut state = self.shared.lock();
        let mut flush_at = None;
        loop {
            if let Some(action) = self.ready_action(&mut state) {
                return action;
            }
            let message = "nothing panics while it holds this lock";
            if !self.has_deferred(&state) {
                state = self.shared.wake.wait(state).expect(message);
                continue;
            }
            let deadline = *flush_at.get_or_insert_with(|| Instant::now() + self.shared.options.idle_flush);
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return WriterAction::Flush;
            }
            state = self.shared.wake.wait_timeout(state, left).expect(message).0;
        }
    }

    /// What can be done at once.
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

    /// Whether something rides along that is flushed by itself when the log is idle.
    pub(super) fn has_deferred(&self, state: &WalState) -> bool {
        self.unflushed || commit_to_write(&self.meta, state).is_some()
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

    /// Encodes requests into the buffer until it is full; what does not fit stays in `requests`.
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
        let committed = commit_to_write(&pending.meta, &self.shared.lock());
        if let Some(record) = committed.filter(|_| !self.buffer.is_empty()) {
            self.buffer.push(number, &record);
            pending.meta.apply(&record);
        }
        pending
    }

    /// Makes the buffered group durable and answers for it.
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

    /// `promised`: a caller will be told, so the mark must cover the group.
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

    /// Asks for the next segment once half of this one is used: early enough for it to be zeroed beside the log.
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

    /// A flush that fails is never tried again: the kernel may have dropped the pages and report success next time.
    fn flush_active(&mut self) -> Result<(), StopReason> {
        self.shared.counters.fsyncs.fetch_add(1, Ordering::Relaxed);
        self.active.file.flush().map_err(StopReason::Fatal)?;
        self.shared.counters.finish_io();
        self.unflushed = false;
        Ok(())
    }

    /// Flushes what rode along: the last mark, and the commit index.
    pub(super) fn flush(&mut self) -> Result<(), StopReason> {
        let committed = commit_to_write(&self.meta, &self.shared.lock());
        match committed {
            Some(record) => {
                self.buffer.reset(self.shared.options.group_bytes);
                self.buffer.push(self.group + 1, &record);
                let mut meta = self.meta;
                meta.apply(&record);
                // No caller is told, so the mark need not cover it, and this flush is the last one.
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

    /// Goes on in a new segment with room for `length` bytes of records.
    fn roll(&mut self, length: u64) -> Result<(), StopReason> {
        let sequence = self.active.sequence + 1;
        let spare = self.retry_while_full(|writer| writer.spares.take(DATA_OFFSET + length))?;
        let next = spare.activate(self.disk.as_ref(), self.shared.salt, sequence, self.group, &self.meta);
        let next = next.map_err(StopReason::Fatal)?;
        self.shared.counters.finish_io();
        // From here on the old segment must not pass for the last one. Its flush also covers its last mark.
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

    /// Hands over segments that hold no entry above the purged ones, oldest first and without a gap.
    fn retire_purged(&mut self) {
        let Some(purged) = self.meta.purged else { return };
        while let Some(oldest) = self
            .older
            .pop_front_if(|oldest| oldest.max_index.is_none_or(|highest| highest <= purged.index))
        {
            // Readers clone the handle under the lock: with no clone left once it is out of the map, no reader sees the old bytes.
            self.shared.lock().segments.remove(&oldest.sequence);
            self.spares.retire(oldest);
        }
    }

    /// Repeats an operation while the volume is full. Nothing is acknowledged meanwhile, and nothing is lost: what waits is written
    /// when there is space again.
    fn retry_while_full<T>(&mut self, mut operation: impl FnMut(&mut Self) -> io::Result<T>) -> Result<T, StopReason> {
        let set_waiting = |shared: &Shared, value| shared.counters.waiting_for_space.swap(value, Ordering::Relaxed);
        loop {
            match operation(self) {
                Ok(value) => {
                    self.shared.counters.finish_io();
                    if set_waiting(&self.shared, false) {
                        tracing::info!("the write-ahead log goes on");
                    }
                    return Ok(value);
                }
                Err(error) if is_exhausted(&error) => {
                    self.shared.counters.set_idle();
                    if !set_waiting(&self.shared, true) {
                        tracing::warn!(%error, "the write-ahead log waits for disk space, or for a file descriptor, and acknowledges nothing until there is some");
                    }
                    // Free space can't be awaited, only looked for; closing can.
                    let state = self.shared.lock();
                    let retry = self.shared.options.space_retry;
                    let is_running = |state: &mut WalState| state.phase == Phase::Running;
                    let (state, _) = self
                        .shared
                        .wake
                        .wait_timeout_while(state, retry, is_running)
                        .expect("nothing panics while it holds this lock");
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
