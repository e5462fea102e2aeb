//! Saves a connection's task needless polls and trips through the runtime's queue.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::task::AtomicWaker;

const WAITING: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// A waker that records its use, and wakes the task unless the future is being polled.
struct Signal {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Signal {
    fn with_waker() -> (Arc<Self>, Waker) {
        let signal = Arc::new(Signal {
            state: AtomicU8::new(WOKEN),
            task: AtomicWaker::new(),
        });
        (Arc::clone(&signal), signal.into())
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == WAITING {
            self.task.wake();
        }
    }
}

/// Polls `future` a second time if it is woken during a poll. hyper wakes its own task whenever a handler reads a chunk of the body. Tokio
/// treats that as a yield, and wakes another worker to take the task.
pub(super) fn repolling<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    let (signal, waker) = Signal::with_waker();
    poll_fn(move |context| {
        signal.task.register(context.waker());
        for _ in 0..2 {
            signal.state.swap(POLLING, Ordering::AcqRel);
            let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
            if signal.state.swap(WAITING, Ordering::AcqRel) != WOKEN || polled.is_ready() {
                return polled;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

/// Polls `future` only after its own wake-ups. A poll of the shutdown signal takes a lock that connections share.
pub(super) fn when_woken<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    let (signal, waker) = Signal::with_waker();
    poll_fn(move |context| {
        signal.task.register(context.waker());
        match signal.state.swap(WAITING, Ordering::AcqRel) {
            WOKEN => Pin::new(&mut future).poll(&mut Context::from_waker(&waker)),
            _ => Poll::Pending,
        }
    })
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, pin::pin};

    use super::*;

    /// Returns a future that never completes, counts its polls, and wakes itself in the first `wakeups` of them.
    fn counting(polls: &Cell<u32>, wakeups: u32) -> impl Future<Output = ()> + Unpin {
        poll_fn(move |context| {
            if polls.replace(polls.get() + 1) < wakeups {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        })
    }

    fn poll_wakes_task(future: Pin<&mut impl Future>) -> bool {
        let (task, waker) = Signal::with_waker();
        task.state.store(WAITING, Ordering::Relaxed);
        assert!(future.poll(&mut Context::from_waker(&waker)).is_pending());
        task.state.load(Ordering::Relaxed) == WOKEN
    }

    #[test]
    fn future_that_keeps_waking_itself_yields_after_two_polls() {
        for (wakeups, expected) in [(0, (false, 1)), (1, (false, 2)), (9, (true, 2))] {
            let polls = Cell::new(0);
            assert_eq!((poll_wakes_task(pin!(repolling(counting(&polls, wakeups)))), polls.get()), expected);
        }
    }

    #[test]
    fn future_is_not_polled_without_a_wakeup() {
        let polls = Cell::new(0);
        let mut future = pin!(when_woken(counting(&polls, 1)));
        assert_eq!([(); 3].map(|()| poll_wakes_task(future.as_mut())), [true, false, false]);
        assert_eq!(polls.get(), 2);
    }
}
