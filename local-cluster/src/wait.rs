//! Polls for a condition in another process.

use std::time::{Duration, Instant};

use anyhow::Result;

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
