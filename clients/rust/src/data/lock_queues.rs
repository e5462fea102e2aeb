//! One queue per key for the waiters of one client. Only the first waiter sends requests, so a release does not wake them all.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use kvfleet_sync::locked::Locked;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::outage::Outage;

#[derive(Debug, Default)]
pub(super) struct LockQueues(Locked<HashMap<String, Weak<Mutex<Outage>>>>);

impl LockQueues {
    /// Waits until the caller is the first in the key's queue. Dropping the result leaves the queue.
    ///
    /// Each waiter continues the outage of the one before it, so that their timeouts do not add up.
    pub(super) async fn enter(&self, key: &str) -> OwnedMutexGuard<Outage> {
        self.queue(key).lock_owned().await
    }

    fn queue(&self, key: &str) -> Arc<Mutex<Outage>> {
        let mut queues = self.0.lock();
        if let Some(queue) = queues.get(key).and_then(Weak::upgrade) {
            return queue;
        }

        // Remove the queues without waiters before the map grows.
        if queues.len() == queues.capacity() {
            queues.retain(|_, queue| queue.strong_count() > 0);
        }
        let queue = Arc::default();
        queues.insert(key.to_owned(), Arc::downgrade(&queue));
        queue
    }
}
