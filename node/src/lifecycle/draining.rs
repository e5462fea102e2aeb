//! Asked to end: leave so that no client notices.
//!
//! 1. Hand leadership to a voter that has everything. Writes pause for one round trip instead of an election.
//! 2. `/readyz` says no; new requests stop coming once every load balancer has been told. Feeds end, so that their clients go on elsewhere.
//! 3. Until then (`drainDelay`) serve on, as a follower that forwards, with `Connection: close` on every answer.
//! 4. Close the data port; requests under way finish.
//! 5. Close the group, the log and the store; let go of the data directory.
//!
//! `design.md` §6 closes the stores before the delay and goes on as a proxy without them. A follower that keeps its stores for those
//! seconds is the simpler proxy: it already forwards, it still counts towards the quorum, and its reads stay local. What early closing would
//! buy is the data lock for the successor of a pod that was deleted *by force*; that one waits for the lock, at most as long as we drain.

use std::time::Duration;

use kvfleet_api::admin::Role;
use tokio::time::Instant;

use super::{error::LifecycleError, open_member::OpenMember, signals::Signals};
use crate::data_dir::DirLock;

/// A handover takes a few milliseconds to a good target; a bad one costs an election, and then another attempt has no better chance.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long requests under way may take. With the default `drainDelay` (5 s) and two handovers it stays well under the grace of 45 s.
const IN_FLIGHT_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the lock: the data directory is free once it goes.
pub(super) async fn drain(mut open: OpenMember<'_>, signals: &Signals) -> Result<DirLock, LifecycleError> {
    tracing::info!("asked to end: handing over");
    transfer_leadership(&open).await;
    open.member.health.set_draining();
    open.data_port.close_connections();
    open.feeds.close();
    open.relay.close();
    tokio::select! {
        () = tokio::time::sleep(open.process.config.drain_delay) => {}
        () = signals.second_signal() => tracing::info!("asked again: ending at once"),
        error = open.failed() => return Err(error),
    }
    // The new leader may have failed meanwhile, and this member may have been elected again.
    transfer_leadership(&open).await;

    open.tasks.shutdown().await;
    if tokio::time::timeout(IN_FLIGHT_TIMEOUT, open.data_port.close()).await.is_err() {
        tracing::warn!("some requests took too long and were cut off");
    }
    open.member.group.shutdown().await;
    open.transport.close_and_wait().await;
    let log = open.member.log;
    match tokio::task::spawn_blocking(move || log.close()).await? {
        Ok(()) => {}
        // Everything acknowledged is on disk already; the next start recovers as after a crash.
        Err(error) => tracing::warn!(%error, "the write-ahead log did not close well"),
    }
    drop(open.temp_dir);
    tracing::info!("ended");
    Ok(open.data_dir.close())
}

/// Makes another voter the leader, if this member is.
async fn transfer_leadership(open: &OpenMember<'_>) {
    let status = open.member.group.status();
    if status.role != Some(Role::Primary) || status.members.iter().filter(|member| member.voter).count() < 2 {
        return;
    }
    let started = Instant::now();
    match open.member.group.transfer_leadership(started + TRANSFER_TIMEOUT).await {
        Ok(()) => tracing::info!(milliseconds = started.elapsed().as_millis(), "leadership handed over"),
        Err(error) => tracing::warn!(%error, "leadership could not be handed over; the others will elect"),
    }
}
