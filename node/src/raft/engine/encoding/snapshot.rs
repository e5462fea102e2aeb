//! The bodies of the calls that carry a snapshot, and of those that compare members. A snapshot's frames are `state`'s bytes, so their call
//! is laid out by hand; numbers are big-endian.
//!
//! ```text
//! head u16 (its length) | head: term u64, voted for u64, committed u8, transfer u64, number u32, step u8: 0 a frame, 1 install | frame
//! ```
//! What is in the head behind the step came with a later program and is skipped.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    fields::{RpcBody, WireError, WireResult, required, take_header},
    reply::{ReplyCodec, RpcReply},
};
use crate::raft::engine::types::{Vote, vote};

const HEADER_BYTES: usize = 30;

/// A step of a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotRequest {
    /// The sender's.
    pub(crate) vote: Vote,
    /// Chosen by the sender, another one for each attempt.
    pub(crate) transfer_id: u64,
    /// From 0, without a gap.
    pub(crate) sequence: u32,
    pub(crate) step: SnapshotStep,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotStep {
    /// The next frame.
    Frame(Bytes),
    /// All have been sent.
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
        bytes.put_u16(u16::try_from(HEADER_BYTES).expect("it is 30"));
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

/// What the receiver says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotResponse {
    /// The frame is on its way to the disk.
    Accepted,
    /// It follows a newer leader.
    HigherVote(Vote),
    /// The transfer is over.
    Refused(String),
    /// The snapshot is in use, or was not needed.
    Installed(Vote),
}

impl ReplyCodec for SnapshotResponse {
    fn to_reply(&self) -> RpcReply {
        match self {
            SnapshotResponse::Accepted => RpcReply::new(1),
            SnapshotResponse::HigherVote(vote) => RpcReply::new(2).vote(*vote),
            SnapshotResponse::Refused(reason) => RpcReply::new(3).text(reason),
            SnapshotResponse::Installed(vote) => RpcReply::new(4).vote(*vote),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            1 => SnapshotResponse::Accepted,
            2 => SnapshotResponse::HigherVote(required("vote", reply.vote)?),
            3 => SnapshotResponse::Refused(reply.text),
            4 => SnapshotResponse::Installed(required("vote", reply.vote)?),
            _ => return reply.unknown("answer to a snapshot"),
        })
    }
}

/// The state after some entries, as a number each. Its call has no body.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CheckpointsResponse {
    #[prost(message, repeated, tag = "1")]
    checkpoints: Vec<CheckpointField>,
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
    /// Of indexes, revisions and digests.
    pub(crate) fn new(checkpoints: impl Iterator<Item = (u64, u64, u128)>) -> Self {
        let field = |(index, revision, digest): (u64, u64, u128)| CheckpointField {
            index,
            revision,
            digest: Bytes::copy_from_slice(&digest.to_be_bytes()),
        };
        CheckpointsResponse {
            checkpoints: checkpoints.map(field).collect(),
        }
    }

    /// Digests by index. One that is no digest is none.
    pub(crate) fn digests(&self) -> impl Iterator<Item = (u64, u128)> {
        let parse = |checkpoint: &CheckpointField| {
            let digest = checkpoint.digest.as_ref().try_into().ok()?;
            Some((checkpoint.index, u128::from_be_bytes(digest)))
        };
        self.checkpoints.iter().filter_map(parse)
    }
}
