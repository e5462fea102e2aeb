//! The one who writes history: the apply thread, batch by batch. In: changes, before and after the store has them. Out: frames at the end of the
//! last file, and the changes in memory. Absent: errors. What cannot be written is dropped with all that came before it, and readers are told.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    cache::HasFiles,
    compactor::{Compactor, sync_directory},
    feeds::{FeedState, Feeds},
    files::delete_files,
    footer::Position,
    frame,
    recovery::recover,
    retention::RetentionPolicy,
    segment::Segment,
};
use crate::state::{ChangeBatch, ChangeSink, TenantId};

/// After a failed write, when the next one is tried.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A file's size: a part of all, so that little goes at a time.
const SEGMENT_DIVISOR: u64 = 16;
const MIN_SEGMENT_BYTES: u64 = 64 << 10;
const MAX_SEGMENT_BYTES: u64 = 64 << 20;

/// How much is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// Bytes of all files, and up to one file and one batch more, and what is being rewritten; 0: no files.
    pub bytes: u64,
    /// What is older may go; none: as the cluster's settings say.
    pub retention: Option<Duration>,
}

impl HistoryLimits {
    /// The size at which a file is finished.
    fn segment_bytes(self) -> u64 {
        (self.bytes / SEGMENT_DIVISOR).clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES)
    }
}

/// The state machine's end of history. When it goes, every feed ends.
pub struct HistoryWriter {
    shared: Arc<FeedState>,
    directory: PathBuf,
    limits: HistoryLimits,
    policy: Box<dyn RetentionPolicy>,
    /// None: there are no files.
    compactor: Option<Compactor>,
    /// The file that is written to; none after a failure.
    segment: Option<Arc<Segment>>,
    /// Written since the last flush.
    unflushed: Vec<Arc<Segment>>,
    /// What the store has not confirmed yet, and where its frames end.
    prepared: Option<(ChangeBatch, Option<u64>)>,
    /// What the store has reached.
    applied: Position,
    failed_at: Option<Instant>,
    buffer: Vec<u8>,
}

/// Opens the history in `directory` of a state that is at this revision, of this moment. What does not fit the state is dropped. Blocks. There is
/// no failure: without files there is the history in memory.
pub fn open(
    directory: PathBuf,
    mut limits: HistoryLimits,
    policy: Box<dyn RetentionPolicy>,
    revision: u64,
    time_ms: u64,
) -> (HistoryWriter, Feeds) {
    let has_files = if limits.bytes > 0 { HasFiles::Yes } else { HasFiles::No };
    let shared = FeedState::new(revision, has_files);
    let start = || Compactor::start(Arc::clone(&shared), directory.clone(), limits.segment_bytes(), limits.bytes);
    let compactor = (limits.bytes > 0).then(start).transpose().unwrap_or_else(|error| {
        tracing::warn!(%error, "history has no thread: only the last changes are kept, in memory");
        None
    });
    if compactor.is_none() {
        limits.bytes = 0;
    }
    let mut writer = HistoryWriter {
        shared: Arc::clone(&shared),
        directory,
        limits,
        policy,
        compactor,
        segment: None,
        unflushed: Vec::new(),
        prepared: None,
        applied: Position { revision, time_ms },
        failed_at: None,
        buffer: Vec::new(),
    };
    writer.recover();
    (writer, Feeds(shared))
}

impl HistoryWriter {
    /// Takes over the files that are there.
    fn recover(&mut self) {
        let recovered = recover(&self.directory, &self.shared.files, self.applied);
        match recovered {
            Ok(recovered) if recovered.is_complete && self.limits.bytes > 0 => match recovered.active {
                Some(last) => self.segment = Some(last),
                None => self.add_segment(self.applied).unwrap_or_else(|error| self.handle_error(&error)),
            },
            Ok(recovered) => {
                let (_, oldest, _) = self.shared.files.stats();
                if !recovered.is_complete && self.shared.files.index().active().is_some() {
                    tracing::warn!(
                        oldest,
                        revision = self.applied.revision,
                        "history does not lead to the state's revision: it begins again there, and readers that want more are told"
                    );
                    self.shared.files.record_loss();
                }
                self.reset_files(self.applied);
            }
            Err(error) => self.handle_error(&error),
        }
        self.shared.files.index().advance(self.applied);
        // They were deleted just before the end.
        let tenants = self.shared.files.index().tenants();
        let deleted: Vec<_> = tenants.into_iter().filter(|tenant| self.policy.bytes(*tenant).is_none()).collect();
        self.remove_tenants(&deleted);
        self.wake();
    }

    fn retention_ms(&self) -> u64 {
        let retention = self.limits.retention.unwrap_or_else(|| self.policy.retention());
        u64::try_from(retention.as_millis()).unwrap_or(u64::MAX)
    }

    fn wake(&self) {
        if let Some(compactor) = &self.compactor {
            compactor.wake(self.retention_ms());
        }
    }

    /// Begins again in files, here.
    fn reset_files(&mut self, position: Position) {
        self.drop_files();
        if self.limits.bytes > 0
            && let Err(error) = self.add_segment(position)
        {
            self.handle_error(&error);
        }
    }

    fn drop_files(&mut self) {
        self.segment = None;
        self.unflushed.clear();
        self.shared.files.clear();
    }

    fn add_segment(&mut self, after: Position) -> io::Result<()> {
        let segment = Arc::new(Segment::create(&self.directory, after)?);
        self.shared.files.index().add(Arc::clone(&segment));
        self.unflushed.push(Arc::clone(&segment));
        self.segment = Some(segment);
        self.failed_at = None;
        Ok(())
    }

    /// Drops all files. The changes in memory stay, and so does every feed that keeps up.
    fn handle_error(&mut self, error: &io::Error) {
        // Told once, not at each try.
        if self.failed_at.is_none() {
            tracing::warn!(%error, "history cannot be written: its files are dropped, and readers that are behind are told; writes go on");
            self.shared.files.record_loss();
        }
        self.failed_at = Some(Instant::now());
        self.drop_files();
    }

    /// Writes a batch behind what readers may see. Answers where it ends; none when there is no file.
    fn write(&mut self, changes: &ChangeBatch) -> Option<u64> {
        // A reader may have found it damaged.
        let is_active = |segment: &Arc<Segment>| self.shared.files.index().active().is_some_and(|last| Arc::ptr_eq(last, segment));
        if !self.segment.as_ref().is_some_and(is_active) {
            if self.failed_at.is_some_and(|failed_at| failed_at.elapsed() < RETRY_DELAY) || self.limits.bytes == 0 {
                return None;
            }
            self.drop_files();
            if let Err(error) = self.add_segment(self.applied) {
                self.handle_error(&error);
            }
        }
        let segment = Arc::clone(self.segment.as_ref()?);
        let mut end = segment.end();
        let written = frame::write(changes, &mut self.buffer, |chunk| {
            segment.write(chunk, end)?;
            end += chunk.len() as u64;
            Ok(())
        });
        self.buffer.shrink_to(64 << 10);
        match written {
            Ok(()) => {
                self.account(changes);
                Some(end)
            }
            Err(error) => {
                self.handle_error(&error);
                None
            }
        }
    }

    /// Notes whose bytes they are. Before the store has them, so that no reader of the new state finds the old count.
    fn account(&self, changes: &ChangeBatch) {
        let mut index = self.shared.files.index();
        for (tenant, bytes, last) in by_tenant(changes) {
            index.record_write(tenant, bytes, last);
        }
    }

    /// Whether nothing is in the file that is written to.
    fn is_empty(&self) -> bool {
        let first = self.segment.as_ref().map(|segment| segment.first.revision);
        first.is_none_or(|first| first == self.applied.revision)
    }

    /// The next file, when this one is full or old; and what is more than tenants are owed goes.
    fn rotate(&mut self, time_ms: u64) {
        let Some(segment) = &self.segment else { return };
        let retention_ms = self.retention_ms();
        let is_old = segment.first.time_ms.saturating_add(retention_ms / SEGMENT_DIVISOR) < time_ms;
        if self.is_empty() || !(is_old || segment.end() >= self.limits.segment_bytes()) {
            return;
        }
        if let Err(error) = self.add_segment(self.applied) {
            self.handle_error(&error);
            return;
        }
        let retained = |tenant| self.policy.bytes(tenant).unwrap_or_default();
        let cutoff_ms = time_ms.saturating_sub(retention_ms);
        let expired = self.shared.files.index().trim(&retained, cutoff_ms, self.limits.bytes);
        delete_files(&expired);
        self.wake();
    }

    /// The values of deleted tenants are their data: they go soon.
    fn remove_tenants(&mut self, deleted: &[TenantId]) {
        if deleted.is_empty() {
            return;
        }
        let mut is_in_active = false;
        for tenant in deleted {
            is_in_active |= self.shared.files.index().remove_tenant(*tenant);
            self.shared.cache().remove_tenant(*tenant);
        }
        // Only finished files are rewritten.
        if is_in_active
            && !self.is_empty()
            && let Err(error) = self.add_segment(self.applied)
        {
            self.handle_error(&error);
        }
        self.wake();
    }
}

/// How many bytes of frames each run of changes of one tenant has, and its last change.
fn by_tenant(changes: &ChangeBatch) -> impl Iterator<Item = (TenantId, u64, Position)> {
    let runs = changes.changes.chunk_by(|previous, next| previous.tenant == next.tenant);
    runs.filter_map(|run| {
        let last = run.last()?;
        let position = Position {
            revision: last.revision,
            time_ms: last.time_ms,
        };
        Some((last.tenant, run.iter().map(frame::encoded_len).sum(), position))
    })
}

impl ChangeSink for HistoryWriter {
    fn prepare(&mut self, changes: ChangeBatch) {
        // Each record's change takes a revision of its own.
        if changes.before == changes.after {
            return;
        }
        self.rotate(changes.time_ms);
        let end = self.write(&changes);
        self.prepared = Some((changes, end));
    }

    fn commit(&mut self, revision: u64) {
        let Some((changes, end)) = self.prepared.take() else { return };
        if changes.after != revision {
            // The store has not taken the batch. Its frames must not stand behind shorter ones.
            if end.is_some() {
                let mut index = self.shared.files.index();
                by_tenant(&changes).for_each(|(tenant, bytes, _)| index.undo_write(tenant, bytes));
            }
            if let Some(Err(error)) = self.segment.as_ref().map(|segment| segment.truncate()) {
                self.handle_error(&error);
            }
            return;
        }
        self.applied = Position {
            revision,
            time_ms: changes.time_ms,
        };
        self.shared.files.index().advance(self.applied);
        if let (Some(segment), Some(end)) = (&self.segment, end) {
            segment.publish(end);
            if self.unflushed.last().is_none_or(|last| !Arc::ptr_eq(last, segment)) {
                self.unflushed.push(Arc::clone(segment));
            }
        }
        let deleted = changes.deleted_tenants.clone();
        self.shared.cache().add(changes);
        self.remove_tenants(&deleted);
    }

    fn reset(&mut self, revision: u64, time_ms: u64) {
        self.prepared = None;
        self.applied = Position { revision, time_ms };
        self.reset_files(self.applied);
        self.shared.files.index().advance(self.applied);
        self.shared.cache().reset(revision);
    }

    fn flush(&mut self) {
        let unflushed = std::mem::take(&mut self.unflushed);
        if unflushed.is_empty() {
            return;
        }
        let synced = sync_directory(&self.directory);
        let flushed = unflushed.iter().try_fold((), |(), segment| segment.flush()).and(synced);
        if let Err(error) = flushed {
            self.handle_error(&error);
        }
    }
}

impl Drop for HistoryWriter {
    fn drop(&mut self) {
        self.shared.cache().close();
    }
}
