//! Polls for a condition in another process or thread.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Calls `poll` until it succeeds. Returns its last error after `timeout`.
pub async fn until<T>(timeout: Duration, mut poll: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match poll().await {
            Err(error) if started.elapsed() > timeout => return Err(error.context(format!("timed out after {timeout:?}"))),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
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
        std::thread::sleep(POLL_INTERVAL / 2);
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
