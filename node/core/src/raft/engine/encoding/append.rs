//! Encoding of the `Append` RPC. The request has a custom layout because every write passes through it. Numbers are big-endian.
//!
//! ```text
//! flag u8: 1 in a stream | header length u16 | header | entries, each: term u64, index u64, length u32, payload
//! header: stream u64 | has commit info u8, tick u64, index u64, age_us u32 | first needed u64 | term u64, voted for u64, committed u8 |
//!         previous u8, term u64, index u64 | committed u8, term u64, index u64 | entry count u32
//! ```
//! Bytes after the count in the header, or after the entries in the body, come from a later release and are skipped.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use super::{
    fields::{RpcBody, WireError, WireResult, required, take_header, take_slice},
    payload::{decode_payload, encode_payload},
    reply::{ReplyCodec, RpcReply},
};
use crate::{
    peer::LOG_STREAM,
    raft::engine::types::{Entry, LogId, Payload, Types, log_id, vote},
};

/// Encoded size of an entry without its payload.
const ENTRY_OVERHEAD: usize = 20;
const HEADER_BYTES: usize = 92;

/// The leader's commit index and its age, sent with appends (see `read::freshness`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitInfo {
    /// The latest tick that the leader has received from the follower.
    pub(crate) tick: u64,
    /// The leader's commit index.
    pub(crate) index: u64,
    /// Microseconds since the leader sent the latest request that a quorum has acknowledged.
    pub(crate) age_us: u32,
}

/// Entries for a follower, or a heartbeat.
pub(crate) struct AppendRequest {
    /// Requests with the same id form one ordered stream. `None` for a standalone request, such as a heartbeat.
    pub(crate) stream: Option<u64>,
    pub(crate) commit: Option<CommitInfo>,
    /// No member needs entries below this index, as far as the sender knows (see `maintenance::purge_log`).
    pub(crate) first_needed: u64,
    pub(crate) request: AppendEntriesRequest<Types>,
}

impl RpcBody for AppendRequest {
    fn encode(&self) -> Bytes {
        let AppendRequest {
            stream,
            commit,
            first_needed,
            request,
        } = self;
        let AppendEntriesRequest {
            vote,
            prev_log_id,
            entries,
            leader_commit,
        } = request;

        let payloads: usize = entries.iter().map(|entry| ENTRY_OVERHEAD + payload_bytes(entry)).sum();
        let mut bytes = BytesMut::with_capacity(3 + HEADER_BYTES + payloads);
        bytes.put_u8(if stream.is_some() { LOG_STREAM } else { 0 });
        bytes.put_u16(u16::try_from(HEADER_BYTES).expect("the header is 92 bytes"));
        bytes.put_u64(stream.unwrap_or(0));

        let CommitInfo { tick, index, age_us } = commit.unwrap_or(CommitInfo {
            tick: 0,
            index: 0,
            age_us: 0,
        });
        bytes.put_u8(u8::from(commit.is_some()));
        bytes.put_u64(tick);
        bytes.put_u64(index);
        bytes.put_u32(age_us);
        bytes.put_u64(*first_needed);

        bytes.put_u64(vote.leader_id.term);
        bytes.put_u64(vote.leader_id.voted_for);
        bytes.put_u8(u8::from(vote.committed));
        put_optional_id(&mut bytes, prev_log_id.as_ref());
        put_optional_id(&mut bytes, leader_commit.as_ref());

        bytes.put_u32(u32::try_from(entries.len()).expect("a call carries at most 1,024 entries"));
        for Entry { log_id, payload } in entries {
            let payload = encode_payload(payload);
            put_log_id(&mut bytes, log_id);
            bytes.put_u32(u32::try_from(payload.len()).expect("proposals are at most 16 MiB long, memberships a few hundred bytes"));
            bytes.put_slice(&payload);
        }
        bytes.freeze()
    }

    fn decode(mut bytes: Bytes) -> WireResult<Self> {
        let streamed = get_flag(&mut bytes, "stream")?;
        let mut header = take_header(&mut bytes)?;
        let stream_id = header.try_get_u64()?;
        let has_commit = get_flag(&mut header, "commit index")?;
        let commit = CommitInfo {
            tick: header.try_get_u64()?,
            index: header.try_get_u64()?,
            age_us: header.try_get_u32()?,
        };
        let first_needed = header.try_get_u64()?;
        let vote = vote(header.try_get_u64()?, header.try_get_u64()?, get_flag(&mut header, "vote")?);
        let prev_log_id = get_optional_id(&mut header)?;
        let leader_commit = get_optional_id(&mut header)?;
        let count = header.try_get_u32()? as usize;
        // The count is untrusted, so the allocation is bounded by the bytes received.
        let mut entries = Vec::with_capacity(count.min(bytes.len() / ENTRY_OVERHEAD));
        for _ in 0..count {
            let log_id = get_log_id(&mut bytes)?;
            let length = bytes.try_get_u32()? as usize;
            let payload = decode_payload(take_slice(&mut bytes, length)?)?;
            entries.push(Entry { log_id, payload });
        }
        Ok(AppendRequest {
            stream: streamed.then_some(stream_id),
            commit: has_commit.then_some(commit),
            first_needed,
            request: AppendEntriesRequest {
                vote,
                prev_log_id,
                entries,
                leader_commit,
            },
        })
    }
}

fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(data) => data.0.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

fn put_log_id(bytes: &mut BytesMut, id: &LogId) {
    bytes.put_u64(id.leader_id.term);
    bytes.put_u64(id.index);
}

fn get_log_id(bytes: &mut Bytes) -> WireResult<LogId> {
    Ok(log_id(bytes.try_get_u64()?, bytes.try_get_u64()?))
}

/// Writes the same number of bytes for `Some` and `None`.
fn put_optional_id(bytes: &mut BytesMut, id: Option<&LogId>) {
    bytes.put_u8(u8::from(id.is_some()));
    put_log_id(bytes, id.unwrap_or(&log_id(0, 0)));
}

fn get_optional_id(bytes: &mut Bytes) -> WireResult<Option<LogId>> {
    let is_some = get_flag(bytes, "log id")?;
    let id = get_log_id(bytes)?;
    Ok(is_some.then_some(id))
}

fn get_flag(bytes: &mut Bytes, field: &'static str) -> WireResult<bool> {
    match bytes.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        value => Err(WireError::unknown(field, value)),
    }
}

pub(crate) struct AppendResponse {
    /// The follower's clock (`read::freshness`).
    pub(crate) tick: u64,
    pub(crate) result: AppendResult<Types>,
}

/// The values of `RpcReply::kind` for `AppendResponse`.
mod append_kind {
    pub(super) const OK: u32 = 1;
    pub(super) const CONFLICT: u32 = 2;
    pub(super) const HIGHER_VOTE: u32 = 3;
}

impl ReplyCodec for AppendResponse {
    fn to_reply(&self) -> RpcReply {
        let reply = match &self.result {
            Ok(last) => RpcReply::new(append_kind::OK).log_id(*last),
            // Without the hint, the leader finds the last common entry by binary search.
            Err(AppendError::Conflict { log_id, hint: _ }) => RpcReply::new(append_kind::CONFLICT).log_id(Some(*log_id)),
            Err(AppendError::HigherVote(vote)) => RpcReply::new(append_kind::HIGHER_VOTE).vote(*vote),
        };
        reply.number(self.tick)
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        let result = match reply.kind {
            append_kind::OK => Ok(reply.log_id.map(Into::into)),
            append_kind::CONFLICT => Err(AppendError::Conflict {
                log_id: required("conflict", reply.log_id)?,
                hint: None,
            }),
            append_kind::HIGHER_VOTE => Err(AppendError::HigherVote(required("vote", reply.vote)?)),
            _ => return reply.unknown("append response"),
        };
        Ok(AppendResponse {
            tick: reply.number,
            result,
        })
    }
}
