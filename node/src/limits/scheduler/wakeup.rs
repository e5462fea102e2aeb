//! A waker that records its use, so that a poll after a wake-up can be told from a spurious one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake},
};

use futures::task::AtomicWaker;

#[derive(Default)]
pub(super) struct Wakeup {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wakeup {
    /// Creates a waker that also wakes the task of `context`.
    pub(super) fn new(context: &Context<'_>) -> Arc<Self> {
        let wakeup = Wakeup::default();
        wakeup.task.register(context.waker());
        Arc::new(wakeup)
    }

    /// Completes once the waker has been used.
    pub(super) fn poll(&self, context: &Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        if self.is_woken.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}
