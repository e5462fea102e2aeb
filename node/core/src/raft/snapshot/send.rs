//! Sends a snapshot to a follower.

use std::{collections::VecDeque, sync::atomic::Ordering, time::Duration};

use tokio::time::Instant;

use super::transfers::{Sending, SnapshotTarget, SnapshotTransfers};
use crate::{
    peer::{CallError, Lane, PeerAddress, PendingResponse, RpcMethod, Transport},
    raft::engine::{
        encoding::{RpcBody, SnapshotRequest, SnapshotResponse, SnapshotStep, WireError},
        snapshot::{Snapshot, SnapshotContents},
        types::Vote,
    },
    runtime,
    state::snapshot::{SnapshotError, SnapshotStream},
    storage::StoreError,
};

/// Limit on frames in flight, which bounds the sender's memory.
const MAX_IN_FLIGHT: usize = 4;
/// The transfer is aborted if the receiver acknowledges no frame for this long.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// The last step flushes and installs everything.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);
/// Bounded because a transfer keeps the files of overwritten rows from being deleted.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3600);

/// Failure to deliver a snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("another snapshot is being sent")]
    Busy,
    #[error("the last snapshot to member {target} failed; backing off")]
    BackingOff { target: u64 },
    #[error(transparent)]
    Read(#[from] SnapshotError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("cannot decode the response: {0}")]
    Decode(#[from] WireError),
    #[error("member {target} refused the snapshot: {reason}")]
    Refused { target: u64, reason: String },
    #[error("the member is shutting down")]
    ShuttingDown,
    #[error("a received snapshot cannot be forwarded")]
    NotLocal,
}

impl SnapshotTransfers {
    /// Sends a snapshot and waits until it is installed. Returns the receiver's vote, which may be higher than `vote`. Dropping the future
    /// aborts the transfer.
    pub(crate) async fn send(&self, transport: &Transport, peer: &PeerAddress, vote: Vote, snapshot: Snapshot) -> Result<Vote, SendError> {
        let Ok(_permit) = self.permit.try_acquire() else {
            return Err(SendError::Busy);
        };
        if self.is_backing_off(peer.id) {
            return Err(SendError::BackingOff { target: peer.id });
        }
        let SnapshotContents::View(view) = snapshot.snapshot else {
            return Err(SendError::NotLocal);
        };

        let applied = view.applied();
        tracing::info!(member = %peer.id, ?applied, "sending a snapshot");
        let started = Instant::now();

        // Retain the log entries that the receiver needs after the snapshot.
        let log_hold = LogHold {
            transfers: self,
            receiver: SnapshotTarget {
                member: peer.id,
                needs_from: applied.map_or(0, |applied| applied.index + 1),
            },
        };
        log_hold.set(None);

        let frames = SnapshotStream::new(view, self.origin)?.allow_drift(*self.faults.shared_drift.lock());
        let mut transfer = Transfer {
            transport,
            peer,
            vote,
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            sequence: 0,
            in_flight: VecDeque::new(),
            bytes: 0,
        };
        let sent = tokio::time::timeout(TRANSFER_TIMEOUT, transfer.run(frames)).await;
        let sent = sent.unwrap_or_else(|_| Err(timeout_error(peer)));

        match &sent {
            Ok(_) => {
                log_hold.complete();
                self.end_back_off(peer.id);
                self.sent.fetch_add(1, Ordering::Relaxed);
                tracing::info!(
                    member = %peer.id,
                    ?applied,
                    bytes = transfer.bytes,
                    took = ?started.elapsed(),
                    "a snapshot has been sent"
                );
            }
            Err(SendError::Read(SnapshotError::Store(StoreError::DigestMismatch { .. }))) => {
                self.faults.scrub_requests.notify_one();
                self.back_off(peer.id);
                tracing::warn!(member = %peer.id, "a snapshot differs from its digest, and waits until most voters confirm its rows");
            }
            Err(SendError::Read(SnapshotError::Store(error))) if error.is_damage() => {
                self.faults.record_damage(format!("a snapshot cannot be made: {error}"));
            }
            Err(error) => {
                self.back_off(peer.id);
                tracing::warn!(member = %peer.id, %error, bytes = transfer.bytes, "a snapshot was not sent");
            }
        }
        sent
    }
}

/// Retains the log for a snapshot's receiver. Dropping it before `complete` releases the log.
struct LogHold<'s> {
    transfers: &'s SnapshotTransfers,
    receiver: SnapshotTarget,
}

impl LogHold<'_> {
    fn set(&self, sent: Option<Instant>) {
        let to = self.receiver;
        self.transfers.set_sending(Some(Sending { to, sent }));
    }

    fn complete(self) {
        self.set(Some(Instant::now()));
        std::mem::forget(self);
    }
}

impl Drop for LogHold<'_> {
    fn drop(&mut self) {
        self.transfers.set_sending(None);
    }
}

fn timeout_error(peer: &PeerAddress) -> SendError {
    SendError::Call(CallError::TimedOut { target: peer.id })
}

struct Transfer<'s> {
    transport: &'s Transport,
    peer: &'s PeerAddress,
    vote: Vote,
    id: u64,
    sequence: u32,
    in_flight: VecDeque<PendingResponse>,
    bytes: u64,
}

impl Transfer<'_> {
    async fn run(&mut self, mut frames: SnapshotStream) -> Result<Vote, SendError> {
        loop {
            let step = runtime::blocking(move || {
                let next = frames.next();
                (frames, next)
            });
            let (remaining, next) = step.await.map_err(|_| SendError::ShuttingDown)?;
            frames = remaining;
            let Some(frame) = next else { break };
            let frame = frame?;
            self.bytes += frame.len() as u64;
            self.send_step(SnapshotStep::Frame(frame)).await?;
            if self.in_flight.len() >= MAX_IN_FLIGHT
                && let Some(vote) = self.next_response(FRAME_TIMEOUT).await?
            {
                return Ok(vote);
            }
        }
        self.send_step(SnapshotStep::Install).await?;
        loop {
            let timeout = if self.in_flight.len() > 1 { FRAME_TIMEOUT } else { INSTALL_TIMEOUT };
            if let Some(vote) = self.next_response(timeout).await? {
                return Ok(vote);
            }
        }
    }

    async fn send_step(&mut self, step: SnapshotStep) -> Result<(), SendError> {
        let request = SnapshotRequest {
            vote: self.vote,
            transfer_id: self.id,
            sequence: self.sequence,
            step,
        };
        self.sequence += 1;
        let begin = self
            .transport
            .send(self.peer, Lane::Snapshot, RpcMethod::Snapshot, request.encode());
        let pending = tokio::time::timeout(FRAME_TIMEOUT, begin).await;
        self.in_flight.push_back(pending.map_err(|_| timeout_error(self.peer))??);
        Ok(())
    }

    /// Waits for the next response. Returns a vote if it ends the transfer.
    async fn next_response(&mut self, timeout: Duration) -> Result<Option<Vote>, SendError> {
        let target = self.peer.id;
        let pending = self.in_flight.pop_front().ok_or_else(|| timeout_error(self.peer))?;
        let response = tokio::time::timeout(timeout, pending).await;
        match SnapshotResponse::decode(response.map_err(|_| timeout_error(self.peer))??)? {
            SnapshotResponse::Accepted => Ok(None),
            SnapshotResponse::HigherVote(vote) | SnapshotResponse::Installed(vote) => Ok(Some(vote)),
            SnapshotResponse::Refused(reason) => Err(SendError::Refused { target, reason }),
        }
    }
}
