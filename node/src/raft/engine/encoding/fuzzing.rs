//! The parsers of calls between members, their answers, and entries, as functions of any bytes (`crate::fuzzing`).

use bytes::Bytes;
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};

use super::{
    AppendRequest, AppendResponse, ChangeResponse, CheckpointsResponse, CommittedMembership, EvictRequest, EvictResponse, ForwardRequest,
    JoinMessage, JoinResponse, MembershipRequest, ProposeAttempt, ReadIndex, ReadIndexRequest, ReadIndexResponse, ReleaseRequest,
    ReleaseResponse, RpcBody, SnapshotRequest, SnapshotResponse, WaitRequest, WaitResponse, decode_payload, encode_payload,
};
use crate::raft::{engine::types::Types, logged_entry::LoggedEntry};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("call", call), ("payload", payload)];

/// One body may be read as any other: which one it is, the frame says.
fn call(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    let bodies = [
        body::<AppendRequest>,
        body::<AppendResponse>,
        body::<VoteRequest<Types>>,
        body::<VoteResponse<Types>>,
        body::<TransferLeaderRequest<Types>>,
        body::<TransferLeaderResponse<Types>>,
        body::<ForwardRequest>,
        body::<ProposeAttempt>,
        body::<ReadIndexRequest>,
        body::<ReadIndex>,
        body::<ReadIndexResponse>,
        body::<WaitRequest>,
        body::<WaitResponse>,
        body::<EvictRequest>,
        body::<EvictResponse>,
        body::<MembershipRequest>,
        body::<CommittedMembership>,
        body::<ChangeResponse>,
        body::<ReleaseRequest>,
        body::<ReleaseResponse>,
        body::<JoinMessage>,
        body::<JoinResponse>,
        body::<SnapshotRequest>,
        body::<SnapshotResponse>,
        body::<CheckpointsResponse>,
    ];
    for body in bodies {
        body(&bytes);
    }
}

/// What was read is written, and that is read as the same.
fn body<B: RpcBody>(bytes: &Bytes) {
    if let Ok(decoded) = B::decode(bytes.clone()) {
        let encoded = decoded.encode();
        let reencoded = B::decode(encoded.clone()).map(|reencoded| reencoded.encode());
        assert_eq!(reencoded, Ok(encoded), "{}", std::any::type_name::<B>());
    }
}

fn payload(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    if let Ok(payload) = decode_payload(bytes.clone()) {
        assert_eq!(decode_payload(encode_payload(&payload)), Ok(payload));
    }
    let _ = LoggedEntry::decode(bytes);
}
