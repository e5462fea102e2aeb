//! The commit index that a leader may send to its followers, and the requests to send it without delay.
//!
//! A leader announces only entries that it has applied itself. No member's state is then ahead of the leader's, so a linearizable read can
//! use the leader's applied index, and does not wait for entries that are committed but not yet applied.

use tokio::sync::watch;

use crate::{
    raft::engine::types::{LogId, log_id},
    state::Views,
};

#[derive(Clone)]
pub(crate) struct CommitGate {
    views: Views,
    /// The highest index for which a request is waiting on some follower.
    awaited: watch::Sender<Option<u64>>,
}

impl CommitGate {
    pub(crate) fn new(views: Views) -> Self {
        let awaited = watch::Sender::new(None);
        CommitGate { views, awaited }
    }

    pub(crate) fn views(&self) -> &Views {
        &self.views
    }

    /// Lowers a commit index to the last entry that this member has applied.
    pub(crate) fn limit(&self, committed: Option<LogId>) -> Option<LogId> {
        let applied = self.views.peek().applied().map(|applied| log_id(applied.term, applied.index));
        committed.min(applied)
    }

    /// Waits until `limit` allows `index`. Never returns once the state machine has stopped.
    pub(crate) async fn wait_allowed(&self, index: u64) {
        if self.views.wait_applied(index).await.is_err() {
            std::future::pending().await
        }
    }

    /// Sends the applied index to the followers as soon as possible, because a request waits for one of them to reach it.
    pub(crate) fn expedite(&self) {
        let applied = self.views.peek().applied().map(|applied| applied.index);
        self.awaited
            .send_if_modified(|awaited| std::mem::replace(awaited, applied.max(*awaited)) < applied);
    }

    pub(crate) fn awaited(&self) -> watch::Receiver<Option<u64>> {
        self.awaited.subscribe()
    }
}
