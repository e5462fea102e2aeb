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
    ledger::Ledger,
    page::{Gone, Limits, Page},
    segment::{Segment, Step},
};
use crate::state::TenantId;

/// What one look passes at most of what is not for its reader, bytes: it then answers how far it has come.
const PASSED: u64 = 32 << 20;

/// The files that there are.
#[derive(Default)]
pub(super) struct Files {
    ledger: Mutex<Ledger>,
    /// How often something was lost that should have been kept.
    lost: AtomicU64,
}

/// Whose changes, and which of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted<'w> {
    pub(super) tenant: TenantId,
    pub(super) prefix: &'w str,
    pub(super) after: u64,
    pub(super) limits: Limits,
}

impl Files {
    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets go of all but the one that is being written.
    pub(super) fn give_way(&self) {
        let gone = {
            let mut ledger = self.ledger();
            let finished = ledger.files().saturating_sub(1);
            ledger.remove_oldest(finished)
        };
        remove(&gone);
    }

    /// Lets go of all.
    pub(super) fn clear(&self) {
        let gone = self.ledger().remove_all();
        remove(&gone);
    }

    /// Notes that changes were lost that should be there.
    pub(super) fn note_loss(&self) {
        self.lost.fetch_add(1, Ordering::Relaxed);
    }

    /// How many bytes there are, after which revision they begin, and how often some were lost.
    pub(super) fn figures(&self) -> (u64, u64, u64) {
        let ledger = self.ledger();
        (ledger.bytes(), ledger.oldest(), self.lost.load(Ordering::Relaxed))
    }

    /// A tenant's changes after a revision. Blocks; ends early when no request waits for them any more.
    ///
    /// # Errors
    /// [`Gone`]
    pub(super) fn read(&self, wanted: Wanted<'_>, is_wanted: &dyn Fn() -> bool) -> Result<Page, Gone> {
        let mut page = Page::after(wanted.after);
        let mut reached = None;
        let segments = {
            let ledger = self.ledger();
            if wanted.after < ledger.gone(wanted.tenant).revision {
                return Err(ledger.compacted(wanted.tenant));
            }
            ledger.from(wanted.tenant, |segment| segment.first.revision <= wanted.after, Some(wanted.after))?
        };
        for segment in segments {
            if reached.is_some_and(|reached| reached != segment.first.revision) {
                return Err(self.damaged(&segment, None));
            }
            match read_one(&segment, wanted, &mut page, is_wanted) {
                Ok(None) => break,
                Ok(end) => reached = end,
                Err(error) => return Err(self.damaged(&segment, Some(&error))),
            }
        }
        Ok(page)
    }

    /// The last revision before this moment (Unix milliseconds), or that of the last change. Blocks.
    ///
    /// # Errors
    /// [`Gone`]
    pub(super) fn before(&self, tenant: TenantId, time_ms: u64) -> Result<u64, Gone> {
        let (segments, gone) = {
            let ledger = self.ledger();
            let gone = ledger.gone(tenant);
            if gone.revision > 0 && time_ms <= gone.time_ms {
                return Err(ledger.compacted(tenant));
            }
            // From the first revision on, nothing is missing, whatever the moment.
            let is_before = |segment: &Segment| segment.first.time_ms < time_ms || segment.first.revision == 0;
            (ledger.from(tenant, is_before, None)?, gone.revision)
        };
        let mut last = 0;
        for segment in segments {
            match last_before(&segment, time_ms) {
                Ok((revision, true)) => return Ok(revision.max(gone)),
                Ok((revision, false)) => last = revision,
                Err(error) => return Err(self.damaged(&segment, Some(&error))),
            }
        }
        Ok(last.max(gone))
    }

    /// Nothing up to this segment is believed any more.
    pub(super) fn damaged(&self, segment: &Arc<Segment>, error: Option<&io::Error>) -> Gone {
        // Another reader may have found it before.
        let (gone, oldest) = {
            let mut ledger = self.ledger();
            (ledger.remove_through(segment), ledger.oldest())
        };
        if let Some(gone) = gone {
            tracing::warn!(
                error = error.map(|error| error as &dyn std::error::Error),
                after = segment.first.revision,
                "history cannot be read: what it has up to there is dropped; readers that want it are told"
            );
            self.note_loss();
            remove(&gone);
        }
        Gone { oldest }
    }
}

/// Without the lock, for which the apply thread may wait: a large file takes its time to go.
pub(super) fn remove(segments: &[Arc<Segment>]) {
    segments.iter().for_each(|segment| segment.remove());
}

/// Takes what is wanted of a segment. Answers the revision that it ends at; none when the page is to end before.
fn read_one(segment: &Segment, wanted: Wanted<'_>, page: &mut Page, is_wanted: &dyn Fn() -> bool) -> io::Result<Option<u64>> {
    let Wanted {
        tenant,
        prefix,
        after,
        limits,
    } = wanted;
    let place = segment.place(|point| point.revision <= after);
    let mut walk = segment.walk(place);
    loop {
        match walk.step()? {
            Step::End => return Ok(Some(walk.reached.revision)),
            Step::Mark(point) => {
                page.through = page.through.max(point.revision);
                if walk.offset() - place.offset >= PASSED || !is_wanted() {
                    return Ok(None);
                }
            }
            Step::Change(head) if head.tenant != tenant || head.revision <= after => walk.pass(&head)?,
            Step::Change(head) => {
                if !page.has_room(limits, head.body()) {
                    return Ok(None);
                }
                let body = walk.body(&head)?;
                let change = head.kind.and_then(|kind| head.change(kind, body));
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
    let place = segment.place(|point| point.time_ms < time_ms);
    let mut walk = segment.walk(place);
    let mut last = place.revision;
    loop {
        match walk.step()? {
            Step::End => return Ok((last, false)),
            Step::Mark(point) => last = point.revision,
            Step::Change(head) if head.time_ms >= time_ms => return Ok((last, true)),
            Step::Change(head) => {
                last = head.revision;
                walk.pass(&head)?;
            }
        }
    }
}
