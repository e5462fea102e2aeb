//! The files of history, as their readers and their writer share them. In: what is wanted. Out: a tenant's changes after a revision, or the word that
//! they are not all there. Absent: writing (`writer`), and what goes (`ledger`).

use std::{
    io,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use super::{
    index::SegmentIndex,
    page::{ChangePage, Compacted, ReadLimits},
    segment::{Frame, Segment},
};
use crate::state::TenantId;

/// What one look passes at most of what is not for its reader, bytes: it then answers how far it has come.
const MAX_SCAN_BYTES: u64 = 32 << 20;

/// The files that there are.
#[derive(Default)]
pub(super) struct SegmentFiles {
    index: Mutex<SegmentIndex>,
    /// How often something was lost that should have been kept.
    lost: AtomicU64,
}

/// Whose changes, and which of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Query<'w> {
    pub(super) tenant: TenantId,
    pub(super) prefix: &'w str,
    pub(super) after: u64,
    pub(super) limits: ReadLimits,
}

impl SegmentFiles {
    pub(super) fn index(&self) -> MutexGuard<'_, SegmentIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets go of all but the one that is being written.
    pub(super) fn remove_sealed(&self) {
        let dropped = {
            let mut index = self.index();
            let sealed = index.segment_count().saturating_sub(1);
            index.remove_oldest(sealed)
        };
        delete_files(&dropped);
    }

    /// Lets go of all.
    pub(super) fn clear(&self) {
        let dropped = self.index().remove_all();
        delete_files(&dropped);
    }

    /// Notes that changes were lost that should be there.
    pub(super) fn record_loss(&self) {
        self.lost.fetch_add(1, Ordering::Relaxed);
    }

    /// How many bytes there are, after which revision they begin, and how often some were lost.
    pub(super) fn stats(&self) -> (u64, u64, u64) {
        let index = self.index();
        (index.bytes(), index.oldest(), self.lost.load(Ordering::Relaxed))
    }

    /// A tenant's changes after a revision. Blocks; ends early when no request waits for them any more.
    ///
    /// # Errors
    /// [`Compacted`]
    pub(super) fn read(&self, query: Query<'_>, should_continue: &dyn Fn() -> bool) -> Result<ChangePage, Compacted> {
        let mut page = ChangePage::after(query.after);
        let mut previous_end = None;
        let segments = {
            let index = self.index();
            if query.after < index.dropped_through(query.tenant).revision {
                return Err(index.compacted_error(query.tenant));
            }
            index.segments_from(query.tenant, |segment| segment.first.revision <= query.after, Some(query.after))?
        };
        for segment in segments {
            if previous_end.is_some_and(|previous_end| previous_end != segment.first.revision) {
                return Err(self.discard_damaged(&segment, None));
            }
            match read_segment(&segment, query, &mut page, should_continue) {
                Ok(None) => break,
                Ok(end) => previous_end = end,
                Err(error) => return Err(self.discard_damaged(&segment, Some(&error))),
            }
        }
        Ok(page)
    }

    /// The last revision before this moment (Unix milliseconds), or that of the last change. Blocks.
    ///
    /// # Errors
    /// [`Compacted`]
    pub(super) fn revision_before(&self, tenant: TenantId, time_ms: u64) -> Result<u64, Compacted> {
        let (segments, dropped) = {
            let index = self.index();
            let dropped = index.dropped_through(tenant);
            if dropped.revision > 0 && time_ms <= dropped.time_ms {
                return Err(index.compacted_error(tenant));
            }
            // From the first revision on, nothing is missing, whatever the moment.
            let is_before = |segment: &Segment| segment.first.time_ms < time_ms || segment.first.revision == 0;
            (index.segments_from(tenant, is_before, None)?, dropped.revision)
        };
        let mut last = 0;
        for segment in segments {
            match last_before(&segment, time_ms) {
                Ok((revision, true)) => return Ok(revision.max(dropped)),
                Ok((revision, false)) => last = revision,
                Err(error) => return Err(self.discard_damaged(&segment, Some(&error))),
            }
        }
        Ok(last.max(dropped))
    }

    /// Nothing up to this segment is believed any more.
    pub(super) fn discard_damaged(&self, segment: &Arc<Segment>, error: Option<&io::Error>) -> Compacted {
        // Another reader may have found it before.
        let (dropped, oldest) = {
            let mut index = self.index();
            (index.remove_through(segment), index.oldest())
        };
        if let Some(dropped) = dropped {
            tracing::warn!(
                error = error.map(|error| error as &dyn std::error::Error),
                after = segment.first.revision,
                "history cannot be read: what it has up to there is dropped; readers that want it are told"
            );
            self.record_loss();
            delete_files(&dropped);
        }
        Compacted { oldest }
    }
}

/// Without the lock, for which the apply thread may wait: a large file takes its time to go.
pub(super) fn delete_files(segments: &[Arc<Segment>]) {
    segments.iter().for_each(|segment| segment.remove());
}

/// Takes what is wanted of a segment. Answers the revision that it ends at; none when the page is to end before.
fn read_segment(segment: &Segment, query: Query<'_>, page: &mut ChangePage, should_continue: &dyn Fn() -> bool) -> io::Result<Option<u64>> {
    let Query {
        tenant,
        prefix,
        after,
        limits,
    } = query;
    let start = segment.seek(|boundary| boundary.revision <= after);
    let mut cursor = segment.cursor(start);
    loop {
        match cursor.next_frame()? {
            Frame::End => return Ok(Some(cursor.reached.revision)),
            Frame::Mark(boundary) => {
                page.through = page.through.max(boundary.revision);
                if cursor.offset() - start.offset >= MAX_SCAN_BYTES || !should_continue() {
                    return Ok(None);
                }
            }
            Frame::Change(header) if header.tenant != tenant || header.revision <= after => cursor.skip_body(&header)?,
            Frame::Change(header) => {
                if !page.fits(limits, header.body_len()) {
                    return Ok(None);
                }
                let body = cursor.read_body(&header)?;
                let change = header.kind.and_then(|kind| header.to_change(kind, body));
                let change = change.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "a key is no text"))?;
                if change.key.starts_with(prefix) {
                    page.push(change);
                }
            }
        }
    }
}

/// The last revision in a segment before this moment, and whether something comes after it there.
fn last_before(segment: &Segment, time_ms: u64) -> io::Result<(u64, bool)> {
    let start = segment.seek(|boundary| boundary.time_ms < time_ms);
    let mut cursor = segment.cursor(start);
    let mut last = start.revision;
    loop {
        match cursor.next_frame()? {
            Frame::End => return Ok((last, false)),
            Frame::Mark(boundary) => last = boundary.revision,
            Frame::Change(header) if header.time_ms >= time_ms => return Ok((last, true)),
            Frame::Change(header) => {
                last = header.revision;
                cursor.skip_body(&header)?;
            }
        }
    }
}
