//! Where changes are followed. In: a tenant, a revision. Out: what comes after it, from memory or from files, and word when there is more. A
//! follower holds nothing but its place: it takes changes when its client has room for them, so a slow one costs only itself. Absent: who may
//! follow.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use super::{
    files::{Files, Wanted},
    page::{Gone, Limits, Page, Recent as Found},
    recent::{HasFiles, Recent},
};
use crate::state::TenantId;

/// Word of the tenant's changes: a cheap handle.
#[derive(Clone)]
pub struct Feeds(pub(super) Arc<Shared>);

/// What the writer and all followers share.
pub(super) struct Shared {
    pub(super) files: Files,
    recent: Mutex<Recent>,
}

/// The tenant has as many feeds on this member as it may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full {
    /// So many.
    pub limit: usize,
}

/// What history has on disk, and who follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figures {
    /// Bytes of its files.
    pub bytes: u64,
    /// The revision after which they begin.
    pub oldest: u64,
    /// How often changes were lost that should have been kept.
    pub lost: u64,
    /// Open feeds.
    pub followers: u64,
}

impl Shared {
    pub(super) fn new(revision: u64, has_files: HasFiles) -> Arc<Self> {
        Arc::new(Shared {
            files: Files::default(),
            recent: Mutex::new(Recent::new(revision, has_files)),
        })
    }

    pub(super) fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Feeds {
    /// Follows a tenant's changes, of which `most` may do so at a time.
    ///
    /// # Errors
    /// [`Full`]
    pub fn follow(&self, tenant: TenantId, most: usize) -> Result<Follower, Full> {
        let news = self.0.recent().follow(tenant, most).ok_or(Full { limit: most })?;
        Ok(Follower {
            shared: Arc::clone(&self.0),
            tenant,
            news,
        })
    }

    /// Ends every feed: the member goes, and its clients go on elsewhere.
    pub fn close(&self) {
        self.0.recent().close();
    }

    /// Lets go of all files but the one that is being written: the disk is needed for what has no other copy here.
    pub fn give_way(&self) {
        self.0.files.give_way();
    }

    /// Bytes of a tenant's changes that are kept in files. Between two writes this does not change, unless the disk is full or damaged.
    pub fn used(&self, tenant: TenantId) -> u64 {
        self.0.files.ledger().used(tenant)
    }

    /// What the files have of a tenant, for looks that block.
    pub fn kept(&self, tenant: TenantId) -> Kept {
        Kept {
            shared: Arc::clone(&self.0),
            tenant,
        }
    }

    /// For a scrape.
    pub fn figures(&self) -> Figures {
        let (bytes, oldest, lost) = self.0.files.figures();
        let followers = self.0.recent().followers();
        Figures {
            bytes,
            oldest,
            lost,
            followers,
        }
    }
}

/// One who follows a tenant's changes.
pub struct Follower {
    shared: Arc<Shared>,
    tenant: TenantId,
    news: watch::Receiver<()>,
}

impl Follower {
    /// The last revision whose changes can be seen.
    pub fn end(&self) -> u64 {
        self.shared.recent().end()
    }

    /// What memory has after a revision. [`Follower::news`] tells of what comes later than this look.
    pub fn recent(&mut self, prefix: &str, after: u64, limits: Limits) -> Found {
        self.news.mark_unchanged();
        self.shared.recent().read(self.tenant, prefix, after, limits)
    }

    /// Waits until there is more than the last look has found.
    pub async fn news(&mut self) {
        // The sender stays as long as there is a follower.
        let _ = self.news.changed().await;
    }

    /// For looks at files, which block.
    pub fn files(&self) -> Kept {
        Kept {
            shared: Arc::clone(&self.shared),
            tenant: self.tenant,
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.shared.recent().leave(self.tenant);
    }
}

/// What the files have of a tenant.
pub struct Kept {
    shared: Arc<Shared>,
    tenant: TenantId,
}

impl Kept {
    /// Changes after a revision whose keys begin so. Blocks, as long as the page `is_wanted`.
    ///
    /// # Errors
    /// [`Gone`]
    pub fn read(&self, prefix: &str, after: u64, limits: Limits, is_wanted: &dyn Fn() -> bool) -> Result<Page, Gone> {
        let wanted = Wanted {
            tenant: self.tenant,
            prefix,
            after,
            limits,
        };
        self.shared.files.read(wanted, is_wanted).map_err(|gone| self.or_in_memory(gone))
    }

    /// The last revision before this moment, Unix milliseconds. Blocks.
    ///
    /// # Errors
    /// [`Gone`]
    pub fn before(&self, time_ms: u64) -> Result<u64, Gone> {
        self.shared
            .files
            .before(self.tenant, time_ms)
            .map_err(|gone| self.or_in_memory(gone))
    }

    /// What the files have lost may be in memory still.
    fn or_in_memory(&self, gone: Gone) -> Gone {
        let whole_after = self.shared.recent().whole_after(self.tenant);
        Gone {
            oldest: gone.oldest.min(whole_after),
        }
    }
}
