//! The one who writes history: the apply thread, batch by batch. In: changes, before and after the store has them. Out: frames at the end of the
//! last file, and the changes in memory. Absent: errors. What cannot be written is dropped with all that came before it, and readers are told.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    contents::Moment,
    feeds::{Feeds, Shared},
    files::remove,
    frame,
    owed::Owed,
    recent::HasFiles,
    resume::resume,
    segment::Segment,
    tidy::{Tidier, flush_names},
};
use crate::state::{Changes, Keeper, TenantId};

/// After a failed write, when the next one is tried.
const PAUSE: Duration = Duration::from_secs(1);
/// A file's size: a part of all, so that little goes at a time.
const PARTS: u64 = 16;
const LEAST: u64 = 64 << 10;
const MOST: u64 = 64 << 20;

/// How much is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Bytes of all files, and up to one file and one batch more, and what is being rewritten; 0: no files.
    pub bytes: u64,
    /// What is older may go; none: as the cluster's settings say.
    pub retention: Option<Duration>,
}

impl Bounds {
    /// The size at which a file is finished.
    fn file(self) -> u64 {
        (self.bytes / PARTS).clamp(LEAST, MOST)
    }
}

/// The state machine's end of history. When it goes, every feed ends.
pub struct Writer {
    shared: Arc<Shared>,
    directory: PathBuf,
    bounds: Bounds,
    owed: Box<dyn Owed>,
    /// None: there are no files.
    tidier: Option<Tidier>,
    /// The file that is written to; none after a failure.
    segment: Option<Arc<Segment>>,
    /// Written since the last flush.
    unflushed: Vec<Arc<Segment>>,
    /// What the store has not confirmed yet, and where its frames end.
    prepared: Option<(Changes, Option<u64>)>,
    /// What the store has reached.
    reached: Moment,
    failed: Option<Instant>,
    spare: Vec<u8>,
}

/// Opens the history in `directory` of a state that is at this revision, of this moment. What does not fit the state is dropped. Blocks. There is
/// no failure: without files there is the history in memory.
pub fn open(directory: PathBuf, mut bounds: Bounds, owed: Box<dyn Owed>, revision: u64, time_ms: u64) -> (Writer, Feeds) {
    let has_files = if bounds.bytes > 0 { HasFiles::Yes } else { HasFiles::No };
    let shared = Shared::new(revision, has_files);
    let start = || Tidier::start(Arc::clone(&shared), directory.clone(), bounds.file(), bounds.bytes);
    let tidier = (bounds.bytes > 0).then(start).transpose().unwrap_or_else(|error| {
        tracing::warn!(%error, "history has no thread: only the last changes are kept, in memory");
        None
    });
    if tidier.is_none() {
        bounds.bytes = 0;
    }
    let mut writer = Writer {
        shared: Arc::clone(&shared),
        directory,
        bounds,
        owed,
        tidier,
        segment: None,
        unflushed: Vec::new(),
        prepared: None,
        reached: Moment { revision, time_ms },
        failed: None,
        spare: Vec::new(),
    };
    writer.resume();
    (writer, Feeds(shared))
}

impl Writer {
    /// Takes over the files that are there.
    fn resume(&mut self) {
        let resumed = resume(&self.directory, &self.shared.files, self.reached);
        match resumed {
            Ok(resumed) if resumed.leads_here && self.bounds.bytes > 0 => match resumed.last {
                Some(last) => self.segment = Some(last),
                None => self.add_segment(self.reached).unwrap_or_else(|error| self.lose(&error)),
            },
            Ok(resumed) => {
                let (_, oldest, _) = self.shared.files.figures();
                if !resumed.leads_here && self.shared.files.ledger().last().is_some() {
                    tracing::warn!(
                        oldest,
                        revision = self.reached.revision,
                        "history does not lead to the state's revision: it begins again there, and readers that want more are told"
                    );
                    self.shared.files.note_loss();
                }
                self.begin_files(self.reached);
            }
            Err(error) => self.lose(&error),
        }
        self.shared.files.ledger().reach(self.reached);
        // They were deleted just before the end.
        let there = self.shared.files.ledger().tenants();
        let gone: Vec<_> = there.into_iter().filter(|tenant| self.owed.bytes(*tenant).is_none()).collect();
        self.forget(&gone);
        self.wake();
    }

    fn retention_ms(&self) -> u64 {
        let retention = self.bounds.retention.unwrap_or_else(|| self.owed.retention());
        u64::try_from(retention.as_millis()).unwrap_or(u64::MAX)
    }

    fn wake(&self) {
        if let Some(tidier) = &self.tidier {
            tidier.wake(self.retention_ms());
        }
    }

    /// Begins again in files, here.
    fn begin_files(&mut self, here: Moment) {
        self.drop_files();
        if self.bounds.bytes > 0
            && let Err(error) = self.add_segment(here)
        {
            self.lose(&error);
        }
    }

    fn drop_files(&mut self) {
        self.segment = None;
        self.unflushed.clear();
        self.shared.files.clear();
    }

    fn add_segment(&mut self, after: Moment) -> io::Result<()> {
        let segment = Arc::new(Segment::create(&self.directory, after)?);
        self.shared.files.ledger().add(Arc::clone(&segment));
        self.unflushed.push(Arc::clone(&segment));
        self.segment = Some(segment);
        self.failed = None;
        Ok(())
    }

    /// Drops all files. The changes in memory stay, and so does every feed that keeps up.
    fn lose(&mut self, error: &io::Error) {
        // Told once, not at each try.
        if self.failed.is_none() {
            tracing::warn!(%error, "history cannot be written: its files are dropped, and readers that are behind are told; writes go on");
            self.shared.files.note_loss();
        }
        self.failed = Some(Instant::now());
        self.drop_files();
    }

    /// Writes a batch behind what readers may see. Answers where it ends; none when there is no file.
    fn write(&mut self, changes: &Changes) -> Option<u64> {
        // A reader may have found it damaged.
        let is_kept = |segment: &Arc<Segment>| self.shared.files.ledger().last().is_some_and(|last| Arc::ptr_eq(last, segment));
        if !self.segment.as_ref().is_some_and(is_kept) {
            if self.failed.is_some_and(|failed| failed.elapsed() < PAUSE) || self.bounds.bytes == 0 {
                return None;
            }
            self.drop_files();
            if let Err(error) = self.add_segment(self.reached) {
                self.lose(&error);
            }
        }
        let segment = Arc::clone(self.segment.as_ref()?);
        let mut end = segment.end();
        let written = frame::write(changes, &mut self.spare, |piece| {
            segment.write(piece, end)?;
            end += piece.len() as u64;
            Ok(())
        });
        self.spare.shrink_to(64 << 10);
        match written {
            Ok(()) => {
                self.count(changes);
                Some(end)
            }
            Err(error) => {
                self.lose(&error);
                None
            }
        }
    }

    /// Notes whose bytes they are. Before the store has them, so that no reader of the new state finds the old count.
    fn count(&self, changes: &Changes) {
        let mut ledger = self.shared.files.ledger();
        for (tenant, bytes, last) in by_tenant(changes) {
            ledger.wrote(tenant, bytes, last);
        }
    }

    /// Whether nothing is in the file that is written to.
    fn is_empty(&self) -> bool {
        let first = self.segment.as_ref().map(|segment| segment.first.revision);
        first.is_none_or(|first| first == self.reached.revision)
    }

    /// The next file, when this one is full or old; and what is more than tenants are owed goes.
    fn turn(&mut self, time_ms: u64) {
        let Some(segment) = &self.segment else { return };
        let retention_ms = self.retention_ms();
        let is_old = segment.first.time_ms.saturating_add(retention_ms / PARTS) < time_ms;
        if self.is_empty() || !(is_old || segment.end() >= self.bounds.file()) {
            return;
        }
        if let Err(error) = self.add_segment(self.reached) {
            self.lose(&error);
            return;
        }
        let owed = |tenant| self.owed.bytes(tenant).unwrap_or_default();
        let old_ms = time_ms.saturating_sub(retention_ms);
        let gone = self.shared.files.ledger().trim(&owed, old_ms, self.bounds.bytes);
        remove(&gone);
        self.wake();
    }

    /// The values of deleted tenants are their data: they go soon.
    fn forget(&mut self, deleted: &[TenantId]) {
        if deleted.is_empty() {
            return;
        }
        let mut is_in_last = false;
        for tenant in deleted {
            is_in_last |= self.shared.files.ledger().forget(*tenant);
            self.shared.recent().forget(*tenant);
        }
        // Only finished files are rewritten.
        if is_in_last
            && !self.is_empty()
            && let Err(error) = self.add_segment(self.reached)
        {
            self.lose(&error);
        }
        self.wake();
    }
}

/// How many bytes of frames each run of changes of one tenant has, and its last change.
fn by_tenant(changes: &Changes) -> impl Iterator<Item = (TenantId, u64, Moment)> {
    let runs = changes.list.chunk_by(|one, next| one.tenant == next.tenant);
    runs.filter_map(|run| {
        let last = run.last()?;
        let moment = Moment {
            revision: last.revision,
            time_ms: last.time_ms,
        };
        Some((last.tenant, run.iter().map(frame::length).sum(), moment))
    })
}

impl Keeper for Writer {
    fn prepare(&mut self, changes: Changes) {
        // Each record's change takes a revision of its own.
        if changes.before == changes.after {
            return;
        }
        self.turn(changes.time_ms);
        let end = self.write(&changes);
        self.prepared = Some((changes, end));
    }

    fn reached(&mut self, revision: u64) {
        let Some((changes, end)) = self.prepared.take() else { return };
        if changes.after != revision {
            // The store has not taken the batch. Its frames must not stand behind shorter ones.
            if end.is_some() {
                let mut ledger = self.shared.files.ledger();
                by_tenant(&changes).for_each(|(tenant, bytes, _)| ledger.took_back(tenant, bytes));
            }
            if let Some(Err(error)) = self.segment.as_ref().map(|segment| segment.cut()) {
                self.lose(&error);
            }
            return;
        }
        self.reached = Moment {
            revision,
            time_ms: changes.time_ms,
        };
        self.shared.files.ledger().reach(self.reached);
        if let (Some(segment), Some(end)) = (&self.segment, end) {
            segment.show(end);
            if self.unflushed.last().is_none_or(|last| !Arc::ptr_eq(last, segment)) {
                self.unflushed.push(Arc::clone(segment));
            }
        }
        let deleted = changes.deleted.clone();
        self.shared.recent().add(changes);
        self.forget(&deleted);
    }

    fn begin(&mut self, revision: u64, time_ms: u64) {
        self.prepared = None;
        self.reached = Moment { revision, time_ms };
        self.begin_files(self.reached);
        self.shared.files.ledger().reach(self.reached);
        self.shared.recent().begin(revision);
    }

    fn flush(&mut self) {
        let unflushed = std::mem::take(&mut self.unflushed);
        if unflushed.is_empty() {
            return;
        }
        let names = flush_names(&self.directory);
        let flushed = unflushed.iter().try_fold((), |(), segment| segment.flush()).and(names);
        if let Err(error) = flushed {
            self.lose(&error);
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.recent().close();
    }
}
