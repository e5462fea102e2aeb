//! In-memory state of the log: the readers' view and the writer's queue. Nothing here does I/O.
//!
//! One lock covers both, so changes become durable in the order in which readers see them.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use super::disk::File;
use super::entry::{Entry, LogId};
use super::entry_table::{EntryLocation, EntryTable};
use super::metrics::Counters;
use super::options::WalOptions;
use super::record::{ENTRY_HEADER_BYTES, Record, Salt};
use super::segment::LogMeta;
use crate::runtime::memory::Capacity;

/// Receives the result of a request, on the writer thread or, if the request is rejected, on the caller's. It must not block.
pub type WriteCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

const MAX_PAYLOAD_BYTES: usize = 256 << 20;

/// A queued write. `done` is called once this request and all earlier ones are durable.
pub(super) struct WriteRequest {
    pub(super) change: LogChange,
    pub(super) done: WriteCallback,
}

pub(super) enum LogChange {
    Entries { entries: VecDeque<Entry>, epoch: u64 },
    Record(Record<'static>),
    Noop,
}

impl LogChange {
    /// Approximate size of the change in a group.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Entries { entries, .. } => entries.iter().map(cache_cost).sum(),
            Self::Record(_) | Self::Noop => 64,
        }
    }
}

/// Lifecycle phase of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    /// Rejects new requests, and writes the queued ones.
    Closing,
    Closed,
    Failed {
        kind: io::ErrorKind,
        message: String,
    },
}

impl Phase {
    pub(super) fn failed(error: &io::Error) -> Self {
        Self::Failed {
            kind: error.kind(),
            message: error.to_string(),
        }
    }

    /// Fails unless the log accepts requests.
    pub(super) fn check(&self) -> io::Result<()> {
        match self {
            Self::Running => Ok(()),
            Self::Closing | Self::Closed => Err(io::Error::new(io::ErrorKind::BrokenPipe, "the log is closed")),
            Self::Failed { kind, message } => Err(io::Error::new(
                *kind,
                format!("the log has failed and accepts no more writes; restart the process: {message}"),
            )),
        }
    }
}

/// Index, location and file of an entry that is not cached.
pub(super) type StoredEntry = (u64, EntryLocation, Arc<dyn File>);

/// The log as callers see it, including queued changes.
pub(super) struct WalState {
    pub(super) meta: LogMeta,
    pub(super) table: EntryTable,
    pub(super) queue: VecDeque<WriteRequest>,
    pub(super) phase: Phase,
    /// Whether the writer waits without a timer. Otherwise it finds a new commit index by itself.
    pub(super) is_writer_parked: bool,
    pub(super) segments: BTreeMap<u64, Arc<dyn File>>,
    /// The newest entries: always a suffix of the table.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    cache_limit: Capacity,
    epoch: u64,
}

/// State shared by the log's handles and threads.
pub(super) struct Shared {
    state: Mutex<WalState>,
    pub(super) wake: Condvar,
    /// Replaces `wake` if the writer is an async task.
    #[cfg(test)]
    pub(super) notify: tokio::sync::Notify,
    pub(super) counters: Counters,
    pub(super) salt: Salt,
    pub(super) options: WalOptions,
}

impl Shared {
    pub(super) fn new(state: WalState, salt: Salt, options: WalOptions) -> Self {
        Self {
            state: Mutex::new(state),
            wake: Condvar::new(),
            #[cfg(test)]
            notify: tokio::sync::Notify::new(),
            counters: Counters::default(),
            salt,
            options,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, WalState> {
        self.state.lock().expect("the lock is never poisoned")
    }

    pub(super) fn wake_writer(&self) {
        self.wake.notify_one();
        #[cfg(test)]
        self.notify.notify_one();
    }

    /// Fails the log and all queued requests after an error outside the writer thread.
    pub(super) fn fail(&self, error: io::Error) {
        let pending = {
            let mut state = self.lock();
            if matches!(state.phase, Phase::Failed { .. } | Phase::Closed) {
                return;
            }
            state.phase = Phase::failed(&error);
            std::mem::take(&mut state.queue)
        };
        for request in pending {
            (request.done)(Err(clone_error(&error)));
        }
        self.wake_writer();
        (self.options.on_fatal)(error);
    }
}

pub(super) fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

fn cache_cost(entry: &Entry) -> usize {
    entry.payload.len() + size_of::<Entry>()
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}

impl WalState {
    pub(super) fn new(meta: LogMeta, table: EntryTable, segments: BTreeMap<u64, Arc<dyn File>>, cache_limit: Capacity) -> Self {
        Self {
            meta,
            table,
            queue: VecDeque::new(),
            phase: Phase::Running,
            is_writer_parked: false,
            segments,
            cache: VecDeque::new(),
            cache_bytes: 0,
            cache_limit,
            epoch: 0,
        }
    }

    /// Appends entries, which must directly follow the last one.
    pub(super) fn append(&mut self, entries: Vec<Entry>) -> io::Result<LogChange> {
        self.check_sequence(&entries)?;
        for entry in &entries {
            let length = u32::try_from(ENTRY_HEADER_BYTES + entry.payload.len()).expect("larger payloads were rejected");
            self.table.push(entry.id.index, EntryLocation::queued(self.epoch, length));
            self.meta.last = Some(entry.id);
            self.cache_bytes += cache_cost(entry);
            self.cache.push_back(entry.clone());
        }
        let entries = entries.into();
        let epoch = self.epoch;
        Ok(LogChange::Entries { entries, epoch })
    }

    fn check_sequence(&self, entries: &[Entry]) -> io::Result<()> {
        let mut next = self.meta.next_index();
        for entry in entries {
            if let Some(next) = next.filter(|next| *next != entry.id.index) {
                return Err(invalid(format!(
                    "entry {} cannot be appended: the next index is {next}; truncate or purge first",
                    entry.id
                )));
            }
            if entry.payload.len() > MAX_PAYLOAD_BYTES {
                return Err(invalid(format!(
                    "entry {} has {} bytes: the log accepts at most {MAX_PAYLOAD_BYTES}",
                    entry.id,
                    entry.payload.len()
                )));
            }
            next = entry.id.index.checked_add(1);
            if next.is_none() {
                return Err(invalid(format!("entry {} has the maximum index", entry.id)));
            }
        }
        Ok(())
    }

    /// Applies a record to the metadata, and returns the change to queue.
    pub(super) fn record(&mut self, record: Record<'static>) -> LogChange {
        self.meta.apply(&record);
        LogChange::Record(record)
    }

    pub(super) fn truncate_after(&mut self, after: Option<LogId>) -> io::Result<LogChange> {
        let index = |id: Option<LogId>| id.map(|id| id.index);
        if index(after) < index(self.meta.purged) {
            return Err(invalid(format!(
                "cannot truncate after {after:?}: entries up to {:?} are purged",
                self.meta.purged
            )));
        }
        if index(after) >= index(self.meta.last) {
            return Ok(LogChange::Noop);
        }
        let first_removed = after.map_or(0, |id| id.index + 1);
        self.table.truncate_from(first_removed);
        while let Some(entry) = self.cache.pop_back_if(|entry| entry.id.index >= first_removed) {
            self.cache_bytes -= cache_cost(&entry);
        }
        self.epoch += 1;
        Ok(self.record(Record::Truncate(after)))
    }

    pub(super) fn purge_through(&mut self, upto: LogId) -> io::Result<LogChange> {
        if upto.index == u64::MAX {
            return Err(invalid(format!("cannot purge through {upto}: no index would be left")));
        }
        if self.meta.purged.is_some_and(|purged| purged.index >= upto.index) {
            return Ok(LogChange::Noop);
        }
        self.table.purge_through(upto.index);
        while let Some(entry) = self.cache.pop_front_if(|entry| entry.id.index <= upto.index) {
            self.cache_bytes -= cache_cost(&entry);
        }
        Ok(self.record(Record::Purge(upto)))
    }

    /// Records where entries were written, and shrinks the cache to its limit.
    pub(super) fn mark_written(&mut self, locations: impl Iterator<Item = (u64, EntryLocation)>) {
        for (index, location) in locations {
            self.table.mark_written(index, location);
        }
        let limit = self.cache_limit.get();
        // Only written entries may be evicted.
        while self.cache_bytes as u64 > limit
            && let Some(entry) = self.cache.front()
            && self.table.get(entry.id.index).is_some_and(EntryLocation::is_written)
        {
            self.cache_bytes -= cache_cost(entry);
            self.cache.pop_front();
        }
    }

    /// Index of the first cached entry. The cache is a suffix of the log.
    pub(super) fn cached_from(&self) -> u64 {
        self.table.end() - self.cache.len() as u64
    }

    /// Finds the entries in `range`, up to `max_bytes` but at least one. Returns the locations of the uncached entries, and the cached
    /// entries that follow them.
    pub(super) fn find(&self, range: Range<u64>, max_bytes: usize) -> (Vec<StoredEntry>, Vec<Entry>) {
        let cached_from = self.cached_from();
        let mut stored = Vec::new();
        let mut cached = Vec::new();
        let mut bytes = 0_usize;
        for index in range.start.max(self.table.first())..range.end.min(self.table.end()) {
            let entry = index
                .checked_sub(cached_from)
                .and_then(|position| self.cache.get(usize::try_from(position).ok()?));
            let Some(location) = self.table.get(index) else { break };
            let length = entry.map_or(location.length as usize, |entry| entry.payload.len());
            bytes = bytes.saturating_add(length);
            if bytes > max_bytes && !(stored.is_empty() && cached.is_empty()) {
                break;
            }
            match (entry, self.segments.get(&location.segment)) {
                (Some(entry), _) => cached.push(entry.clone()),
                (None, Some(file)) => stored.push((index, *location, Arc::clone(file))),
                // Unreachable: an uncached entry has been written, and its segment stays in the map while the table refers to it.
                (None, None) => break,
            }
        }
        (stored, cached)
    }
}
