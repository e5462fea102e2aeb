//! Receives snapshots, one at a time. A new transfer from the current leader replaces the previous one.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::mpsc;

use super::transfers::SnapshotTransfers;
use crate::{
    peer::{PeerRequest, Responder},
    raft::{
        core::Core,
        engine::{
            encoding::{RpcBody, SnapshotRequest, SnapshotResponse, SnapshotStep},
            snapshot::{Snapshot, SnapshotContents, meta},
            types::{self, Vote},
        },
    },
    runtime,
    state::{
        Level,
        snapshot::{ReceivedSnapshot, SnapshotError, SnapshotReceiver},
    },
    storage::StoreError,
};

/// A transfer is discarded if its sender is idle for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

struct Transfer {
    sender: u64,
    transfer_id: u64,
    /// The sequence number of the next step.
    sequence: u32,
    importer: SnapshotReceiver,
}

/// Handles snapshot requests until the group stops.
pub(crate) async fn receive(
    core: Weak<Core>,
    transfers: Weak<SnapshotTransfers>,
    mut requests: mpsc::UnboundedReceiver<(PeerRequest, Responder)>,
) {
    let mut current: Option<Transfer> = None;
    loop {
        let next = if current.is_some() {
            match tokio::time::timeout(IDLE_TIMEOUT, requests.recv()).await {
                Ok(next) => next,
                Err(_) => {
                    tracing::warn!("a snapshot transfer timed out before it was complete");
                    current = None;
                    continue;
                }
            }
        } else {
            requests.recv().await
        };
        let Some((request, reply)) = next else { return };
        let Some(core) = core.upgrade() else { return };
        let Some(transfers) = transfers.upgrade() else { return };
        let response = match SnapshotRequest::decode(request.body) {
            Ok(step_request) => {
                core.follower_lease.renew(step_request.vote, &reply).await;
                handle_step(&core, &transfers, &mut current, request.sender, step_request).await
            }
            Err(error) => SnapshotResponse::Refused(format!("cannot decode a snapshot request: {error}")),
        };
        if let Some(error) = core.faults.level_error() {
            // Neither the log nor a snapshot can bring this binary up to date.
            core.fail(error.to_string());
        }
        if let SnapshotResponse::Refused(reason) = &response {
            tracing::warn!(sender = %request.sender, reason, "a snapshot is refused");
            current = None;
        }
        reply.send(response.encode());
    }
}

async fn handle_step(
    core: &Core,
    transfers: &Arc<SnapshotTransfers>,
    current: &mut Option<Transfer>,
    sender: u64,
    step_request: SnapshotRequest,
) -> SnapshotResponse {
    let SnapshotRequest {
        vote,
        transfer_id,
        sequence,
        step,
    } = step_request;
    let own_vote = core.raft.metrics().borrow_watched().vote;
    if own_vote.leader_id.term > vote.leader_id.term {
        return SnapshotResponse::HigherVote(own_vote);
    }
    // Frames do not count as heartbeats. A leader without a quorum keeps sending them, which would block pre-votes during the transfer.
    let active = current
        .take()
        .filter(|active| active.sender == sender && active.transfer_id == transfer_id);
    let result = match (active, step) {
        (None, SnapshotStep::Frame(frame)) if sequence == 0 => begin(transfers, frame).await,
        (Some(active), SnapshotStep::Frame(frame)) if active.sequence == sequence => write_frame(active.importer, frame).await,
        (Some(active), SnapshotStep::Install) if active.sequence == sequence => {
            let installed = install(core, transfers, vote, active.importer).await;
            return installed.map_or_else(SnapshotResponse::Refused, SnapshotResponse::Installed);
        }
        _ => Err(format!("step {sequence} does not continue a snapshot transfer in progress")),
    };
    match result {
        Ok(importer) => {
            *current = Some(Transfer {
                sender,
                transfer_id,
                sequence: sequence + 1,
                importer,
            });
            SnapshotResponse::Accepted
        }
        Err(reason) => SnapshotResponse::Refused(reason),
    }
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, SnapshotError> + Send + 'static) -> Result<T, String> {
    match runtime::blocking(work).await {
        Ok(done) => done.map_err(|error| describe(&error)),
        Err(error) => Err(error.to_string()),
    }
}

/// Formats an error with its sources.
fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

async fn begin(transfers: &Arc<SnapshotTransfers>, frame: bytes::Bytes) -> Result<SnapshotReceiver, String> {
    let transfers = Arc::clone(transfers);
    run_blocking(move || {
        let SnapshotTransfers { staging, faults, .. } = &*transfers;
        let discard = Arc::clone(&staging.discard);
        let importer = SnapshotReceiver::begin(&frame, transfers.origin, faults.max_level, || (staging.create)(), discard);
        if let Err(SnapshotError::Store(StoreError::NewerLevel { found, .. })) = &importer {
            faults.record_level(Level(*found));
        }
        let importer = importer?;
        tracing::info!(applied = ?importer.header().applied, "receiving a snapshot");
        Ok(importer)
    })
    .await
}

async fn write_frame(mut importer: SnapshotReceiver, frame: bytes::Bytes) -> Result<SnapshotReceiver, String> {
    run_blocking(move || {
        importer.push_frame(&frame)?;
        Ok(importer)
    })
    .await
}

async fn install(core: &Core, transfers: &SnapshotTransfers, vote: Vote, importer: SnapshotReceiver) -> Result<Vote, String> {
    let bytes = importer.bytes();
    let received = run_blocking(move || importer.finish()).await?;
    let applied = received.header.applied;
    check(core, vote, &received)?;
    let meta = meta(applied, received.header.membership.clone()).map_err(|error| error.to_string())?;
    let snapshot = Snapshot {
        meta,
        snapshot: SnapshotContents::Received(received),
    };
    match core.raft.install_full_snapshot(vote, snapshot).await {
        Ok(response) => {
            transfers.received.fetch_add(1, Ordering::Relaxed);
            tracing::info!(?applied, bytes, "a snapshot has been received");
            Ok(response.vote)
        }
        Err(fatal) => Err(fatal.to_string()),
    }
}

/// Checks preconditions that openraft would panic on.
fn check(core: &Core, vote: Vote, received: &ReceivedSnapshot) -> Result<(), String> {
    let applied = received.header.applied;
    if applied.term > vote.leader_id.term {
        return Err(format!(
            "the snapshot ends with an entry of term {}, and its sender leads term {}",
            applied.term, vote.leader_id.term
        ));
    }
    let last = types::log_id(applied.term, applied.index);
    let metrics = core.raft.metrics();
    let committed = metrics.borrow_watched().local_committed;
    match committed {
        Some(committed) if last > committed && last.index <= committed.index => Err(format!(
            "the snapshot ends with entry {last}, which conflicts with this member's committed entry {committed}"
        )),
        _ => Ok(()),
    }
}
