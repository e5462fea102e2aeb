//! Polls for a condition in another process or thread.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

/// Timeout for a step that takes at most seconds. The margin is for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Grows with the time waited, because each poll takes CPU time from the processes under test.
fn poll_delay(started: Instant) -> Duration {
    (started.elapsed() / 20).clamp(Duration::from_millis(10), Duration::from_millis(50))
}

/// Calls `poll` until it succeeds. Returns its last error after `timeout`.
pub async fn until<T>(timeout: Duration, mut poll: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match poll().await {
            Err(error) if started.elapsed() > timeout => return Err(error.context(format!("timed out after {timeout:?}"))),
            Err(_) => tokio::time::sleep(poll_delay(started)).await,
            result => return result,
        }
    }
}

/// Blocks the thread until `poll` returns a value. Fails after `timeout`.
pub fn blocking<T>(timeout: Duration, mut poll: impl FnMut() -> Option<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        if let Some(value) = poll() {
            return Ok(value);
        }
        ensure!(started.elapsed() < timeout, "timed out after {timeout:?}");
        std::thread::sleep(poll_delay(started));
    }
}

/// Sets the stop flag of scoped threads, also during a panic. Otherwise the scope would never end, and a failed test would hang.
#[derive(Debug)]
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The stop flag of a test's clients, and the number of their completed requests.
#[derive(Debug, Default)]
pub struct Progress {
    stopped: AtomicBool,
    completed: AtomicUsize,
}

impl Progress {
    pub fn record(&self) {
        self.completed.fetch_add(1, Ordering::Relaxed);
    }

    pub fn is_running(&self) -> bool {
        !self.stopped.load(Ordering::Relaxed)
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    pub fn stop_on_drop(&self) -> SetOnDrop<'_> {
        SetOnDrop(&self.stopped)
    }

    /// Waits for `count` more requests. Fails if none completes for [`TIMEOUT`].
    pub async fn wait_for(&self, count: usize) -> Result<()> {
        for previous in (self.completed.load(Ordering::Relaxed)..).take(count) {
            until(TIMEOUT, async || self.exceeds(previous).context("no request completes")).await?;
        }
        Ok(())
    }

    /// Like [`Progress::wait_for`], but blocks the thread.
    pub fn blocking_wait_for(&self, count: usize) -> Result<()> {
        let mut counts = (self.completed.load(Ordering::Relaxed)..).take(count);
        counts.try_for_each(|previous| blocking(TIMEOUT, || self.exceeds(previous)).context("no request completes"))
    }

    fn exceeds(&self, count: usize) -> Option<()> {
        (self.completed.load(Ordering::Relaxed) > count).then_some(())
    }
}
