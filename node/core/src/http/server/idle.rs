//! Coarse timeouts for idle connections and for clients that stop reading.
//!
//! hyper requests a timer for every request head. A Tokio timer costs an allocation and two acquisitions of a lock that all connections
//! share, for a limit that is rarely reached and need not be exact. This timer only compares its deadline with the clock when the
//! connection is polled, which happens at each tick of its `watchdog`. hyper has no write timeout, so the same tick checks that the
//! client still reads.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use hyper::rt::{Sleep, Timer};
use tokio::time::Instant;

/// Timer for hyper. It wakes no task, so the `watchdog` must be polled alongside the connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleTimer;

struct Deadline(std::time::Instant);

impl Future for Deadline {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        if Instant::now().into_std() < self.0 {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    }
}

impl Sleep for Deadline {}

impl Timer for IdleTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(Deadline(deadline))
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into_std()
    }

    fn reset(&self, sleep: &mut Pin<Box<dyn Sleep>>, deadline: std::time::Instant) {
        match sleep.as_mut().downcast_mut_pin::<Deadline>() {
            Some(mut current) => current.0 = deadline,
            None => *sleep = self.sleep_until(deadline),
        }
    }
}
