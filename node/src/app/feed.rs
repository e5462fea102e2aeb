//! The changes of a tenant's records, as they come. In: who calls, from where on. Out: changes in the order of their revisions, until the feed
//! ends with the reason. Absent: how they are kept (`history`), and how they look on the wire.
//!
//! A feed reads what this member has applied. It reports "no changes" only while the member is in contact with a leader.
//!
//! It is pulled: nothing is made ready for a client that has no room for it, and an open feed on which nothing happens holds its place and a
//! few hundred bytes. Access is asked for again before anything is handed out, on a view that is at least as new as the changes, and every
//! few seconds. What an idle feed does not need is boxed: it would carry the room for it.

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{
    admission::{Action, Admission, Keys, Principal, Verb, admit},
    blocking::{acquire_slot, blocking, read_in_slot},
    failure,
    memory::{TenantMemory, UNTRACKED_BYTES, try_wait_slot},
    read::MAX_REVISION_GAP,
    service::App,
};
use crate::{
    changefeed::{CacheRead, ChangePage, Compacted, ReadLimits, Subscriber, TooManyFeeds},
    limits::{fair_share::Share, rate::RateScope},
    protocol::problem::Failure,
    raft::{HistoryQuery, HistoryStart, ReadError},
    state::{Change, ChangeBatch, ValueLocation},
    storage::StoreError,
};

/// How often an idle feed is asked whether it may still be open.
const ACCESS_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long one look at files may take.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Staleness of the member's state at which a feed without changes ends.
const MAX_STALENESS: Duration = Duration::from_secs(5);
/// Lower bound of that limit in election timeouts, so that an ordinary election ends no feed.
const MAX_STALENESS_ELECTIONS: u32 = 3;

/// Where a feed begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedStart {
    /// With the next change.
    Now,
    /// After this revision.
    Revision(u64),
    /// At this moment, Unix milliseconds.
    Time(u64),
}

/// An open feed.
pub struct Feed {
    app: App,
    principal: Principal,
    /// As in the path.
    tenant: String,
    admission: Admission,
    prefix: Arc<str>,
    subscriber: Subscriber,
    through: u64,
    /// Its place among the requests that wait.
    _wait_slot: Share,
}

/// Some changes, and the memory for the answer that has them.
pub struct FeedPage {
    /// In the order of their revisions.
    pub changes: Vec<Change>,
    /// What they take in the answer, at most.
    pub bytes: u64,
    /// For what they are written into; none where it is small.
    pub share: Option<Share>,
}

impl App {
    /// Follows the changes of those of a tenant's records whose keys begin so.
    ///
    /// # Errors
    /// Those of [`App::admit`]; `revision-compacted`; `too-stale` when this member has not reached the revision; `too-many-feeds`.
    pub async fn open_feed(
        &self,
        principal: &Principal,
        tenant: &str,
        prefix: &str,
        start: FeedStart,
        deadline: Instant,
    ) -> Result<Feed, Failure> {
        let admission = self.admit_uncounted(principal, action(tenant), deadline).await?;
        // It is answered from what this member has.
        self.count_request(&admission, RateScope::Local)?;
        let id = admission.tenant().id;
        if let FeedStart::Revision(revision) = start {
            self.wait_for_feed_start(revision, deadline).await?;
        }
        let wait_slot = try_wait_slot(&self.waiting, id)?;
        let max_feeds = usize::try_from(admission.tenant().config.limits.max_feeds).unwrap_or(usize::MAX);
        let subscriber = self
            .feeds
            .subscribe(id, max_feeds)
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
                        remote.ok_or_else(|| compacted(compaction, "the changes since that moment"))?.after
                    }
                }
            }
        };
        Ok(Feed {
            app: self.clone(),
            principal: principal.clone(),
            tenant: tenant.to_owned(),
            admission,
            prefix: prefix.into(),
            subscriber,
            through,
            _wait_slot: wait_slot,
        })
    }

    /// What this member lacks, if another one has it. Few ask at a time: a member that was just replaced lacks everything.
    async fn fetch_remote_history(&self, query: HistoryQuery, deadline: Instant) -> Result<Option<ChangeBatch>, Failure> {
        let _slot = acquire_slot(&self.pools.remote, query.tenant, deadline).await?;
        Ok(self.group.fetch_history(&query, deadline).await)
    }

    /// Another member may have been ahead when it told the revision.
    async fn wait_for_feed_start(&self, revision: u64, deadline: Instant) -> Result<(), Failure> {
        let applied = self.views.peek().revision();
        if revision <= applied {
            return Ok(());
        }
        if revision > applied.saturating_add(MAX_REVISION_GAP) {
            return Err(start_not_reached(revision, applied));
        }
        match self.group.wait_revision(revision, deadline).await {
            Err(ReadError::Deadline) => Err(start_not_reached(revision, self.views.peek().revision())),
            other => other.map_err(Failure::from),
        }
    }
}

impl Feed {
    /// All changes up to this revision have been handed out.
    pub fn through(&self) -> u64 {
        self.through
    }

    /// By which it was let in.
    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Checks that the feed can serve its first page, without consuming it.
    ///
    /// # Errors
    /// As [`Feed::next`].
    pub async fn probe(&mut self) -> Result<(), Failure> {
        let through = self.through;
        self.next_page(ReadLimits { changes: 1, bytes: 0 }, Instant::now()).await?;
        self.through = through;
        Ok(())
    }

    /// The next changes, as soon as there are some; none when there are none until then. `length` is how many bytes one takes in the answer;
    /// all together take no more than the limit, unless the first alone does.
    ///
    /// # Errors
    /// Why the feed has ended: `revision-compacted`, `draining`, `no-leader`, what [`App::admit`] says, `overloaded` when there is no memory for
    /// an answer.
    pub async fn next(&mut self, limits: ReadLimits, deadline: Instant, encoded_len: impl Fn(&Change) -> u64) -> Result<FeedPage, Failure> {
        let mut share: Option<Share> = None;
        loop {
            let ChangePage { mut changes, through, .. } = self.next_page(limits, deadline).await?;
            let (mut bytes, mut events) = (0, 0);
            let fitting = changes.iter().take_while(|change| {
                let size = encoded_len(change);
                events += change.event_count();
                let fits = bytes == 0 || (bytes + size <= limits.bytes && events <= limits.changes);
                bytes += if fits { size } else { 0 };
                fits
            });
            let fitting = fitting.count();
            let through = if fitting < changes.len() {
                changes.truncate(fitting);
                changes.last().map_or(self.through, |last| last.revision)
            } else {
                through
            };
            if bytes > UNTRACKED_BYTES && !share.as_mut().is_some_and(|share| share.try_grow(bytes)) {
                let memory = TenantMemory::new(&self.app.memory, &self.app.waiting, self.admission.tenant().id);
                share = memory.try_acquire(bytes);
                if share.is_none() {
                    // Who waits for memory holds none: the changes are read again when there is room for them.
                    drop(changes);
                    share = Some(Box::pin(memory.acquire(bytes, Instant::now() + READ_TIMEOUT)).await?);
                    continue;
                }
            }
            self.through = through;
            return Ok(FeedPage { changes, bytes, share });
        }
    }

    /// The same without memory for the answer. Nothing counts as handed out.
    async fn next_page(&mut self, limits: ReadLimits, deadline: Instant) -> Result<ChangePage, Failure> {
        loop {
            let page = match self.subscriber.read_cached(&self.prefix, self.through, limits) {
                CacheRead::Page(page) => page,
                CacheRead::Behind => Box::pin(self.read_files(limits)).await?,
                CacheRead::Closed => return Err(draining()),
            };
            // After the look: a view is published before the changes that led to it.
            self.check_access()?;
            if !page.changes.is_empty() {
                return Box::pin(self.with_values(page, limits)).await;
            }
            self.through = page.through;
            let now = Instant::now();
            if page.is_last || now >= deadline {
                self.check_staleness()?;
            }
            if now >= deadline {
                return Ok(page);
            }
            if page.is_last {
                let _ = tokio::time::timeout_at(deadline.min(now + ACCESS_CHECK_INTERVAL), self.subscriber.changed()).await;
            }
        }
    }

    /// Whether the caller may still see the tenant's records.
    fn check_access(&self) -> Result<(), Failure> {
        admit(&self.app.views.peek(), &self.principal, &action(&self.tenant)).map(drop)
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
        let (reader, prefix, through) = (self.subscriber.reader(), Arc::clone(&self.prefix), self.through);
        let read = read_in_slot(slot, deadline, move |waiter| {
            Ok::<_, StoreError>(Some(reader.read(&prefix, through, limits, &|| waiter.is_waiting())))
        });
        match read.await? {
            Ok(page) => Ok(page),
            Err(compaction) => self.read_remote(limits, compaction).await,
        }
    }

    /// A page of another member, until this one has what follows.
    async fn read_remote(&self, limits: ReadLimits, compaction: Compacted) -> Result<ChangePage, Failure> {
        let query = HistoryQuery {
            tenant: self.admission.tenant().id,
            prefix: Arc::clone(&self.prefix),
            start: HistoryStart::After(self.through),
            limits,
        };
        let end = self.subscriber.last_revision();
        let remote = self.app.fetch_remote_history(query, Instant::now() + READ_TIMEOUT).await?;
        let remote = remote
            .map(|changes| ChangePage::from_remote(changes, end))
            .filter(|page| page.through > self.through);
        remote.ok_or_else(|| compacted(compaction, &format!("the changes after revision {}", self.through)))
    }

    /// A put that changed only metadata or the end of a record has left its large value where it was. It is there still, unless another one
    /// has taken its place since.
    async fn with_values(&self, mut page: ChangePage, limits: ReadLimits) -> Result<ChangePage, Failure> {
        let tenant = self.admission.tenant().id;
        let mut bytes = 0;
        let mut filled = 0;
        for change in &mut page.changes {
            if let Some(location) = change.unchanged_value() {
                if filled > 0 && bytes + value_len(&location) > limits.bytes {
                    break;
                }
                let (view, key) = (self.app.latest_view(), Arc::clone(&change.key));
                // As of the beginning of time nothing has expired.
                let deadline = Instant::now() + READ_TIMEOUT;
                let found = blocking(&self.app.pools.points, tenant, deadline, move || view.get(tenant, &key, 0)).await?;
                change.value = found.filter(|record| record.header.value == location).map(|record| record.value);
            }
            bytes += change.bytes();
            filled += 1;
        }
        if filled < page.changes.len() {
            page.changes.truncate(filled);
            page.through = page.changes.last().map_or(self.through, |last| last.revision);
        }
        Ok(page)
    }
}

fn value_len(value: &ValueLocation) -> u64 {
    match value {
        ValueLocation::Inline(value) => value.len() as u64,
        ValueLocation::Separate { length: encoded_len, .. } => *encoded_len,
        // They are not filled in.
        ValueLocation::List(_) => 0,
    }
}

fn action(tenant: &str) -> Action<'_> {
    Action::new(tenant, Verb::List, Keys::None, 0)
}

fn compacted(compaction: Compacted, what: &str) -> Failure {
    failure::compacted(compaction.oldest, what)
}

fn draining() -> Failure {
    Failure::new(
        Code::Draining,
        "the member is shutting down; go on at another one, from the last revision that you have",
    )
}

fn too_many_feeds(limit: usize) -> Failure {
    let detail = format!(
        "the tenant has {limit} requests for changes open at this member, and may have no more: close some, let programs share one, or raise \
         spec.limits.maxFeeds"
    );
    Failure::new(Code::TooManyFeeds, detail).limit(limit as u64)
}

fn start_not_reached(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied} and not yet {revision}, after which the changes are to begin: try again or try another member, \
             and check the number (a revision of another cluster, perhaps)"
        ),
    )
}
