//! Detects a client that has stopped reading.

use std::time::Duration;

use tokio::time::Instant;

use super::activity::ConnectionActivity;

/// Interval at which an idle connection is polled. A timeout may fire this much late.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// Wakes its task periodically. Returns when the client has not read for too long.
pub async fn watchdog(activity: &ConnectionActivity) {
    let mut ticks = tokio::time::interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
    while !activity.is_write_timed_out() {
        ticks.tick().await;
    }
}
