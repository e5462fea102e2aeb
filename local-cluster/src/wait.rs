//! Waiting for other processes: there is nothing to wait on but their answers.

use std::time::{Duration, Instant};

use anyhow::Result;

/// Between two questions.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Asks until there is an answer. A question that fails is asked again.
///
/// # Errors
/// The last failure, when the time is up.
pub async fn until<T>(timeout: Duration, mut poll: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match poll().await {
            Err(error) if started.elapsed() > timeout => return Err(error.context(format!("not within {timeout:?}"))),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}
