//! Readers that wait for a number (a revision, a log index) that will be reached. In: the number, and news of how far it has come. Out:
//! those are woken whose number is reached, and no others: readers that wait for what is far away cost a batch nothing.
//!
//! A waiter costs about 200 bytes and is a request on a connection of its own, so there are no more of them than connections. News costs
//! one lock, and a step in a tree for each waiter that is due.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use tokio::sync::oneshot;

/// The state machine has stopped: the member is closing down or has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state machine has stopped")]
pub struct Stopped;

/// In the order in which they are due.
#[derive(Default)]
pub(super) struct Waiters {
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: BTreeMap<WaiterKey, oneshot::Sender<()>>,
    /// Tells those apart that wait for the same number.
    next_ticket: u64,
    /// No more news will come.
    closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaiterKey {
    target: u64,
    ticket: u64,
}

impl Waiters {
    /// Returns when `wanted` is reached. `is_reached` looks at what the news is about; it is asked before the wait and once in the queue, so
    /// that news which came in between is not missed.
    pub(super) async fn wait(&self, target: u64, is_reached: impl Fn() -> bool) -> Result<(), Stopped> {
        if is_reached() {
            return Ok(());
        }
        let (sender, receiver) = oneshot::channel();
        let _guard = {
            let mut queue = self.queue();
            if queue.closed {
                return if is_reached() { Ok(()) } else { Err(Stopped) };
            }
            queue.next_ticket += 1;
            let key = WaiterKey {
                target,
                ticket: queue.next_ticket,
            };
            queue.waiting.insert(key, sender);
            WaiterGuard { waiters: self, key }
        };
        if is_reached() {
            return Ok(());
        }
        match receiver.await {
            Err(_) if !is_reached() => Err(Stopped),
            _ => Ok(()),
        }
    }

    /// What the news is about must be there before this: then a reader that is not in the queue yet finds it when it looks again.
    pub(super) fn notify(&self, value: u64) {
        let due = {
            let mut queue = self.queue();
            let later = WaiterKey {
                target: value.saturating_add(1),
                ticket: 0,
            };
            let later = queue.waiting.split_off(&later);
            std::mem::replace(&mut queue.waiting, later)
        };
        for waiter in due.into_values() {
            // One whose deadline has just passed does not listen any more.
            let _ = waiter.send(());
        }
    }

    /// No more news will come: no one is left waiting.
    pub(super) fn close(&self) {
        let mut queue = self.queue();
        queue.closed = true;
        queue.waiting.clear();
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.queue().waiting.len()
    }
}

/// A place in the queue, which is left when its request has gone.
struct WaiterGuard<'a> {
    waiters: &'a Waiters,
    key: WaiterKey,
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.waiters.queue().waiting.remove(&self.key);
    }
}

#[allow(clippy::unwrap_used)]
#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    };

    use futures::FutureExt;

    use super::*;
    use crate::state::tests::count_polls;

    #[tokio::test]
    async fn only_due_waiters_are_woken() {
        let (waiters, now) = (Arc::new(Waiters::default()), Arc::new(AtomicU64::new(1)));
        let wait = |target: u64| {
            let (waiters, now) = (Arc::clone(&waiters), Arc::clone(&now));
            tokio::spawn(async move { count_polls(waiters.wait(target, || now.load(Ordering::SeqCst) >= target)).await })
        };
        let (far, near) = (wait(1_000), wait(50));
        for value in (2..100).chain([1_000]) {
            while value == 2 && waiters.count() < 2 {
                tokio::task::yield_now().await;
            }
            now.store(value, Ordering::SeqCst);
            waiters.notify(value);
            tokio::task::yield_now().await;
        }
        assert_eq!(near.await.unwrap(), (Ok(()), 2), "once when it began, once when it was due");
        assert_eq!(
            far.await.unwrap(),
            (Ok(()), 2),
            "ninety-eight batches that were not its own did not wake it"
        );
        assert_eq!(waiters.count(), 0);
    }

    #[tokio::test]
    async fn dropped_waiter_is_removed_and_close_fails_the_rest() {
        let waiters = Waiters::default();
        assert_eq!(waiters.wait(5, || true).await, Ok(()));
        {
            let mut waiting = waiters.wait(5, || false).boxed();
            assert!(waiting.as_mut().now_or_never().is_none());
            assert_eq!(waiters.count(), 1);
        }
        assert_eq!(waiters.count(), 0, "its deadline has passed");
        let mut waiting = waiters.wait(5, || false).boxed();
        assert!(waiting.as_mut().now_or_never().is_none());
        waiters.notify(4);
        assert!(waiting.as_mut().now_or_never().is_none());
        waiters.close();
        assert_eq!(waiting.await, Err(Stopped));
        assert_eq!(waiters.wait(5, || false).await, Err(Stopped));
    }
}
