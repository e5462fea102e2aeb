//! Lists the keys that changed between two revisions, for many tenants at once. A tenant's changes come from the cache if it has them all.
//! The other tenants share one pass over the segment files.

use std::{
    collections::HashSet,
    io,
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use kvfleet_api::backup;

use super::{
    feeds::Feeds,
    footer::Position,
    frame::HEADER_BYTES,
    segment::{Frame, Segment},
    timeline::next_revision,
};
use crate::state::TenantId;

/// Maximum wait for the changes of a view, which the apply thread commits just after it has published the view.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);
const COMMIT_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// A change without its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedKey {
    pub tenant: TenantId,
    pub key: Arc<str>,
    pub position: backup::Position,
}

/// The extent of the changes that [`Feeds::changed_keys`] has listed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyHistory {
    /// The tenants of which this member may lack changes.
    pub incomplete: HashSet<TenantId>,
    /// The first change that was not read because the scan reached its limit.
    pub unread: Option<backup::Position>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHistoryError {
    /// A revision up to that of the start position is later than its time, or a revision after that of a view is earlier. The position
    /// therefore belongs to another history.
    Diverged,
    /// The history has not reached the end revision in time.
    Behind,
}

impl Feeds {
    /// Passes the changes of `tenants` after `from` and up to the revision `through` to `visit`, each tenant's in revision order. If
    /// `visit` breaks, no change with a higher revision is needed. Reads about `scan_bytes` of files at most. Blocks.
    ///
    /// The history of a deleted tenant is erased, so the caller must check afterwards that each tenant still exists.
    pub fn changed_keys(
        &self,
        tenants: &[TenantId],
        from: backup::Position,
        through: u64,
        from_is_view: bool,
        scan_bytes: u64,
        visit: &mut dyn FnMut(ChangedKey) -> ControlFlow<()>,
    ) -> Result<KeyHistory, KeyHistoryError> {
        let from = Position {
            revision: from.revision,
            time_ms: from.time_ms,
        };
        self.wait_for_commit(through)?;

        // Copy the cached changes, so that `visit` runs while the cache is unlocked.
        let mut cached = Vec::new();
        let mut uncached = Vec::new();
        let is_from_checked = {
            let cache = self.0.cache();
            if cache.contradicts(from) {
                return Err(KeyHistoryError::Diverged);
            }
            if from_is_view && cache.overtakes(from) {
                return Err(KeyHistoryError::Diverged);
            }
            if from.revision < through {
                for &tenant in tenants {
                    if !cache.covers(tenant, from.revision) {
                        uncached.push(tenant);
                        continue;
                    }
                    let changes = cache.changes_after(tenant, from.revision);
                    cached.extend(changes.take_while(|change| change.revision <= through).map(|change| ChangedKey {
                        tenant,
                        key: Arc::clone(&change.key),
                        position: backup::Position {
                            revision: change.revision,
                            time_ms: change.time_ms,
                        },
                    }));
                }
            }
            cache.includes(from.revision)
        };

        cached.sort_unstable_by_key(|change| change.position.revision);
        let _ = cached.into_iter().try_for_each(&mut *visit);

        // The files are read for tenants that the cache does not cover, and to check a `from` that it does not include.
        if is_from_checked && uncached.is_empty() {
            return Ok(KeyHistory::default());
        }
        self.scan_files(uncached, from, through, from_is_view, scan_bytes, visit)
    }

    /// Returns the last revision that this member knows to precede `time_ms`, or 0. Blocks.
    pub fn revision_before(&self, time_ms: u64) -> u64 {
        let mut revision = self.0.cache().revision_before(time_ms);
        let segments = self.0.files.index().segments_around(0);
        let Some(segment) = segments.iter().rfind(|segment| segment.first.time_ms < time_ms) else {
            return revision;
        };
        let start = segment.seek(|boundary| boundary.time_ms < time_ms);
        revision = revision.max(start.revision);
        let mut cursor = segment.cursor(start);
        loop {
            // A read error only makes the result less precise.
            let position = match cursor.next_frame() {
                Ok(Frame::Mark(boundary)) => boundary.position(),
                Ok(Frame::Change(header)) if cursor.skip_body(&header).is_ok() => header.position(),
                _ => return revision,
            };
            if position.time_ms >= time_ms {
                return revision;
            }
            revision = revision.max(position.revision);
        }
    }

    fn wait_for_commit(&self, revision: u64) -> Result<(), KeyHistoryError> {
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        while self.0.cache().end() < revision {
            if Instant::now() >= deadline {
                return Err(KeyHistoryError::Behind);
            }
            std::thread::sleep(COMMIT_POLL_INTERVAL);
        }
        Ok(())
    }

    /// Checks `from` against the files, and visits the changes of those `tenants` that the files cover.
    fn scan_files(
        &self,
        tenants: Vec<TenantId>,
        from: Position,
        through: u64,
        from_is_view: bool,
        scan_bytes: u64,
        visit: &mut dyn FnMut(ChangedKey) -> ControlFlow<()>,
    ) -> Result<KeyHistory, KeyHistoryError> {
        // One lock, so that the segments match the coverage. They stay readable if they are trimmed or rewritten afterwards.
        let (segments, (tenants, mut incomplete)): (_, (HashSet<_>, HashSet<_>)) = {
            let index = self.0.files.index();
            let is_covered = |tenant: &TenantId| index.covers(*tenant, from.revision, through);
            (index.segments_around(from.revision), tenants.into_iter().partition(is_covered))
        };
        let mut scan = FileScan {
            through,
            tenants,
            from,
            from_is_view,
            remaining_bytes: scan_bytes,
            reached: None,
            visit,
        };
        for segment in segments {
            match scan.read(&segment) {
                Ok(None) => {}
                Ok(Some(ScanEnd::Diverged)) => return Err(KeyHistoryError::Diverged),
                Ok(Some(ScanEnd::Complete { unread })) => return Ok(KeyHistory { incomplete, unread }),
                Err(error) => {
                    self.0.files.discard_damaged(&segment, Some(&error));
                    break;
                }
            }
        }
        incomplete.extend(scan.tenants);
        Ok(KeyHistory { incomplete, unread: None })
    }
}

enum ScanEnd {
    Complete { unread: Option<backup::Position> },
    Diverged,
}

/// One pass over consecutive segments.
struct FileScan<'v> {
    tenants: HashSet<TenantId>,
    from: Position,
    from_is_view: bool,
    through: u64,
    remaining_bytes: u64,
    /// The last revision of the previous segment.
    reached: Option<u64>,
    visit: &'v mut dyn FnMut(ChangedKey) -> ControlFlow<()>,
}

impl FileScan<'_> {
    /// Returns `None` if the scan continues in the next segment.
    fn read(&mut self, segment: &Segment) -> io::Result<Option<ScanEnd>> {
        let invalid = |message: &str| io::Error::new(io::ErrorKind::InvalidData, message);
        if self.reached.is_some_and(|reached| reached != segment.first.revision) {
            return Err(invalid("the segment does not start where the previous one ended"));
        }
        let start = segment.seek(|boundary| boundary.revision < self.from.revision);
        let mut cursor = segment.cursor(start);
        let mut frame = Frame::Mark(start);
        loop {
            let sample = match &frame {
                Frame::End => {
                    self.reached = Some(cursor.reached.revision);
                    return Ok(None);
                }
                Frame::Mark(boundary) => next_revision(boundary.position()),
                Frame::Change(header) => header.position(),
            };
            if sample.revision <= self.from.revision && sample.time_ms > self.from.time_ms {
                return Ok(Some(ScanEnd::Diverged));
            }
            if sample.revision > self.through {
                return Ok(Some(ScanEnd::Complete { unread: None }));
            }
            if let Frame::Change(header) = frame {
                let position = backup::Position {
                    revision: header.revision,
                    time_ms: header.time_ms,
                };
                let is_new = header.revision > self.from.revision;
                if is_new && self.from_is_view && header.time_ms < self.from.time_ms {
                    return Ok(Some(ScanEnd::Diverged));
                }
                if is_new && self.tenants.is_empty() {
                    return Ok(Some(ScanEnd::Complete { unread: None }));
                }
                // The first revision is always read, so that the caller makes progress.
                if self.remaining_bytes == 0 && header.revision > self.from.revision + 1 {
                    return Ok(Some(ScanEnd::Complete { unread: Some(position) }));
                }
                if is_new {
                    self.remaining_bytes = self.remaining_bytes.saturating_sub(HEADER_BYTES as u64 + header.body_len());
                }
                if is_new && self.tenants.contains(&header.tenant) {
                    let body = cursor.read_body(&header)?;
                    let change = header.kind.and_then(|kind| header.decode_change(kind, body));
                    let key = change.ok_or_else(|| invalid("a key is not valid UTF-8"))?.key;
                    let tenant = header.tenant;
                    if (self.visit)(ChangedKey { tenant, key, position }).is_break() {
                        return Ok(Some(ScanEnd::Complete { unread: None }));
                    }
                } else {
                    cursor.skip_body(&header)?;
                }
            }
            frame = cursor.next_frame()?;
        }
    }
}
