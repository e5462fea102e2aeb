//! A queue of readers waiting for a revision or log index. Only waiters whose target is reached are woken, so distant targets add no cost
//! to a batch.
//!
//! A waiter takes about 200 bytes and is a request on its own connection, so the connection limit bounds their number. A notification costs
//! one lock, plus one tree step per due waiter.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use crate::locked::Locked;

/// The state machine has stopped, because the member is shutting down or has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state machine has stopped")]
pub struct Stopped;

/// Waiters ordered by target.
#[derive(Default)]
pub(super) struct Waiters {
    queue: Locked<Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: BTreeMap<WaiterKey, oneshot::Sender<()>>,
    /// Distinguishes waiters with the same target.
    next_ticket: u64,
    /// No more notifications will follow.
    closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaiterKey {
    target: u64,
    ticket: u64,
}

impl Waiters {
    /// Waits until `target` is reached. `is_reached` reads the current state. It is checked both before and after enqueueing, so that no
    /// notification is missed.
    pub(super) async fn wait(&self, target: u64, is_reached: impl Fn() -> bool) -> Result<(), Stopped> {
        if is_reached() {
            return Ok(());
        }
        let (sender, receiver) = oneshot::channel();
        let _guard = {
            let mut queue = self.queue.lock();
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

    /// Wakes the waiters up to `value`. Update the state first, so that a reader that has not enqueued yet sees it on its second check.
    pub(super) fn notify(&self, value: u64) {
        let due = {
            let mut queue = self.queue.lock();
            let later = WaiterKey {
                target: value.saturating_add(1),
                ticket: 0,
            };
            let later = queue.waiting.split_off(&later);
            std::mem::replace(&mut queue.waiting, later)
        };
        for waiter in due.into_values() {
            // The receiver is gone if its deadline has just passed.
            let _ = waiter.send(());
        }
    }

    /// Wakes all waiters and rejects new ones.
    pub(super) fn close(&self) {
        let mut queue = self.queue.lock();
        queue.closed = true;
        queue.waiting.clear();
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.queue.lock().waiting.len()
    }
}

/// Removes a waiter from the queue when its request is dropped.
struct WaiterGuard<'a> {
    waiters: &'a Waiters,
    key: WaiterKey,
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.waiters.queue.lock().waiting.remove(&self.key);
    }
}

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
        let waiters = Arc::new(Waiters::default());
        let now = Arc::new(AtomicU64::new(1));
        let wait = |target: u64| {
            let waiters = Arc::clone(&waiters);
            let now = Arc::clone(&now);
            tokio::spawn(async move { count_polls(waiters.wait(target, || now.load(Ordering::SeqCst) >= target)).await })
        };
        let far = wait(1_000);
        let near = wait(50);
        for value in (2..100).chain([1_000]) {
            while value == 2 && waiters.count() < 2 {
                tokio::task::yield_now().await;
            }
            now.store(value, Ordering::SeqCst);
            waiters.notify(value);
            tokio::task::yield_now().await;
        }
        assert_eq!(near.await.unwrap(), (Ok(()), 2), "polled once at the start and once when due");
        assert_eq!(far.await.unwrap(), (Ok(()), 2), "the 98 earlier notifications did not wake it");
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
        assert_eq!(waiters.count(), 0, "a dropped waiter leaves the queue");
        let mut waiting = waiters.wait(5, || false).boxed();
        assert!(waiting.as_mut().now_or_never().is_none());
        waiters.notify(4);
        assert!(waiting.as_mut().now_or_never().is_none());
        waiters.close();
        assert_eq!(waiting.await, Err(Stopped));
        assert_eq!(waiters.wait(5, || false).await, Err(Stopped));
    }
}
