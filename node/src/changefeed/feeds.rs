//! Where changes are followed. In: a tenant, a revision. Out: what comes after it, from memory or from files, and word when there is more. A
//! follower holds nothing but its place: it takes changes when its client has room for them, so a slow one costs only itself. Absent: who may
//! follow.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use super::{
    cache::{ChangeCache, HasFiles},
    files::{Query, SegmentFiles},
    page::{CacheRead as Found, ChangePage, Compacted, ReadLimits},
};
use crate::state::TenantId;

/// Word of the tenant's changes: a cheap handle.
#[derive(Clone)]
pub struct Feeds(pub(super) Arc<FeedState>);

/// What the writer and all followers share.
pub(super) struct FeedState {
    pub(super) files: SegmentFiles,
    cache: Mutex<ChangeCache>,
}

/// The tenant has as many feeds on this member as it may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyFeeds {
    /// So many.
    pub limit: usize,
}

/// What history has on disk, and who follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedStats {
    /// Bytes of its files.
    pub bytes: u64,
    /// The revision after which they begin.
    pub oldest: u64,
    /// How often changes were lost that should have been kept.
    pub lost: u64,
    /// Open feeds.
    pub subscribers: u64,
}

impl FeedState {
    pub(super) fn new(revision: u64, has_files: HasFiles) -> Arc<Self> {
        Arc::new(FeedState {
            files: SegmentFiles::default(),
            cache: Mutex::new(ChangeCache::new(revision, has_files)),
        })
    }

    pub(super) fn cache(&self) -> MutexGuard<'_, ChangeCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Feeds {
    /// Follows a tenant's changes, of which `most` may do so at a time.
    ///
    /// # Errors
    /// [`TooManyFeeds`]
    pub fn subscribe(&self, tenant: TenantId, limit: usize) -> Result<Subscriber, TooManyFeeds> {
        let notify = self.0.cache().subscribe(tenant, limit).ok_or(TooManyFeeds { limit })?;
        Ok(Subscriber {
            shared: Arc::clone(&self.0),
            tenant,
            notify,
        })
    }

    /// Ends every feed: the member goes, and its clients go on elsewhere.
    pub fn close(&self) {
        self.0.cache().close();
    }

    /// Lets go of all files but the one that is being written: the disk is needed for what has no other copy here.
    pub fn free_disk(&self) {
        self.0.files.remove_sealed();
    }

    /// Bytes of a tenant's changes that are kept in files. Between two writes this does not change, unless the disk is full or damaged.
    pub fn used(&self, tenant: TenantId) -> u64 {
        self.0.files.index().used(tenant)
    }

    /// What the files have of a tenant, for looks that block.
    pub fn reader(&self, tenant: TenantId) -> HistoryReader {
        HistoryReader {
            shared: Arc::clone(&self.0),
            tenant,
        }
    }

    /// For a scrape.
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

/// One who follows a tenant's changes.
pub struct Subscriber {
    shared: Arc<FeedState>,
    tenant: TenantId,
    notify: watch::Receiver<()>,
}

impl Subscriber {
    /// The last revision whose changes can be seen.
    pub fn last_revision(&self) -> u64 {
        self.shared.cache().end()
    }

    /// What memory has after a revision. [`Subscriber::news`] tells of what comes later than this look.
    pub fn read_cached(&mut self, prefix: &str, after: u64, limits: ReadLimits) -> Found {
        self.notify.mark_unchanged();
        self.shared.cache().read(self.tenant, prefix, after, limits)
    }

    /// Waits until there is more than the last look has found.
    pub async fn changed(&mut self) {
        // The sender stays as long as there is a follower.
        let _ = self.notify.changed().await;
    }

    /// For looks at files, which block.
    pub fn reader(&self) -> HistoryReader {
        HistoryReader {
            shared: Arc::clone(&self.shared),
            tenant: self.tenant,
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.shared.cache().unsubscribe(self.tenant);
    }
}

/// What the files have of a tenant.
pub struct HistoryReader {
    shared: Arc<FeedState>,
    tenant: TenantId,
}

impl HistoryReader {
    /// Changes after a revision whose keys begin so. Blocks, as long as the page `is_wanted`.
    ///
    /// # Errors
    /// [`Compacted`]
    pub fn read(&self, prefix: &str, after: u64, limits: ReadLimits, should_continue: &dyn Fn() -> bool) -> Result<ChangePage, Compacted> {
        let query = Query {
            tenant: self.tenant,
            prefix,
            after,
            limits,
        };
        self.shared
            .files
            .read(query, should_continue)
            .map_err(|compacted| self.extend_by_cache(compacted))
    }

    /// The last revision before this moment, Unix milliseconds. Blocks.
    ///
    /// # Errors
    /// [`Compacted`]
    pub fn revision_before(&self, time_ms: u64) -> Result<u64, Compacted> {
        self.shared
            .files
            .revision_before(self.tenant, time_ms)
            .map_err(|compacted| self.extend_by_cache(compacted))
    }

    /// What the files have lost may be in memory still.
    fn extend_by_cache(&self, compacted: Compacted) -> Compacted {
        let complete_after = self.shared.cache().complete_after(self.tenant);
        Compacted {
            oldest: compacted.oldest.min(complete_after),
        }
    }
}
