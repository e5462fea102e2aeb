//! Where readers find the latest view, and wait for one to come. In: a view after each batch, from the apply thread. Out: the latest, and
//! word of it. Absent: what is in a view.

mod waiters;

use std::{ops::Deref, sync::Arc};

use arc_swap::ArcSwap;
use bytes::Bytes;
use tokio::sync::watch;

use super::view::View;
use crate::storage::{Direction, KeyRange, Keyspace, Reader, Rows, StoreError};

pub use waiters::Stopped;
use waiters::Waiters;

/// Where readers find the latest view.
#[derive(Clone)]
pub struct Views {
    latest: Arc<ArcSwap<View>>,
    applied: watch::Receiver<Option<u64>>,
    waiters: Arc<ViewWaiters>,
}

/// Who waits for views to come.
#[derive(Default)]
struct ViewWaiters {
    /// By the index that is to be applied.
    index: Waiters,
    /// By the revision that is to be in the view.
    revision: Waiters,
}

impl Views {
    /// The latest view.
    pub fn latest(&self) -> Arc<View> {
        self.latest.load_full()
    }

    /// The same, for a glance: it must not be held.
    pub fn peek(&self) -> impl Deref<Target = Arc<View>> {
        self.latest.load()
    }

    /// The first view found that contains the entry with this index.
    ///
    /// # Errors
    /// [`Stopped`] when the state machine is gone before it got there.
    pub async fn wait_applied(&self, index: u64) -> Result<Arc<View>, Stopped> {
        let reached = || self.latest.load().applied().is_some_and(|applied| applied.index >= index);
        self.waiters.index.wait(index, reached).await?;
        Ok(self.latest())
    }

    /// Returns when the latest view contains this revision.
    ///
    /// # Errors
    /// [`Stopped`] when the state machine is gone before it got there.
    pub async fn wait_revision(&self, revision: u64) -> Result<(), Stopped> {
        let reached = || self.latest.load().revision() >= revision;
        self.waiters.revision.wait(revision, reached).await
    }

    /// Tells of every new view (of the newest, when several came at once) by the index that it has applied. For what follows every one:
    /// who waits for one of them uses [`Views::wait_applied`] or [`Views::wait_revision`], and is not woken for the others.
    pub fn subscribe(&self) -> watch::Receiver<Option<u64>> {
        self.applied.clone()
    }
}

/// The apply thread's end of [`Views`].
pub(super) struct Publisher {
    latest: Arc<ArcSwap<View>>,
    applied: watch::Sender<Option<u64>>,
    waiters: Arc<ViewWaiters>,
}

impl Publisher {
    pub(super) fn new(view: View) -> (Self, Views) {
        let publisher = Publisher {
            applied: watch::Sender::new(view.applied().map(|applied| applied.index)),
            latest: Arc::new(ArcSwap::from_pointee(view)),
            waiters: Arc::default(),
        };
        let views = publisher.views();
        (publisher, views)
    }

    pub(super) fn views(&self) -> Views {
        Views {
            latest: Arc::clone(&self.latest),
            applied: self.applied.subscribe(),
            waiters: Arc::clone(&self.waiters),
        }
    }

    /// The view first, then the news of it: a reader that is woken finds it.
    pub(super) fn publish(&self, view: View) {
        let (index, revision) = (view.applied().map(|applied| applied.index), view.revision());
        self.latest.store(Arc::new(view));
        self.applied.send_replace(index);
        if let Some(index) = index {
            self.waiters.index.notify(index);
        }
        self.waiters.revision.notify(revision);
    }
}

impl Drop for Publisher {
    /// A view keeps the store's files open, and a holder of [`Views`] may outlive the machine (a member that drains still answers).
    /// So the last view is replaced by one that has the tables and no rows: the files, and their lock, go with the last reader.
    fn drop(&mut self) {
        let last = self.latest.load_full();
        self.latest.store(Arc::new(last.with_reader(|_| Arc::new(ClosedReader))));
        self.waiters.index.close();
        self.waiters.revision.close();
    }
}

/// The rows of a machine that has stopped.
struct ClosedReader;

impl Reader for ClosedReader {
    fn get(&self, _: Keyspace, _: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Err(StoreError::Closed)
    }

    fn range(&self, _: Keyspace, _: KeyRange, _: Direction) -> Rows {
        Box::new(std::iter::once(Err(StoreError::Closed)))
    }
}
