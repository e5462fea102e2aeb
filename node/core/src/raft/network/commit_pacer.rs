//! Decides when one follower learns a newer commit index.
//!
//! Each new index makes the follower apply a batch, and a *commit notice*, an append without entries, also costs a round trip. So the index
//! advances once per interval, unless a request is waiting for it. Appends in between repeat the older index, which is always safe.

use std::{pin::Pin, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, Sleep, sleep_until},
};

use crate::raft::engine::types::LogId;

/// The time after which a newer index is sent in a notice.
pub(super) const NOTICE_INTERVAL: Duration = Duration::from_millis(5);
/// An append with entries carries the index this much earlier, so that a busy stream needs no notices.
const HEAD_START: Duration = Duration::from_millis(1);

pub(super) struct CommitPacer {
    announced: Option<LogId>,
    /// Ends one interval after `announced` has changed.
    timer: Pin<Box<Sleep>>,
    awaited: watch::Receiver<Option<u64>>,
}

impl CommitPacer {
    pub(super) fn new(awaited: watch::Receiver<Option<u64>>) -> Self {
        CommitPacer {
            announced: None,
            timer: Box::pin(sleep_until(Instant::now())),
            awaited,
        }
    }

    pub(super) fn announced(&self) -> Option<LogId> {
        self.announced
    }

    /// Returns the index for an append that is sent now: `newest`, or the previous one.
    pub(super) fn next(&mut self, newest: Option<LogId>) -> Option<LogId> {
        let now = Instant::now();
        let is_awaited = *self.awaited.borrow() > self.announced.map(|id| id.index);
        if newest > self.announced && (is_awaited || now + HEAD_START >= self.timer.deadline()) {
            self.announced = newest;
            self.timer.as_mut().reset(now + NOTICE_INTERVAL);
        }
        self.announced
    }

    /// Waits until a newer index is worth a notice.
    pub(super) async fn wait_due(&mut self) {
        let announced = self.announced.map(|id| id.index);
        tokio::select! {
            biased;
            () = self.timer.as_mut() => {}
            Ok(_) = self.awaited.wait_for(|awaited| *awaited > announced) => {}
        }
    }
}
