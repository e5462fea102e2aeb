//! Bodies of the `Snapshot` and `Checkpoints` RPCs. Snapshot frames are encoded by `state`, so their request has a custom layout. Numbers
//! are big-endian.
//!
//! ```text
//! header length u16 | header: term u64, voted for u64, committed u8, transfer id u64, sequence u32, step u8: 0 frame, 1 install | frame
//! ```
//! Bytes after the step in the header come from a later release and are skipped.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    fields::{RpcBody, WireError, WireResult, required, take_header},
    reply::{ReplyCodec, RpcReply},
};
use crate::raft::engine::types::{Vote, vote};

const HEADER_BYTES: usize = 30;

/// One step of a snapshot transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotRequest {
    /// The sender's vote.
    pub(crate) vote: Vote,
    /// Chosen by the sender; different for each attempt.
    pub(crate) transfer_id: u64,
    /// Consecutive, starting at 0.
    pub(crate) sequence: u32,
    pub(crate) step: SnapshotStep,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotStep {
    Frame(Bytes),
    /// All frames have been sent.
    Install,
}

impl RpcBody for SnapshotRequest {
    fn encode(&self) -> Bytes {
        let SnapshotRequest {
            vote,
            transfer_id,
            sequence,
            step,
        } = self;
        let (step, frame) = match step {
            SnapshotStep::Frame(frame) => (0, frame.as_ref()),
            SnapshotStep::Install => (1, &[][..]),
        };
        let mut bytes = BytesMut::with_capacity(2 + HEADER_BYTES + frame.len());
        bytes.put_u16(u16::try_from(HEADER_BYTES).expect("the header is 30 bytes"));
        bytes.put_u64(vote.leader_id.term);
        bytes.put_u64(vote.leader_id.voted_for);
        bytes.put_u8(u8::from(vote.committed));
        bytes.put_u64(*transfer_id);
        bytes.put_u32(*sequence);
        bytes.put_u8(step);
        bytes.put_slice(frame);
        bytes.freeze()
    }

    fn decode(mut bytes: Bytes) -> WireResult<Self> {
        let mut header = take_header(&mut bytes)?;
        Ok(SnapshotRequest {
            vote: vote(header.try_get_u64()?, header.try_get_u64()?, header.try_get_u8()? != 0),
            transfer_id: header.try_get_u64()?,
            sequence: header.try_get_u32()?,
            step: match header.try_get_u8()? {
                0 => SnapshotStep::Frame(bytes),
                1 => SnapshotStep::Install,
                value => return Err(WireError::unknown("snapshot step", value)),
            },
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotResponse {
    /// The frame is being written to disk.
    Accepted,
    /// The receiver follows a newer leader.
    HigherVote(Vote),
    /// The transfer is aborted.
    Refused(String),
    /// The snapshot was installed, or was not needed.
    Installed(Vote),
}

/// The values of `RpcReply::kind` for `SnapshotResponse`.
mod snapshot_kind {
    pub(super) const ACCEPTED: u32 = 1;
    pub(super) const HIGHER_VOTE: u32 = 2;
    pub(super) const REFUSED: u32 = 3;
    pub(super) const INSTALLED: u32 = 4;
}

impl ReplyCodec for SnapshotResponse {
    fn to_reply(&self) -> RpcReply {
        match self {
            SnapshotResponse::Accepted => RpcReply::new(snapshot_kind::ACCEPTED),
            SnapshotResponse::HigherVote(vote) => RpcReply::new(snapshot_kind::HIGHER_VOTE).vote(*vote),
            SnapshotResponse::Refused(reason) => RpcReply::new(snapshot_kind::REFUSED).text(reason),
            SnapshotResponse::Installed(vote) => RpcReply::new(snapshot_kind::INSTALLED).vote(*vote),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            snapshot_kind::ACCEPTED => SnapshotResponse::Accepted,
            snapshot_kind::HIGHER_VOTE => SnapshotResponse::HigherVote(required("vote", reply.vote)?),
            snapshot_kind::REFUSED => SnapshotResponse::Refused(reply.text),
            snapshot_kind::INSTALLED => SnapshotResponse::Installed(required("vote", reply.vote)?),
            _ => return reply.unknown("snapshot response"),
        })
    }
}

/// Digests of the state at several log indexes. The request has no body.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CheckpointsResponse {
    #[prost(message, repeated, tag = "1")]
    checkpoints: Vec<CheckpointField>,
    /// Absent before the first scrub.
    #[prost(message, optional, tag = "2")]
    scrub: Option<ScrubField>,
}

/// The result of a member's last scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScrubReport {
    /// The log index of the first scrub that found this drift. Without a drift it equals `index`.
    pub(crate) since: u64,
    /// The log index of the last scrub.
    pub(crate) index: u64,
    /// The digest of the rows minus the stored one.
    pub(crate) drift: u128,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ScrubField {
    #[prost(uint64, tag = "1")]
    since: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    /// 16 bytes, big-endian.
    #[prost(bytes = "bytes", tag = "3")]
    drift: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CheckpointField {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    revision: u64,
    /// 16 bytes, big-endian.
    #[prost(bytes = "bytes", tag = "3")]
    digest: Bytes,
}

impl CheckpointsResponse {
    /// Takes tuples of index, revision and digest.
    pub(crate) fn new(checkpoints: impl Iterator<Item = (u64, u64, u128)>, scrub: Option<ScrubReport>) -> Self {
        let field = |(index, revision, digest): (u64, u64, u128)| CheckpointField {
            index,
            revision,
            digest: Bytes::copy_from_slice(&digest.to_be_bytes()),
        };
        CheckpointsResponse {
            checkpoints: checkpoints.map(field).collect(),
            scrub: scrub.map(|ScrubReport { since, index, drift }| ScrubField {
                since,
                index,
                drift: Bytes::copy_from_slice(&drift.to_be_bytes()),
            }),
        }
    }

    /// A malformed report counts as absent.
    pub(crate) fn scrub(&self) -> Option<ScrubReport> {
        let field = self.scrub.as_ref()?;
        Some(ScrubReport {
            since: field.since,
            index: field.index,
            drift: u128::from_be_bytes(field.drift.as_ref().try_into().ok()?),
        })
    }

    /// Pairs of index and digest. Malformed digests are skipped.
    pub(crate) fn digests(&self) -> impl Iterator<Item = (u64, u128)> {
        let parse = |checkpoint: &CheckpointField| {
            let digest = checkpoint.digest.as_ref().try_into().ok()?;
            Some((checkpoint.index, u128::from_be_bytes(digest)))
        };
        self.checkpoints.iter().filter_map(parse)
    }
}
