//! Writes history on the apply thread: appends each batch to the active segment, and publishes it after the view that includes it. Errors
//! are not propagated. A failed write discards all segments, and reads of them fail.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    cache::HasFiles,
    compactor::{Compactor, EARLY_FLUSH_BYTES},
    feeds::{FeedState, Feeds},
    files::delete_files,
    footer::Position,
    frame,
    recovery::recover,
    retention::RetentionPolicy,
    segment::Segment,
};
use crate::{
    state::{ChangeBatch, ChangeSink, TenantId},
    storage::CommitStatus,
};

/// Delay before the next attempt after a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A segment covers this fraction of the size limit or of the retention period, so that little is dropped at a time.
const SEGMENT_DIVISOR: u64 = 16;
const MIN_SEGMENT_BYTES: u64 = 64 << 10;
const MAX_SEGMENT_BYTES: u64 = 64 << 20;

/// Size and age limits for history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// Total size of the segments; 0 disables them. It may be exceeded by one segment, one batch and a rewrite in progress.
    pub bytes: u64,
    /// The age after which changes may be dropped. `None` uses the cluster's setting.
    pub retention: Option<Duration>,
}

impl HistoryLimits {
    /// Returns the size at which a segment is sealed.
    fn segment_bytes(self) -> u64 {
        (self.bytes / SEGMENT_DIVISOR).clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES)
    }
}

/// Receives changes from the state machine. Dropping it ends all feeds.
pub struct HistoryWriter {
    shared: Arc<FeedState>,
    directory: PathBuf,
    limits: HistoryLimits,
    policy: Box<dyn RetentionPolicy>,
    /// `None` if segment files are disabled.
    compactor: Option<Compactor>,
    /// The active segment, or `None` after a failure.
    segment: Option<Arc<Segment>>,
    /// The batch that is not published yet, and the end offset of its frames.
    prepared: Option<(ChangeBatch, Option<u64>)>,
    /// The position that the state has reached.
    applied: Position,
    failed_at: Option<Instant>,
    buffer: Vec<u8>,
}

/// Opens the history in `directory` for a state at `revision` and `time_ms`, and drops whatever does not match that state. Blocks. It
/// cannot fail: if the files are unusable, history is kept in memory only.
pub fn open(
    directory: PathBuf,
    mut limits: HistoryLimits,
    policy: Box<dyn RetentionPolicy>,
    revision: u64,
    time_ms: u64,
) -> (HistoryWriter, Feeds) {
    let has_files = if limits.bytes > 0 { HasFiles::Yes } else { HasFiles::No };
    let shared = FeedState::new(Position { revision, time_ms }, has_files);
    let start = || Compactor::start(Arc::clone(&shared), directory.clone(), limits.segment_bytes(), limits.bytes);
    let compactor = (limits.bytes > 0).then(start).transpose().unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot start the history compaction thread; keeping only recent changes in memory");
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
        prepared: None,
        applied: Position { revision, time_ms },
        failed_at: None,
        buffer: Vec::new(),
    };
    writer.recover();
    (writer, Feeds(shared))
}

impl HistoryWriter {
    /// Loads the existing segments.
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
                        "history does not reach the state's revision; restarting it there and dropping older changes"
                    );
                    self.shared.files.record_loss();
                }
                self.reset_files(self.applied);
            }
            Err(error) => self.handle_error(&error),
        }
        self.shared.files.index().advance(self.applied);
        // Tenants may have been deleted just before the previous shutdown.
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

    /// Drops all segments and starts a new one at `position`.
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
        self.shared.files.clear();
    }

    fn add_segment(&mut self, after: Position) -> io::Result<()> {
        let segment = Arc::new(Segment::create(&self.directory, after)?);
        self.shared.files.index().add(Arc::clone(&segment));
        self.segment = Some(segment);
        self.failed_at = None;
        Ok(())
    }

    /// Drops all segments after an IO error. The cache and the feeds that keep up are not affected.
    fn handle_error(&mut self, error: &io::Error) {
        // Log only the first failure, not every retry.
        if self.failed_at.is_none() {
            tracing::warn!(%error, "cannot write history; dropping its files, which ends lagging feeds but does not affect writes");
            self.shared.files.record_loss();
        }
        self.failed_at = Some(Instant::now());
        self.drop_files();
    }

    /// Appends a batch without publishing it. Returns its end offset, or `None` if there is no usable segment.
    fn write(&mut self, changes: &ChangeBatch) -> Option<u64> {
        // A reader may have discarded the segment as damaged.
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
            segment.append(chunk, end)?;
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

    /// Adds the batch to each tenant's usage. This precedes the store write, so that no reader of the new state sees the old usage.
    fn account(&self, changes: &ChangeBatch) {
        let mut index = self.shared.files.index();
        for (tenant, bytes, last) in by_tenant(changes) {
            index.record_write(tenant, bytes, last);
        }
    }

    /// Checks whether the active segment is empty.
    fn is_empty(&self) -> bool {
        let first = self.segment.as_ref().map(|segment| segment.first.revision);
        first.is_none_or(|first| first == self.applied.revision)
    }

    /// Starts a new segment if the active one is full or old, and then enforces retention.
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

    /// Schedules prompt erasure of deleted tenants' history, which contains their data.
    fn remove_tenants(&mut self, deleted: &[TenantId]) {
        if deleted.is_empty() {
            return;
        }
        let mut is_in_active = false;
        for tenant in deleted {
            is_in_active |= self.shared.files.index().remove_tenant(*tenant);
            self.shared.cache().remove_tenant(*tenant);
            self.shared.events.remove_tenant(*tenant);
        }
        // Only sealed segments are rewritten.
        if is_in_active
            && !self.is_empty()
            && let Err(error) = self.add_segment(self.applied)
        {
            self.handle_error(&error);
        }
        self.wake();
    }
}

/// Yields the tenant, frame bytes and last position of each run of one tenant's changes.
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
    fn set_commit_status(&mut self, status: Arc<CommitStatus>) {
        let shared = Arc::downgrade(&self.shared);
        status.set_before_commit(move || {
            if let Some(shared) = shared.upgrade() {
                shared.files.write_buffered();
            }
        });
        if let Some(compactor) = &self.compactor {
            compactor.set_commit_status(status);
        }
    }

    fn prepare(&mut self, changes: ChangeBatch) {
        // Every change has its own revision, so this batch is empty.
        if changes.before == changes.after {
            return;
        }
        self.rotate(changes.time_ms);
        let end = self.write(&changes);
        self.prepared = Some((changes, end));
    }

    fn publish(&mut self) {
        let Some((changes, end)) = self.prepared.take() else { return };
        self.applied = Position {
            revision: changes.after,
            time_ms: changes.time_ms,
        };
        self.shared.files.index().advance(self.applied);
        if let (Some(segment), Some(end)) = (&self.segment, end) {
            let needs_flush = segment.end() / EARLY_FLUSH_BYTES < end / EARLY_FLUSH_BYTES;
            segment.publish(end);
            if needs_flush {
                self.wake();
            }
        }
        let deleted = changes.deleted_tenants.clone();
        let fired = self.shared.cache().add(changes);
        for signal in fired {
            signal.wake();
        }
        self.remove_tenants(&deleted);
    }

    fn wake_subscribers(&mut self, tenant: TenantId) {
        self.shared.cache().wake(tenant);
    }

    fn reset(&mut self, revision: u64, time_ms: u64) {
        self.prepared = None;
        self.applied = Position { revision, time_ms };
        self.reset_files(self.applied);
        self.shared.files.index().advance(self.applied);
        self.shared.cache().reset(self.applied);
    }

    fn flusher(&self) -> Box<dyn FnOnce() + Send> {
        let shared = Arc::clone(&self.shared);
        let directory = self.directory.clone();
        Box::new(move || shared.files.flush(&directory))
    }
}

impl Drop for HistoryWriter {
    fn drop(&mut self) {
        self.shared.files.write_buffered();
        self.shared.cache().close();
    }
}
