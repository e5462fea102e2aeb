//! Public handle of the log, usable from any thread. Write methods return immediately and report their result through a callback.

use std::{
    io,
    ops::Range,
    path::Path,
    sync::{Arc, Mutex},
    thread::JoinHandle,
};

use super::{
    disk::{Disk, RealDisk},
    entry::{Entry, LogId, Vote},
    entry_table::{EntryLocation, LogSize},
    error::OpenError,
    metrics::WalMetrics,
    options::WalOptions,
    record::{Frame, Record, Salt, WriteGroup},
    recovery::{self, RecoveredLog, io_error},
    repair,
    replay::Replay,
    segment::{self, DATA_OFFSET, MarkSlot},
    spares::{self, SparePool},
    state::{LogChange, Phase, Shared, StoredEntry, WalState, WriteCallback, WriteRequest},
    writer::Writer,
};
use crate::runtime::latency::LatencyCounts;

/// Maximum span of adjacent records that one read fetches.
const READ_AHEAD_BYTES: u64 = 1 << 20;

/// The write-ahead log. Clones are cheap and share the log. Dropping the last one writes the queued requests and closes the log.
#[derive(Clone)]
pub struct Wal {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    disk: Arc<dyn Disk>,
    writer: Mutex<Option<JoinHandle<()>>>,
}

impl Wal {
    /// Opens the log in `directory`, creating both if they are missing. Reads the whole log, so call it off the async threads.
    ///
    /// # Errors
    /// A damaged log is reported as an [`OpenError`] and left unchanged.
    pub fn open(directory: &Path, options: WalOptions) -> Result<Self, OpenError> {
        let disk = RealDisk::open(directory).map_err(|source| OpenError::Io {
            action: "open the log directory",
            file: directory.display().to_string(),
            source,
        })?;
        Self::open_on(Arc::new(disk), options)
    }

    /// Like [`Wal::open`], but on any [`Disk`].
    pub fn open_on(disk: Arc<dyn Disk>, options: WalOptions) -> Result<Self, OpenError> {
        let (wal, writer) = Self::recover_on(Arc::clone(&disk), options)?;
        let started = wal.start_threads(writer);
        started.map_err(io_error(disk.as_ref(), "start a thread for the log in", ""))?;
        Ok(wal)
    }

    /// Recovers or creates the log, and returns it with a writer that is not started yet.
    pub(super) fn recover_on(disk: Arc<dyn Disk>, options: WalOptions) -> Result<(Self, Writer), OpenError> {
        options.validate()?;
        let failed = |action| io_error(disk.as_ref(), action, "");
        let recovered = match recovery::recover(disk.as_ref())? {
            Some(mut recovered) => {
                repair::repair(disk.as_ref(), &mut recovered).map_err(failed("repair the log in"))?;
                recovered
            }
            None => create(disk.as_ref(), &options).map_err(failed("create the log in"))?,
        };
        let segment = recovered.older.iter().chain([&recovered.active]);
        let segments = segment.map(|segment| (segment.sequence, Arc::clone(&segment.file))).collect();
        let meta = recovered.replay.meta;
        let state = WalState::new(meta, recovered.replay.table, segments, options.cache_bytes);
        let shared = Arc::new(Shared::new(state, recovered.salt, options));
        let spares = SparePool::open(Arc::clone(&shared), Arc::clone(&disk)).map_err(failed("clean up"))?;
        let writer = Writer {
            shared: Arc::clone(&shared),
            disk: Arc::clone(&disk),
            spares,
            active: recovered.active,
            end: recovered.end,
            slot: recovered.slot,
            older: recovered.older.into(),
            meta,
            group: recovered.replay.group,
            unflushed: false,
            buffer: WriteGroup::default(),
        };
        let inner = Arc::new(Inner {
            shared,
            disk,
            writer: Mutex::new(None),
        });
        Ok((Self { inner }, writer))
    }

    fn start_threads(&self, mut writer: Writer) -> io::Result<()> {
        writer.spares.start_thread()?;
        let thread = std::thread::Builder::new()
            .name("log-writer".to_owned())
            .spawn(move || writer.run())?;
        *self.inner.writer.lock().expect("the lock is never poisoned") = Some(thread);
        Ok(())
    }

    /// Appends entries that follow the last one. They can be read as soon as this returns; `done` runs once they are durable.
    pub fn append(&self, entries: Vec<Entry>, done: WriteCallback) {
        self.request(done, |state| state.append(entries));
    }

    /// Saves the vote. Ordered with the entries: `done` runs once it and everything before it are durable.
    pub fn save_vote(&self, vote: Vote, done: WriteCallback) {
        self.request(done, |state| Ok(state.record(Record::Vote(vote))));
    }

    /// Records the commit index. It becomes durable with the next group or after a short idle time, so after a crash [`Wal::committed`] may
    /// return an older value.
    pub fn save_committed(&self, committed: Option<LogId>) {
        let mut state = self.inner.shared.lock();
        state.meta.committed = committed;
        let is_parked = std::mem::take(&mut state.is_writer_parked);
        drop(state);
        if is_parked {
            self.inner.shared.wake_writer();
        }
    }

    /// Discards the entries after `last_kept`, or all entries for `None`. Readers stop seeing them when this returns.
    pub fn truncate_after(&self, last_kept: Option<LogId>, done: WriteCallback) {
        self.request(done, |state| state.truncate_after(last_kept));
    }

    /// Drops the entries up to and including `upto`. After a snapshot install, `upto` may be beyond the last entry, and the log continues
    /// after it. Purge only entries that the state machine has made durable.
    pub fn purge_through(&self, upto: LogId, done: WriteCallback) {
        self.request(done, |state| state.purge_through(upto));
    }

    /// Applies a change to the readers' view, and queues it for the writer.
    fn request(&self, done: WriteCallback, change: impl FnOnce(&mut WalState) -> io::Result<LogChange>) {
        let mut state = self.inner.shared.lock();
        let outcome = state.phase.check().and_then(|()| change(&mut state));
        match outcome {
            Ok(change) => state.queue.push_back(WriteRequest { change, done }),
            Err(error) => {
                // Release the lock first, because the callback may use the log.
                drop(state);
                return done(Err(error));
            }
        }
        drop(state);
        self.inner.shared.wake_writer();
    }

    /// The last vote saved.
    pub fn vote(&self) -> Option<Vote> {
        self.inner.shared.lock().meta.vote
    }

    /// The last commit index saved.
    pub fn committed(&self) -> Option<LogId> {
        self.inner.shared.lock().meta.committed
    }

    /// The last entry, or the last purged one if the log holds none.
    pub fn last(&self) -> Option<LogId> {
        self.inner.shared.lock().meta.last
    }

    /// The last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.inner.shared.lock().meta.purged
    }

    /// Index of the first cached entry. [`Wal::read`] does no I/O from there on.
    pub fn cached_from(&self) -> u64 {
        self.inner.shared.lock().cached_from()
    }

    /// Size of the entries from `index` on.
    pub fn size_from(&self, index: u64) -> LogSize {
        self.inner.shared.lock().table.size_from(index)
    }

    /// First index of the longest suffix that fits into `max`. The suffix always includes the last entry.
    pub fn first_within(&self, max: LogSize) -> u64 {
        self.inner.shared.lock().table.first_within(max)
    }

    /// Reads consecutive entries in `range`, up to `max_bytes` but at least one if any exists. Entries that are not cached are read from
    /// disk, so call this off the async threads.
    ///
    /// # Errors
    /// `InvalidData` if an entry on disk fails its checksum; the message names the file and the offset.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let (stored, cached) = self.inner.shared.lock().find(range, max_bytes);
        let mut entries = Vec::with_capacity(stored.len() + cached.len());
        self.read_stored(&stored, &mut entries)?;
        entries.extend(cached);
        Ok(entries)
    }

    fn read_stored(&self, mut rest: &[StoredEntry], entries: &mut Vec<Entry>) -> io::Result<()> {
        while let Some(((_, first, file), _)) = rest.split_first() {
            // Within a segment, offsets increase with the index.
            let start = u64::from(first.offset);
            let in_window =
                |(_, location, _): &&StoredEntry| location.segment == first.segment && location.end() <= start + READ_AHEAD_BYTES;
            let run = rest.iter().take_while(in_window).count().max(1);
            let (batch, later) = rest.split_at(run);
            let end = batch.last().map_or(start, |(_, location, _)| location.end());
            let mut bytes = vec![0; usize::try_from(end - start).map_err(io::Error::other)?];
            file.read_at(&mut bytes, start)?;
            for (index, location, _) in batch {
                let offset = (location.offset - first.offset) as usize;
                let entry = bytes
                    .get(offset..)
                    .and_then(|bytes| Frame::read(bytes, &self.inner.shared.salt))
                    .and_then(|frame| frame.entry());
                match entry.filter(|entry| entry.id.index == *index) {
                    Some(entry) => entries.push(entry),
                    None => return Err(self.unreadable(*index, location)),
                }
            }
            rest = later;
        }
        Ok(())
    }

    fn unreadable(&self, index: u64, location: &EntryLocation) -> io::Error {
        let file = self.inner.disk.display_path(&segment::name(location.segment));
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "entry {index} is unreadable in {file} at byte {}: the disk lost or changed it; replace the member",
                location.offset
            ),
        )
    }

    /// Whether a write or flush has failed. If so, the log rejects all writes and the process must exit.
    pub fn is_poisoned(&self) -> bool {
        matches!(self.inner.shared.lock().phase, Phase::Failed { .. })
    }

    pub fn metrics(&self) -> WalMetrics {
        self.inner.shared.counters.snapshot(self.size_from(0))
    }

    /// Returns how long each group took to write and flush.
    pub fn flush_latency(&self) -> LatencyCounts {
        self.inner.shared.counters.group_latency.counts()
    }

    /// Writes and flushes the queued requests, then stops the log's threads. This closes the log for all handles. Blocks.
    ///
    /// # Errors
    /// Returns the cause if the log failed before or during the close. Some callbacks have then received an error.
    pub fn close(self) -> io::Result<()> {
        self.inner.close()
    }
}

impl Inner {
    fn close(&self) -> io::Result<()> {
        {
            let mut state = self.shared.lock();
            if state.phase == Phase::Running {
                state.phase = Phase::Closing;
            }
        }
        self.shared.wake_writer();
        let thread = self.writer.lock().expect("the lock is never poisoned").take();
        // A callback may drop the last handle on the writer thread, which must not join itself.
        if let Some(thread) = thread.filter(|thread| thread.thread().id() != std::thread::current().id()) {
            thread.join().map_err(|_| io::Error::other("the log's writer thread panicked"))?;
        }
        let state = self.shared.lock();
        match &state.phase {
            failed @ Phase::Failed { .. } => failed.check(),
            Phase::Running | Phase::Closing | Phase::Closed => Ok(()),
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::warn!(%error, "the write-ahead log was not closed cleanly");
        }
    }
}

/// Creates an empty log. The first segment is small, so that startup does not wait for a large one to be zeroed.
fn create(disk: &dyn Disk, options: &WalOptions) -> io::Result<RecoveredLog> {
    let salt = Salt::new(disk.new_salt()?);
    let spare = spares::prepare(disk, 0, options.first_segment_bytes)?;
    let replay = Replay::default();
    Ok(RecoveredLog {
        active: spare.activate(disk, salt, 1, replay.group, &replay.meta)?,
        mark: replay.meta.mark(replay.group),
        replay,
        salt,
        older: Vec::new(),
        end: DATA_OFFSET,
        torn_end: DATA_OFFSET,
        slot: MarkSlot::First,
        stale: Vec::new(),
    })
}
