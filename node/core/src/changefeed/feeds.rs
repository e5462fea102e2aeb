//! Subscriptions to a tenant's changes. A subscriber buffers nothing: it pulls changes from memory or from files when its client can accept
//! them, so a slow client affects only itself.

use std::sync::{Arc, MutexGuard};

use super::{
    cache::{ChangeCache, HasFiles},
    events::{EventCache, SharedEvents},
    files::{Query, SegmentFiles},
    filter::KeyFilter,
    footer::Position,
    page::{CacheRead, ChangePage, Compacted, ReadLimits},
    waiters::Signal,
};
use crate::{locked::Locked, state::TenantId};

/// A cheaply cloneable handle to the change feeds of all tenants.
#[derive(Clone)]
pub struct Feeds(pub(super) Arc<FeedState>);

/// State shared by the writer and all subscribers.
pub(super) struct FeedState {
    pub(super) files: SegmentFiles,
    pub(super) events: EventCache,
    cache: Locked<ChangeCache>,
}

/// The tenant has reached its limit of open feeds on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyFeeds {
    pub limit: usize,
}

/// History and subscriber metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedStats {
    /// Total size of the segment files.
    pub bytes: u64,
    /// The revision after which the segments start.
    pub oldest: u64,
    /// Number of times that history was lost to an error.
    pub lost: u64,
    /// Open feeds.
    pub subscribers: u64,
}

impl FeedState {
    pub(super) fn new(start: Position, has_files: HasFiles) -> Arc<Self> {
        Arc::new(FeedState {
            files: SegmentFiles::default(),
            events: EventCache::default(),
            cache: Locked::new(ChangeCache::new(start, has_files)),
        })
    }

    pub(super) fn cache(&self) -> MutexGuard<'_, ChangeCache> {
        self.cache.lock()
    }
}

impl Feeds {
    /// Subscribes to a tenant's changes that `filter` selects. Fails if the tenant already has `limit` subscribers.
    pub fn subscribe(&self, tenant: TenantId, filter: KeyFilter, limit: usize) -> Result<Subscriber, TooManyFeeds> {
        let mut cache = self.0.cache();
        if cache.subscribers_of(tenant) >= limit {
            return Err(TooManyFeeds { limit });
        }
        cache.subscribe(tenant);
        Ok(Subscriber {
            shared: Arc::clone(&self.0),
            tenant,
            filter,
            quiet: None,
            open_feeds: 1,
        })
    }

    /// Returns the change of a key that has this revision, while it is in memory.
    pub fn cached_change(&self, tenant: TenantId, key: &str, revision: u64) -> Option<crate::state::Change> {
        let limits = ReadLimits {
            changes: 1,
            bytes: u64::MAX,
        };
        match self.0.cache().read(tenant, &KeyFilter::all(), revision.checked_sub(1)?, limits) {
            CacheRead::Page(page) => page
                .changes
                .into_iter()
                .find(|change| change.revision == revision && *change.key == *key),
            CacheRead::Behind | CacheRead::Closed => None,
        }
    }

    /// Ends all feeds at shutdown, so that clients resume on another member.
    pub fn close(&self) {
        self.0.cache().close();
    }

    /// Deletes all segments but the active one, to free disk space for data that has no other local copy.
    pub fn free_disk(&self) {
        self.0.files.remove_sealed();
    }

    /// Returns the bytes of a tenant's history on disk. The value changes only with a write, unless the disk is full or damaged.
    pub fn used(&self, tenant: TenantId) -> u64 {
        self.0.files.index().used(tenant)
    }

    /// Returns a blocking reader for a tenant's history on disk.
    pub fn reader(&self, tenant: TenantId) -> HistoryReader {
        HistoryReader {
            shared: Arc::clone(&self.0),
            tenant,
        }
    }

    #[cfg(test)]
    pub(crate) fn set_cache_bytes(&self, max_bytes: u64) {
        self.0.cache().set_max_bytes(max_bytes);
    }

    pub fn stats(&self) -> FeedStats {
        let (bytes, oldest, lost) = self.0.files.stats();
        let subscribers = self.0.cache().subscribers();
        FeedStats {
            bytes,
            oldest,
            lost,
            subscribers,
        }
    }
}

/// A subscription to one tenant's changes.
pub struct Subscriber {
    shared: Arc<FeedState>,
    tenant: TenantId,
    filter: KeyFilter,
    /// `None` until a read has reached the end of the feed.
    quiet: Option<QuietRange>,
    open_feeds: usize,
}

/// Revisions in which a subscriber's filter selects no change. The range grows with the feed until its signal fires.
struct QuietRange {
    after: u64,
    signal: Arc<Signal>,
}

impl Subscriber {
    /// Returns the last revision whose changes are visible.
    pub fn last_revision(&self) -> u64 {
        self.shared.cache().end()
    }

    /// Returns the latest revision from which a read finds the same changes as from `after`. So a subscriber that has slept through other
    /// changes does not scan them, and needs no history of them.
    pub fn skip_unselected(&self, after: u64) -> u64 {
        let Some(quiet) = self.quiet.as_ref().filter(|quiet| quiet.after <= after) else {
            return after;
        };
        // While the lock is held, the signal cannot fire.
        let cache = self.shared.cache();
        after.max(quiet.signal.quiet_through().unwrap_or(cache.end()))
    }

    /// Reads cached changes after a revision.
    pub fn read_cached(&mut self, after: u64, limits: ReadLimits) -> CacheRead {
        let mut cache = self.shared.cache();
        self.open_feeds = cache.subscribers_of(self.tenant);
        let read = cache.read(self.tenant, &self.filter, after, limits);
        if let CacheRead::Page(page) = &read
            && page.is_last
            && self.quiet.as_ref().is_none_or(|quiet| quiet.signal.quiet_through().is_some())
        {
            self.quiet = Some(QuietRange {
                after: page.changes.last().map_or(after, |change| change.revision),
                signal: cache.signal(self.tenant, &self.filter),
            });
        }
        read
    }

    /// Returns the number of the tenant's subscribers at the last cached read.
    pub fn open_feeds(&self) -> usize {
        self.open_feeds
    }

    /// Returns the tenant's encoded events in the format with this id.
    pub fn shared_events(&self, format: u8) -> SharedEvents {
        self.shared.events.scoped(self.tenant, format)
    }

    /// Waits for a reason to read again after the last page: a selected change, a change of access, or a reset or close of the feeds.
    pub async fn changed(&self) {
        if let Some(quiet) = &self.quiet {
            quiet.signal.fired().await;
        }
    }

    /// Returns a blocking reader for the tenant's history on disk.
    pub fn reader(&self) -> HistoryReader {
        HistoryReader {
            shared: Arc::clone(&self.shared),
            tenant: self.tenant,
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.quiet = None;
        self.shared.cache().unsubscribe(self.tenant, &self.filter);
    }
}

/// A blocking reader of one tenant's changes in the segment files.
pub struct HistoryReader {
    shared: Arc<FeedState>,
    tenant: TenantId,
}

impl HistoryReader {
    /// Reads the changes after a revision that `filter` selects. Stops early once `should_continue` returns false.
    pub fn read(
        &self,
        filter: &KeyFilter,
        after: u64,
        limits: ReadLimits,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<ChangePage, Compacted> {
        let query = Query {
            tenant: self.tenant,
            filter,
            after,
            limits,
        };
        self.shared
            .files
            .read(query, should_continue)
            .map_err(|compacted| self.extend_by_cache(compacted))
    }

    /// Returns the last revision before `time_ms` (Unix milliseconds).
    pub fn revision_before(&self, time_ms: u64) -> Result<u64, Compacted> {
        self.shared
            .files
            .revision_before(self.tenant, time_ms)
            .map_err(|compacted| self.extend_by_cache(compacted))
    }

    /// Changes that the files have lost may still be in the cache.
    fn extend_by_cache(&self, compacted: Compacted) -> Compacted {
        let complete_after = self.shared.cache().complete_after(self.tenant);
        Compacted {
            oldest: compacted.oldest.min(complete_after),
        }
    }
}
