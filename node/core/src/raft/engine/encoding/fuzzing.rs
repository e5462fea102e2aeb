//! Fuzz targets for peer requests, responses and log entry payloads (see `crate::fuzzing`).

use bytes::Bytes;
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};

use super::{
    AppendRequest, AppendResponse, ChangeResponse, CheckpointsResponse, CommittedMembership, EvictRequest, EvictResponse, ForwardRequest,
    ForwardResponse, JoinMessage, JoinResponse, MembershipRequest, ReadIndex, ReadIndexRequest, ReadIndexResponse, ReleaseRequest,
    ReleaseResponse, RpcBody, SnapshotRequest, SnapshotResponse, TermResponse, WaitRequest, WaitResponse, decode_payload, encode_payload,
};
use crate::raft::{engine::types::Types, logged_entry::LoggedEntry};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("call", call), ("payload", payload)];

/// Decodes the same bytes as each body type, because only the frame determines which one is expected.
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
        body::<ForwardResponse>,
        body::<ReadIndexRequest>,
        body::<ReadIndex>,
        body::<ReadIndexResponse>,
        body::<WaitRequest>,
        body::<WaitResponse>,
        body::<TermResponse>,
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

/// Checks that anything that decodes survives a round trip.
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
