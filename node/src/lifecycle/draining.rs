//! The Draining state: graceful shutdown without failing client requests.
//!
//! 1. Transfer leadership to an up-to-date voter. Writes pause for one round trip instead of an election.
//! 2. Fail `/readyz`, so that load balancers stop sending requests. Close the change feeds, so that clients resume on another member.
//! 3. Keep serving for `drainDelay` as a forwarding follower, with `Connection: close` on every response and GOAWAY on HTTP/2.
//! 4. Close the data port and the Redis port, and wait for in-flight requests.
//! 5. Close the group, the log and the store, and release the data directory.
//!
//! The stores stay open during the delay, so the member still counts towards the quorum and serves reads locally. The cost is that the
//! successor of a force-deleted pod waits for the data directory lock, at most until the drain ends.

use std::time::Duration;

use futures::future::{OptionFuture, join};
use kvfleet_api::admin::Role;
use kvfleet_node_core::data_dir::DirLock;
use tokio::time::Instant;

use super::{error::LifecycleError, open_member::OpenMember, signals::Signals};
use crate::redis::RedisServer;

/// A transfer to a healthy target takes milliseconds. A failed one costs an election, and a retry is no more likely to succeed.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// With the default `drainDelay` (5 s) and two leadership transfers, the total stays well below the termination grace period of 45 s.
const IN_FLIGHT_TIMEOUT: Duration = Duration::from_secs(20);

/// Shuts the member down. Returns the lock on the data directory, which is released when it is dropped.
pub(super) async fn drain(mut open: OpenMember<'_>, signals: &Signals) -> Result<DirLock, LifecycleError> {
    tracing::info!("shutting down: draining");
    transfer_leadership(&open).await;
    open.member.health.set_draining();
    open.data_port.close_connections();
    open.feeds.close();
    open.relay.close();
    tokio::select! {
        () = tokio::time::sleep(open.process.config.drain_delay) => {}
        () = signals.second_signal() => tracing::info!("received a second signal: skipping the drain delay"),
        error = open.failed() => return Err(error),
    }
    // The new leader may have failed in the meantime, and this member may have been elected again.
    transfer_leadership(&open).await;

    open.tasks.shutdown().await;
    let closed = join(open.data_port.close(), OptionFuture::from(open.redis_port.map(RedisServer::close)));
    if tokio::time::timeout(IN_FLIGHT_TIMEOUT, closed).await.is_err() {
        tracing::warn!("some requests took too long and were cut off");
    }
    open.member.group.shutdown().await;
    open.transport.close_and_wait().await;
    let log = open.member.log;
    match tokio::task::spawn_blocking(move || log.close()).await? {
        Ok(()) => {}
        // Everything acknowledged is already on disk, and the next start recovers as after a crash.
        Err(error) => tracing::warn!(%error, "failed to close the write-ahead log"),
    }
    drop(open.temp_dir);
    tracing::info!("shutdown complete");
    Ok(open.data_dir.close())
}

/// Transfers leadership to another voter if this member leads.
async fn transfer_leadership(open: &OpenMember<'_>) {
    let status = open.member.group.status();
    if status.role != Some(Role::Primary) || status.members.iter().filter(|member| member.voter).count() < 2 {
        return;
    }
    let started = Instant::now();
    match open.member.group.transfer_leadership(started + TRANSFER_TIMEOUT).await {
        Ok(()) => tracing::info!(milliseconds = started.elapsed().as_millis(), "leadership handed over"),
        Err(error) => tracing::warn!(%error, "leadership transfer failed; the other members will hold an election"),
    }
}
