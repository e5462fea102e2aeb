//! The progress of the commit threads, and the hook that runs before each commit.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::io_tracker::IoTracker;
use crate::locked::Locked;

type Hook = Box<dyn Fn() + Send>;

/// Shared by a store and the stores that replace it.
#[derive(Default)]
pub struct CommitStatus {
    /// Number of batches written.
    pub(super) written: AtomicU64,
    /// Number of those that are committed, or that a snapshot has replaced.
    pub(super) committed: AtomicU64,
    pub(super) calls: Arc<IoTracker>,
    pub(super) before_commit: Locked<Option<Hook>>,
}

impl CommitStatus {
    /// Returns a function that tells whether all batches written before this call would survive a process crash.
    pub fn barrier(&self) -> impl Fn() -> bool {
        let written = self.written.load(Ordering::Acquire);
        move || self.committed.load(Ordering::Acquire) >= written
    }

    /// Sets a function that runs before each commit, once its batches are fixed.
    pub fn set_before_commit(&self, hook: impl Fn() + Send + 'static) {
        *self.before_commit.lock() = Some(Box::new(hook));
    }

    /// Returns the tracker of commits and flushes.
    pub fn calls(&self) -> Arc<IoTracker> {
        Arc::clone(&self.calls)
    }
}
