//! Takes the reader of a feed from one whole state of its prefix to the next (docs/internals/adr/0092).
//!
//! Each round picks a published view as its *target*, and sends what the reader needs to have exactly the records of that view:
//!
//! 1. In the first round, the records.
//! 2. The changes up to the target. After each page, the values that its events lack, unless the target has a later change of the key.
//! 3. The removals of the records that the target still stores, but that have expired or that a range delete hides.
//!
//! The target is fixed, so a round ends however fast others write. If a slow reader has outlasted the view and still needs it, the round
//! continues with a newer target. That is safe: the later changes overwrite what was sent, and step 3 starts again.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{EventFormat, Feed, FeedPage, READ_TIMEOUT, page::OmittedValue};
use crate::{
    app::{
        action::{Action, Keys, Verb},
        admission::Admission,
        blocking::blocking,
        held_view::HeldView,
        read::PageLimits,
    },
    changefeed::ReadLimits,
    limits::fair_share::Share,
    protocol::problem::Failure,
    raft::ReadPoint,
    state::{PageEnd, PageSink, PendingRemoval, RemovalSearch, ScanRange, TenantId, View},
    storage::StoreError,
};

/// Pause between sending omitted values and the next round. A long list would otherwise be read once per push.
const REFILL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for reading a page of records.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The next part of a stream. `P` is a page of records.
pub enum StreamStep<P> {
    Changes(FeedPage),
    Records(P),
    Removals(Vec<PendingRemoval>),
    /// The reader has everything up to this revision.
    Bookmark(u64),
    /// There is nothing to send yet.
    Pending,
}

/// The revision and the time of a view. Together they determine its visible records.
#[derive(Clone, Copy)]
struct Position {
    revision: u64,
    clock_ms: u64,
}

struct Target {
    position: Position,
    view: HeldView,
    /// The searches for pending removals that remain.
    searches: Vec<RemovalSearch>,
}

/// The progress of a stream of whole states.
pub struct WholeStates {
    /// The initial records that remain.
    records: Option<ScanRange>,
    /// The start of the round: the last whole state, or the view of the first records.
    start: Option<Position>,
    /// `None` between two rounds.
    target: Option<Target>,
    /// The values that the last page of changes lacks.
    omitted: Vec<OmittedValue>,
    /// Whether the reader has exactly the records of `start`.
    is_whole: bool,
    next_round_at: Instant,
}

impl WholeStates {
    pub fn new(prefix: &str) -> Self {
        let records = ScanRange {
            prefix: Some(prefix.to_owned()),
            ..ScanRange::default()
        };
        WholeStates {
            records: Some(records),
            start: None,
            target: None,
            omitted: Vec::new(),
            is_whole: false,
            next_round_at: Instant::now(),
        }
    }

    /// Whether all initial records have been returned.
    pub fn has_all_records(&self) -> bool {
        self.records.is_none()
    }

    /// Returns the next step. Between two rounds, it waits for a change until `deadline`. `new_page` creates an empty page from its memory.
    ///
    /// # Errors
    /// Those of [`Feed::next`] and of a scan. Any error ends the stream.
    pub async fn next<P: PageSink + Send + 'static>(
        &mut self,
        feed: &mut Feed,
        limits: ReadLimits,
        deadline: Instant,
        format: &impl EventFormat,
        new_page: impl FnOnce(Share) -> P + Send + 'static,
    ) -> Result<StreamStep<P>, Failure> {
        let Some(target) = &mut self.target else {
            return self.start_round(feed, deadline).await;
        };
        let position = target.position;
        let lacks_values = self.records.is_some() || !self.omitted.is_empty();
        if !lacks_values && feed.through < position.revision {
            let mut page = Box::pin(feed.next_until(position.revision, limits, deadline, format)).await?;
            self.omitted = std::mem::take(&mut page.omitted);
            if page.events.is_empty() {
                return Ok(StreamStep::Pending);
            }
            return Ok(StreamStep::Changes(page));
        }
        if !lacks_values && target.searches.is_empty() {
            self.start = Some(position);
            self.target = None;
            self.is_whole = true;
            return Ok(StreamStep::Bookmark(position.revision));
        }

        let Some(view) = target.view.get() else {
            self.target = None;
            return Ok(StreamStep::Pending);
        };
        if !lacks_values && let Some(search) = target.searches.pop() {
            feed.check_access().await?;
            let tenant = feed.admission.tenant().id;
            let read = move || view.pending_removals(tenant, search);
            let found = Box::pin(blocking(&feed.app.pools.scans, tenant, Instant::now() + READ_TIMEOUT, read)).await?;
            target.searches.extend(found.rest);
            return Ok(StreamStep::Removals(found.removals));
        }
        Box::pin(self.read_values(feed, view, limits, new_page))
            .await
            .map(StreamStep::Records)
    }

    /// Picks the next target.
    async fn start_round<P>(&mut self, feed: &mut Feed, deadline: Instant) -> Result<StreamStep<P>, Failure> {
        if self.next_round_at > Instant::now() {
            sleep_until(self.next_round_at).await;
        }
        // The page is not consumed. The call also ends a feed that has lost its access.
        let wait_until = if self.is_whole { deadline } else { Instant::now() };
        feed.next_page(ReadLimits { changes: 1, bytes: 0 }, wait_until).await?;

        let tenant = feed.admission.tenant().id;
        let mut view = whole_view(feed.app.views.latest(), tenant);
        if view.is_none() {
            let later = Box::pin(feed.app.views.wait_until(|view| !is_half_written(view, tenant), deadline)).await;
            view = later.and_then(|view| whole_view(view, tenant));
        }
        let Some(view) = view else {
            // The last state stays the newest whole one until the long write ends. Its bookmark keeps the connection alive.
            let last = self.start.filter(|_| self.is_whole);
            return Ok(last.map_or(StreamStep::Pending, |last| StreamStep::Bookmark(last.revision)));
        };

        let position = Position {
            revision: view.revision(),
            clock_ms: view.clock_ms(),
        };
        let start = *self.start.get_or_insert(position);
        feed.skip_through(start.revision);
        self.is_whole = false;
        self.target = Some(Target {
            position,
            searches: view.removal_searches(tenant, feed.filter.prefix(), start.revision, start.clock_ms),
            view: HeldView::new(view, &feed.app.views),
        });
        Ok(StreamStep::Pending)
    }

    /// Reads a page of the initial records, or of the omitted values.
    async fn read_values<P: PageSink + Send + 'static>(
        &mut self,
        feed: &Feed,
        view: Arc<View>,
        limits: ReadLimits,
        new_page: impl FnOnce(Share) -> P + Send + 'static,
    ) -> Result<P, Failure> {
        let deadline = Instant::now() + PAGE_TIMEOUT;
        let admission = admit_page(feed, limits.bytes, deadline).await?;
        let new_page = move |_, share| new_page(share);
        // The log's clock decides what has expired, as it does for the changes that follow.
        let point = ReadPoint {
            now_ms: view.clock_ms(),
            view,
            age: None,
        };

        if let Some(range) = self.records.clone() {
            let limits = PageLimits {
                items: limits.changes,
                memory: limits.bytes,
            };
            let read = feed
                .app
                .scan_at(&admission, point, range.clone(), limits, deadline, new_page)
                .await?;
            self.records = read.next.map(|position| range.after(position));
            return Ok(read.page);
        }

        let omitted = std::mem::take(&mut self.omitted);
        let read = feed
            .app
            .fill_page(&admission, point, None, deadline, new_page, move |point, tenant, _, page| {
                add_omitted(&point.view, tenant, omitted, page)
            });
        let read = read.await?;
        self.omitted = read.next.unwrap_or_default();
        self.next_round_at = Instant::now() + REFILL_INTERVAL;
        Ok(read.page)
    }
}

/// Whether a long write of the tenant has applied only some of its slices.
fn is_half_written(view: &View, tenant: TenantId) -> bool {
    view.is_locked(tenant) && view.long_write().is_some_and(|write| write.is_sealed())
}

/// Returns `view` as a target, unless it splits a write. A long write changes no record before its seal.
fn whole_view(view: Arc<View>, tenant: TenantId) -> Option<Arc<View>> {
    if is_half_written(&view, tenant) {
        return None;
    }
    Some(view.at_lock(tenant).map_or(view, Arc::new))
}

/// Admits a page with this much memory. Fails if a restore has replaced the tenant, whose records the target may then lack.
async fn admit_page(feed: &Feed, bytes: u64, deadline: Instant) -> Result<Admission, Failure> {
    let range = ScanRange {
        prefix: Some(feed.filter.prefix().to_string()),
        ..ScanRange::default()
    };
    let action = Action::new(&feed.admission.tenant().name, Verb::List, Keys::Range(&range), bytes);
    let admission = feed.app.admit_part(feed.admission.principal(), action, deadline).await?;
    feed.check_access().await?;
    Ok(admission)
}

/// Adds the records that still have the revision of their event. A partial page ends with the values that remain.
fn add_omitted(
    view: &View,
    tenant: TenantId,
    mut omitted: Vec<OmittedValue>,
    page: &mut dyn PageSink,
) -> Result<PageEnd<Vec<OmittedValue>>, StoreError> {
    let mut is_empty = true;
    for (index, OmittedValue { key, revision }) in omitted.iter().enumerate() {
        let header = view.header(tenant, key)?;
        // A collection that is too large for REST has no length.
        let Some(header) = header.filter(|header| header.revision == *revision && header.read_length() > 0) else {
            continue;
        };
        if page.may_fit(&header) && page.add(key, &view.with_value(tenant, key, header)?) {
            is_empty = false;
        } else if is_empty {
            return Ok(PageEnd::NoSpace);
        } else {
            return Ok(PageEnd::After(omitted.split_off(index)));
        }
    }
    Ok(PageEnd::Complete)
}
