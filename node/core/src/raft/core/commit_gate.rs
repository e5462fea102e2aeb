//! The commit index that a leader may send to its followers, and the requests to send it without delay.
//!
//! A leader announces only entries that it has applied itself. No member's state is then ahead of the leader's, so a linearizable read can
//! use the leader's applied index, and does not wait for entries that are committed but not yet applied.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::SeqCst},
};

use tokio::sync::watch;

use crate::{
    raft::engine::types::{LogId, log_id},
    state::Views,
};

#[derive(Clone)]
pub(crate) struct CommitGate {
    views: Views,
    /// The highest index announced before this member had applied an entry of that index's term.
    announced_early: Arc<AtomicU64>,
    /// The highest index for which a request is waiting on some follower.
    awaited: watch::Sender<Option<u64>>,
}

impl CommitGate {
    pub(crate) fn new(views: Views) -> Self {
        let awaited = watch::Sender::new(None);
        CommitGate {
            views,
            announced_early: Arc::default(),
            awaited,
        }
    }

    pub(crate) fn views(&self) -> &Views {
        &self.views
    }

    /// Lowers a commit index to the last entry that this member has applied. A new leader that is still applying earlier terms
    /// announces it in full, because reads on the followers wait for its first entry.
    pub(crate) fn limit(&self, committed: Option<LogId>) -> Option<LogId> {
        let applied = self.views.peek().applied().map(|applied| log_id(applied.term, applied.index));
        if let Some(id) = committed
            && applied.is_none_or(|applied| applied.leader_id.term < id.leader_id.term)
        {
            self.announced_early.fetch_max(id.index, SeqCst);
            return committed;
        }
        committed.min(applied)
    }

    /// On the leader of `term`: the highest index that any member can have applied. `None` until it has applied an entry of that term,
    /// because a predecessor may have acknowledged later entries.
    pub(crate) fn read_index(&self, term: u64) -> Option<u64> {
        let applied = self.views.peek().applied()?;
        (applied.term == term).then(|| applied.index.max(self.announced_early.load(SeqCst)))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        state::{CommittedEntry, EntryBody, EntryId, Machine},
        storage::FjallStore,
    };

    #[test]
    fn read_index_covers_earlier_terms_and_everything_announced() {
        let directory = tempfile::tempdir().unwrap();
        let (mut machine, views) = Machine::open(FjallStore::open(directory.path()).unwrap()).unwrap();
        let gate = CommitGate::new(views);
        // The leader of term 2 applies an entry, and then announces its commit index.
        for ((term, index), committed, announced, read_index) in [
            ((1, 1), 3, 3, None),
            ((2, 2), 5, 2, Some(3)),
            ((2, 3), 5, 3, Some(3)),
            ((2, 4), 5, 4, Some(4)),
        ] {
            let id = EntryId { term, index };
            let body = EntryBody::Blank;
            machine.apply(vec![CommittedEntry { id, body }]).unwrap();
            assert_eq!(gate.limit(Some(log_id(2, committed))), Some(log_id(2, announced)));
            assert_eq!(gate.read_index(2), read_index);
        }
    }
}
