//! Change feeds: deliver the changes of a tenant's records in revision order, until an error ends the feed.
//!
//! A feed reads what this member has applied. It reports "no changes" only while the member is in contact with a leader.
//!
//! Feeds are pull-based: nothing is buffered for a slow client, and an idle feed holds only its wait slot and a few hundred bytes. Access
//! is checked again every few seconds, and before each page on a view at least as new as its changes. Futures that an idle feed does not
//! need are boxed to keep it small.

mod pacing;
mod page;
pub(super) mod whole;

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::time::Instant;

pub use self::page::{EventFormat, FeedEvent, FeedPage};
use self::{
    pacing::{Pacer, Progress},
    page::{INLINE_WORK, PageBuilder},
};
use super::{
    action::{Action, Keys, Verb},
    admission::{Admission, Freshness},
    blocking::{acquire_slot, blocking, read_in_slot},
    failure,
    memory::{UNTRACKED_BYTES, try_wait_slot},
    moves::by_permanent_id,
    principal::Principal,
    service::App,
};
use crate::{
    changefeed::{CacheRead, ChangePage, Compacted, KeyFilter, ReadLimits, Subscriber, TooManyFeeds},
    limits::{fair_share::Share, rate::RateScope},
    protocol::problem::Failure,
    raft::{HistoryQuery, HistoryStart, ReadError},
    state::{ChangeBatch, Restored, Tenant},
    storage::StoreError,
};

/// Interval at which an idle feed's access is checked again, so that it ends within 5 s of an expiry.
const ACCESS_CHECK_INTERVAL: Duration = Duration::from_secs(4);
/// Timeout for one read of the history or the store, and for acquiring memory.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for encoding a page on a blocking thread.
const ENCODE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time to wait for the changes of a published view. They follow it at once, but wake only the feeds that select them.
const PUBLISH_DELAY: Duration = Duration::from_millis(1);
/// Staleness of the member's state up to which it is in contact with a leader, unless the election timeout is longer.
const CONTACT_STALENESS: Duration = Duration::from_secs(2);
/// Staleness of the member's state at which a feed without changes ends.
const MAX_STALENESS: Duration = Duration::from_secs(5);
/// Lower bound of that limit in election timeouts, so that an ordinary election ends no feed.
const MAX_STALENESS_ELECTIONS: u32 = 3;

/// The position at which a feed starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedStart {
    /// With the next change.
    Now,
    /// After this revision.
    Revision(u64),
    /// At this time, in Unix milliseconds.
    Time(u64),
}

/// An open feed.
pub struct Feed {
    app: App,
    admission: Admission,
    filter: KeyFilter,
    subscriber: Subscriber,
    through: u64,
    /// The revision at which the feed stops during [`Feed::next_until`].
    end: Option<u64>,
    pacer: Pacer,
    /// Number of changes to read for the next page. Events are larger than stored changes, so a lagging feed would otherwise read many
    /// changes that do not fit.
    read_ahead: usize,
    /// Counts the feed among the tenant's waiting requests.
    _wait_slot: Share,
}

impl App {
    /// Opens a feed of the changes to a tenant's records that `filter` selects.
    ///
    /// # Errors
    /// Those of [`App::admit`]; `revision-compacted`; `too-stale` when this member has not reached the revision; `too-many-feeds`.
    pub async fn open_feed(
        &self,
        principal: &Principal,
        tenant: &str,
        filter: KeyFilter,
        start: FeedStart,
        deadline: Instant,
    ) -> Result<Feed, Failure> {
        let mut admission = self.admit_part(principal, action(tenant, &filter), deadline).await?;
        // A feed is served from local state.
        self.count_request(&admission, RateScope::Local)?;
        if let FeedStart::Revision(revision) = start {
            Box::pin(self.unless_moved(principal.claimed_id(), self.wait_for_feed_start(revision, deadline))).await?;
            if let Some(oldest) = self.views.peek().revision_after_loss(revision) {
                return Err(failure::compacted(
                    oldest,
                    "a rebuild has lost this revision, so the changes after it",
                ));
            }
            // This member may have applied a restore in the meantime.
            admission = self.admit_part(principal, action(tenant, &filter), deadline).await?;
        }
        let id = admission.tenant().id;
        let history_start = history_start(admission.tenant(), start)?;
        let wait_slot = try_wait_slot(&self.waiting, id)?;
        let max_feeds = usize::try_from(admission.tenant().config.limits.max_feeds).unwrap_or(usize::MAX);
        let subscriber = self
            .feeds
            .subscribe(id, filter.clone(), max_feeds)
            .map_err(|TooManyFeeds { limit }| too_many_feeds(limit))?;
        let through = match start {
            FeedStart::Now => subscriber.last_revision(),
            FeedStart::Revision(revision) => revision,
            FeedStart::Time(time_ms) => {
                let reader = subscriber.reader();
                let found = blocking(&self.pools.scans, id, deadline, move || Ok(reader.revision_before(time_ms))).await?;
                match found {
                    Ok(revision) => revision,
                    Err(compaction) => {
                        let query = HistoryQuery {
                            tenant: id,
                            prefix: "".into(),
                            start: HistoryStart::AtTime(time_ms),
                            limits: ReadLimits { changes: 1, bytes: 0 },
                        };
                        let remote = Box::pin(self.fetch_remote_history(query, deadline)).await?;
                        remote.ok_or_else(|| compacted(compaction, "the changes since that time"))?.after
                    }
                }
            }
        };
        Ok(Feed {
            app: self.clone(),
            admission,
            filter,
            subscriber,
            through: through.max(history_start),
            end: None,
            pacer: Pacer::new(),
            read_ahead: usize::MAX,
            _wait_slot: wait_slot,
        })
    }

    /// Fetches changes that this member lacks from another one. Concurrency is limited, because a newly replaced member lacks all history.
    async fn fetch_remote_history(&self, query: HistoryQuery, deadline: Instant) -> Result<Option<ChangeBatch>, Failure> {
        let _slot = acquire_slot(&self.pools.remote, query.tenant, deadline).await?;
        Ok(self.group.fetch_history(&query, deadline).await)
    }

    /// Waits until `revision` is applied. The client may have got it from a member that is ahead of this one.
    async fn wait_for_feed_start(&self, revision: u64, deadline: Instant) -> Result<(), Failure> {
        let applied = self.views.peek().revision();
        if revision <= applied {
            return Ok(());
        }
        if Box::pin(self.is_too_far_ahead(revision, deadline)).await {
            return Err(start_not_reached(revision, applied));
        }
        match self.group.wait_revision(revision, deadline).await {
            Err(ReadError::Deadline) => Err(start_not_reached(revision, self.views.peek().revision())),
            other => other.map_err(Failure::from),
        }
    }
}

impl Feed {
    /// Returns the revision up to which all changes have been delivered.
    pub fn through(&self) -> u64 {
        self.through
    }

    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    pub fn filter(&self) -> &KeyFilter {
        &self.filter
    }

    /// Skips the changes up to `revision`, which this member must have applied.
    pub fn skip_through(&mut self, revision: u64) {
        self.through = self.through.max(revision);
    }

    /// Whether this member has recently been in sync with a leader.
    pub fn is_in_contact(&self) -> bool {
        let group = &self.app.group;
        let limit = CONTACT_STALENESS.max(group.election_timeout());
        group.local_read().is_ok_and(|point| point.age.unwrap_or_default() <= limit)
    }

    /// Checks that the feed can serve its first page, without consuming it. Fails like [`Feed::next`].
    pub async fn probe(&mut self) -> Result<(), Failure> {
        let through = self.through;
        let limits = ReadLimits { changes: 1, bytes: 0 };
        self.next_page(limits, Instant::now()).await?;
        self.through = through;
        Ok(())
    }

    /// Waits for the next changes, or returns an empty page at `deadline`. The page stays within `limits`, unless its first change alone
    /// exceeds them.
    ///
    /// # Errors
    /// Any error ends the feed: `revision-compacted`, `draining`, `no-leader`, those of [`App::admit`], or `overloaded` when there is no
    /// memory for the response.
    pub async fn next(&mut self, limits: ReadLimits, deadline: Instant, format: &impl EventFormat) -> Result<FeedPage, Failure> {
        let read_limits = ReadLimits {
            changes: limits.changes.min(self.read_ahead),
            ..limits
        };
        let mut share = None;
        loop {
            let read = self.next_page(read_limits, deadline).await?;
            if read.changes.is_empty() {
                return Ok(FeedPage::default());
            }
            if let Some(page) = Box::pin(self.build_page(read, limits, format, &mut share)).await? {
                return Ok(page);
            }
        }
    }

    /// Like [`Feed::next`], but a page is empty only at `end`, which is the revision of a published view. It lists its omitted values.
    async fn next_until(
        &mut self,
        end: u64,
        limits: ReadLimits,
        deadline: Instant,
        format: &impl EventFormat,
    ) -> Result<FeedPage, Failure> {
        self.end = Some(end);
        let page = self.next(limits, deadline, format).await;
        self.end = None;
        page
    }

    /// Encodes changes and marks them as delivered. Returns `None` if it had to wait for `share`: it holds no changes meanwhile, so the
    /// caller must read them again.
    async fn build_page(
        &mut self,
        read: ChangePage,
        limits: ReadLimits,
        format: &impl EventFormat,
        share: &mut Option<Share>,
    ) -> Result<Option<FeedPage>, Failure> {
        let is_last = read.is_last;
        let mut builder = PageBuilder::new(read, limits, format.clone(), &self.subscriber);
        builder.fill_values(&self.app, READ_TIMEOUT).await?;
        builder.lists_omitted = self.end.is_some();
        builder.encode(INLINE_WORK);
        let memory = self.app.memory(&self.admission);
        loop {
            let bytes = builder.memory();
            if bytes > UNTRACKED_BYTES && !share.as_mut().is_some_and(|share| share.try_grow(bytes)) {
                *share = memory.try_acquire(bytes);
                if share.is_none() {
                    drop(builder);
                    *share = Some(memory.acquire(bytes, Instant::now() + READ_TIMEOUT).await?);
                    return Ok(None);
                }
            }
            if builder.is_complete() {
                break;
            }
            let finish = move || {
                // Other feeds may have encoded the rest while this one waited for a thread.
                builder.find_shared();
                builder.encode(u64::MAX);
                builder
            };
            let deadline = Instant::now() + ENCODE_TIMEOUT;
            builder = self.app.run_blocking(&self.admission, deadline, finish).await?;
        }
        self.through = builder.through();
        let is_truncated = builder.is_truncated();
        let mut page = builder.page;
        self.read_ahead = if is_truncated {
            page.events.len() + page.events.len() / 8 + 1
        } else {
            self.read_ahead.saturating_mul(2)
        };
        let progress = if is_last && !is_truncated {
            Progress::CaughtUp
        } else {
            Progress::Behind
        };
        self.pacer.record(progress, self.subscriber.open_feeds());
        page.share = share.take();
        if let Some(share) = &mut page.share {
            share.shrink(page.bytes);
        }
        Ok(Some(page))
    }

    /// Waits for the next page of changes, without reserving memory or marking them as delivered.
    async fn next_page(&mut self, limits: ReadLimits, deadline: Instant) -> Result<ChangePage, Failure> {
        loop {
            self.pacer.wait(deadline).await;
            let end = self.end.unwrap_or(u64::MAX);
            let after = self.subscriber.skip_unselected(self.through);
            self.skip_through(after.min(end));
            let mut page = match self.subscriber.read_cached(after, limits) {
                CacheRead::Page(page) => page,
                CacheRead::Behind => Box::pin(self.read_files(limits)).await?,
                CacheRead::Closed => return Err(draining()),
            };
            page.end_at(end);
            // Check after the read: a view is published before its changes, so it is at least as new as the page.
            self.check_access().await?;
            if !page.changes.is_empty() {
                return Ok(page);
            }
            self.through = page.through;
            let progress = if page.is_last { Progress::Idle } else { Progress::Behind };
            self.pacer.record(progress, self.subscriber.open_feeds());
            let now = Instant::now();
            if page.is_last || now >= deadline {
                self.check_staleness()?;
            }
            if self.end.map_or(now >= deadline, |end| self.through == end) {
                return Ok(page);
            }
            if page.is_last {
                let until = match self.end {
                    Some(_) => now + PUBLISH_DELAY,
                    None => deadline.min(now + ACCESS_CHECK_INTERVAL),
                };
                let _ = tokio::time::timeout_at(until, self.subscriber.changed()).await;
            }
        }
    }

    /// Checks that the caller may still read the selected records, and that no restore or move has replaced them.
    async fn check_access(&self) -> Result<(), Failure> {
        self.app.renew_access_lease().await;
        let principal = self.admission.principal();
        let action = action(&self.admission.tenant().name, &self.filter);
        let cached = self.app.admit_cached(principal, &action).ok();
        let current = match cached {
            Some(admission) => admission,
            None => {
                let view = self.app.views.latest();
                let deadline = Instant::now() + READ_TIMEOUT;
                if by_permanent_id(&view, principal.claimed_id()).is_some_and(|tenant| tenant.left_for().is_some()) {
                    return Err(failure::history_left_behind());
                }
                Box::pin(self.app.admit_in(&view, Freshness::MayLag, principal, &action, deadline)).await?
            }
        };
        match current.tenant().restored {
            Some(restored) if current.tenant().id != self.admission.tenant().id => Err(before_restore(restored)),
            _ => Ok(()),
        }
    }

    /// Fails on a member that cannot know whether there are newer changes.
    fn check_staleness(&self) -> Result<(), Failure> {
        let group = &self.app.group;
        let age = group.local_read()?.age.unwrap_or_default();
        if age <= MAX_STALENESS.max(group.election_timeout() * MAX_STALENESS_ELECTIONS) {
            return Ok(());
        }
        let detail = format!(
            "this member was last in sync with a leader {} s ago and may lack newer changes; continue at another member",
            age.as_secs()
        );
        Err(Failure::new(Code::NoLeader, detail))
    }

    async fn read_files(&self, limits: ReadLimits) -> Result<ChangePage, Failure> {
        let deadline = Instant::now() + READ_TIMEOUT;
        let slot = acquire_slot(&self.app.pools.scans, self.admission.tenant().id, deadline).await?;
        let reader = self.subscriber.reader();
        let filter = self.filter.clone();
        let through = self.through;
        let read = read_in_slot(slot, deadline, move |waiter| {
            Ok::<_, StoreError>(Some(reader.read(&filter, through, limits, &|| waiter.is_waiting())))
        });
        match read.await? {
            Ok(page) => Ok(page),
            Err(compaction) => self.read_remote(limits, compaction).await,
        }
    }

    /// Reads a page from another member, for revisions that the local history lacks.
    async fn read_remote(&self, limits: ReadLimits, compaction: Compacted) -> Result<ChangePage, Failure> {
        let query = HistoryQuery {
            tenant: self.admission.tenant().id,
            prefix: Arc::clone(self.filter.prefix()),
            start: HistoryStart::After(self.through),
            limits,
        };
        let end = self.subscriber.last_revision();
        let remote = self.app.fetch_remote_history(query, Instant::now() + READ_TIMEOUT).await?;
        let remote = remote
            .map(|mut batch| {
                // Members exchange history by prefix, so the batch may also have longer keys.
                batch.changes.retain(|change| self.filter.selects(change));
                ChangePage::from_remote(batch, end)
            })
            .filter(|page| page.through > self.through);
        remote.ok_or_else(|| compacted(compaction, &format!("the changes after revision {}", self.through)))
    }
}

/// Returns the revision of the tenant's last restore or move, or 0. Fails if the feed would start before it.
fn history_start(tenant: &Tenant, start: FeedStart) -> Result<u64, Failure> {
    let Some(restored) = tenant.restored else { return Ok(0) };
    match start {
        FeedStart::Revision(revision) if revision < restored.revision => Err(before_restore(restored)),
        FeedStart::Time(time_ms) if time_ms <= restored.at_ms => Err(before_restore(restored)),
        FeedStart::Now | FeedStart::Revision(_) | FeedStart::Time(_) => Ok(restored.revision),
    }
}

fn before_restore(restored: Restored) -> Failure {
    failure::compacted(
        restored.revision,
        "the tenant was restored or has moved to another shard, so the changes before that",
    )
}

fn action<'a>(tenant: &'a str, filter: &'a KeyFilter) -> Action<'a> {
    match filter {
        KeyFilter::Prefix(prefix) => Action::new(tenant, Verb::List, Keys::Prefix(prefix), 0),
        KeyFilter::Key(key) => Action::new(tenant, Verb::Get, Keys::One(key), 0),
    }
}

fn compacted(compaction: Compacted, what: &str) -> Failure {
    failure::compacted(compaction.oldest, what)
}

fn draining() -> Failure {
    Failure::new(
        Code::Draining,
        "the member is shutting down; continue at another one, from the last revision that you have",
    )
}

fn too_many_feeds(limit: usize) -> Failure {
    let detail = format!(
        "the tenant has reached its limit of {limit} open change feeds on this member: close some, share one between clients, or raise \
         spec.limits.maxFeeds"
    );
    Failure::new(Code::TooManyFeeds, detail).limit(limit as u64)
}

fn start_not_reached(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied} and not yet {revision}, where the feed is to start: try again or try another \
             member, and check the number (a revision of another cluster, perhaps)"
        ),
    )
}
