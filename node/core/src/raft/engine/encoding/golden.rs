//! Golden tests of peer requests and responses. Members of different releases exchange these bytes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    time::Duration,
};

use bytes::{BufMut, Bytes, BytesMut};
use kvfleet_api::{admin::MemberAddress, error::Outcome};
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse};

use super::*;
use crate::{
    fixtures::assert_golden_file,
    limits::rate::RateExceeded,
    peer::PeerAddress,
    raft::{
        engine::types::{Entry, EntryData, Member, Membership, Payload, Types, log_id, vote},
        error::{MembershipError, MembershipRefusal, ProposeError},
        lru::{self, VictimQuery},
    },
    state::{Capacity, Level, TenantId},
};

/// Decodes and re-encodes a body. Returns `None` if it cannot be decoded.
type Reencode = fn(Bytes) -> Option<Bytes>;
type Sample = (String, Bytes, Reencode);

/// A body with its name in the golden file.
fn sample<B: RpcBody>(name: impl Display, body: B) -> Sample {
    (name.to_string(), body.encode(), |bytes| {
        B::decode(bytes).ok().map(|body| body.encode())
    })
}

/// Several bodies whose names start with `kind`.
fn samples<B: RpcBody, N: Display>(kind: &str, bodies: impl IntoIterator<Item = (N, B)>) -> Vec<Sample> {
    let bodies = bodies.into_iter();
    bodies.map(|(name, body)| sample(format!("{kind} {name}"), body)).collect()
}

fn membership() -> Membership {
    let member = |id: u64, name: &str| {
        let peer = format!("{name}:7400");
        let name = name.to_owned();
        (id, Member { name, peer })
    };
    let members = BTreeMap::from([member(1, "a"), member(2, "b"), member(3, "c")]);
    Membership::new(vec![BTreeSet::from([1, 2])], members).unwrap()
}

fn address(voter: bool) -> MemberAddress {
    MemberAddress {
        id: 7,
        name: "m".to_owned(),
        peer: "m:7400".to_owned(),
        voter,
    }
}

fn append(stream: Option<u64>, commit: Option<CommitInfo>, entries: Vec<Entry>) -> AppendRequest {
    AppendRequest {
        stream,
        commit,
        first_needed: 8,
        request: AppendEntriesRequest {
            vote: vote(4, 5, true),
            prev_log_id: stream.map(|_| log_id(4, 5)),
            entries,
            leader_commit: Some(log_id(4, 6)),
        },
    }
}

fn appends() -> Vec<Sample> {
    let commit = CommitInfo {
        tick: 1,
        index: 2,
        age_us: 3,
    };
    let payloads = [
        Payload::Blank,
        Payload::Normal(EntryData(Bytes::from_static(b"\x01proposal"))),
        Payload::Membership(membership()),
    ];
    let entry = |(index, payload)| Entry {
        log_id: log_id(4, index),
        payload,
    };
    let entries = (6..).zip(payloads).map(entry).collect();
    let requests = [
        ("heartbeat", append(None, Some(commit), vec![])),
        ("entries", append(Some(9), None, entries)),
    ];
    let results = [
        ("stored", Ok(Some(log_id(4, 6)))),
        (
            "conflict",
            Err(AppendError::Conflict {
                log_id: log_id(4, 6),
                hint: None,
            }),
        ),
        ("higher vote", Err(AppendError::HigherVote(vote(9, 1, false)))),
    ];
    let responses = results.map(|(name, result)| (name, AppendResponse { tick: 7, result }));
    [samples("append", requests), samples("appended", responses)].concat()
}

fn votes() -> Vec<Sample> {
    let mut request = VoteRequest::<Types>::new(vote(3, 9, false), Some(log_id(2, 8)));
    request.leadership_transfer_from = Some(vote(2, 5, true));
    let response = VoteResponse::<Types>::new(vote(3, 9, false), None, true);
    let transfer = TransferLeaderRequest::<Types>::new(vote(3, 9, true), 5, Some(log_id(3, 8)));
    let changed = TransferLeaderError::VoteChanged {
        expected: vote(3, 9, true),
        actual: vote(4, 1, false),
    };
    let behind = TransferLeaderError::<Types>::LogNotFlushed {
        expected: Some(log_id(3, 8)),
        actual: None,
    };
    let responses = [("done", Ok(())), ("vote changed", Err(changed)), ("log not flushed", Err(behind))];
    let requests = vec![
        sample("vote", request),
        sample("vote answer", response),
        sample("transfer", transfer),
    ];
    [requests, samples("transfer answer", responses)].concat()
}

fn commands() -> Vec<Sample> {
    let forward = ForwardRequest {
        timeout_ms: 900,
        proposal: Bytes::from_static(b"\x01proposal"),
        cost: 300,
        requests: 0,
        admitted_at: None,
    };
    let admitted = ForwardRequest {
        admitted_at: Some(7),
        ..forward.clone()
    };
    let counted = ForwardRequest {
        requests: 1,
        ..forward.clone()
    };
    let rate_limited = ProposeError::RateLimited(RateExceeded {
        retry_after: Duration::from_millis(7),
    });
    let outcome = Outcome::Unknown;
    let not_yet_supported = ProposeError::NotYetSupported {
        needs: Level(3),
        level: Level(2),
    };
    let errors = [
        ("no leader", ProposeError::NoLeader { outcome }),
        ("deadline", ProposeError::Deadline { outcome }),
        ("too large", ProposeError::TooLarge),
        ("failed", ProposeError::Failed("no".to_owned())),
        ("no room", ProposeError::NoSpace),
        ("overloaded", ProposeError::Overloaded),
        ("not yet supported", not_yet_supported),
        ("rate limited", rate_limited),
        ("access changed", ProposeError::AccessChanged),
    ];
    let retry = [("again", ProposeAttempt::NotProposed)].into_iter();
    let responses = retry.chain(errors.map(|(name, error)| (name, ProposeAttempt::Done(Err(error)))));
    [
        vec![
            sample("forward", forward),
            sample("forward counted", counted),
            sample("forward admitted", admitted),
        ],
        samples("forward answer", responses),
    ]
    .concat()
}

fn reads() -> Vec<Sample> {
    let reads = [Barrier::Quorum, Barrier::Lease].map(|barrier| {
        let request = ReadIndexRequest {
            timeout_ms: 900,
            barrier: barrier.into(),
            ..ReadIndexRequest::default()
        };
        sample(format!("read {barrier:?}"), request)
    });
    let wait = WaitRequest {
        timeout_ms: 5_000,
        revision: 77,
    };

    let tenant = 7;
    let wait_us = 1_500;
    let counted = ReadIndexRequest {
        timeout_ms: 900,
        barrier: Barrier::Quorum.into(),
        usage: vec![TenantUsage {
            tenant,
            requests: 40,
            bytes: 300,
        }],
        ..ReadIndexRequest::default()
    };
    let throttled = ReadIndexResponse {
        result: ReadIndex::At { index: 3, stamp_ms: 5 },
        throttled: vec![Throttled {
            tenant,
            allowed: 2,
            wait_us,
        }],
        unconfirmed: None,
    };
    let checking = ReadIndexRequest {
        timeout_ms: 900,
        checks_term: true,
        last_index: 4,
        ..ReadIndexRequest::default()
    };
    let unconfirmed = ReadIndexResponse {
        result: ReadIndex::At { index: 3, stamp_ms: 5 },
        throttled: Vec::new(),
        unconfirmed: Some(vote(2, 1, true)),
    };

    let others = vec![
        sample("read counted", counted),
        sample("read checking its term", checking),
        sample("read answer over rate", throttled),
        sample("read answer unconfirmed", unconfirmed),
        sample("read answer", ReadIndex::At { index: 3, stamp_ms: 5 }),
        sample("read answer again", ReadIndex::Retry),
        sample("wait", wait),
        sample("wait answer", WaitResponse { applied: true }),
    ];
    [reads.to_vec(), others].concat()
}

fn members() -> Vec<Sample> {
    let reencode: Reencode = |bytes| decode_membership(bytes).ok().map(|membership| encode_membership(&membership));
    let committed = CommittedMembership {
        log_id: Some(log_id(2, 3)),
        membership: membership(),
    };
    let old = 9;
    let new = address(false);
    let changes = [
        ("add", MemberChange::AddLearner(address(false))),
        ("promote", MemberChange::Promote { id: 7 }),
        ("remove", MemberChange::Remove { id: 7 }),
        ("replace", MemberChange::Replace { old, new }),
    ];
    let requests = changes.map(|(name, change)| (name, MembershipRequest::Change { timeout_ms: 5, change }));
    let refused = MembershipRefusal::ALL.map(|refusal| {
        let detail = "why".to_owned();
        (format!("refused {refusal:?}"), Err(MembershipError::Refused { refusal, detail }))
    });
    let others = [
        ("done".to_owned(), Ok(())),
        ("running".to_owned(), Err(MembershipError::StillRunning("far".to_owned()))),
        ("failed".to_owned(), Err(MembershipError::Failed("broken".to_owned()))),
    ];
    let responses = others.into_iter().chain(refused);
    let first = vec![
        ("membership".to_owned(), encode_membership(&membership()), reencode),
        sample("members ask", MembershipRequest::Get),
        sample("members known", committed),
    ];
    let responses = samples("members", responses.map(|(name, response)| (name, ChangeResponse::Done(response))));
    [
        first,
        samples("members", requests),
        responses,
        samples("members", [("again", ChangeResponse::Retry)]),
    ]
    .concat()
}

fn replacements() -> Vec<Sample> {
    let request = ReleaseRequest {
        old: Some(7),
        name: "a".to_owned(),
        check_only: true,
    };

    let id = 2;
    let leader_address = "b:1".to_owned();
    let leader = PeerAddress {
        id,
        address: leader_address,
    };
    let no = || "no".to_owned();
    let releases = [
        ("granted", ReleaseResponse::Granted { replaces: 7 }),
        ("left", ReleaseResponse::NotMember),
        ("member", ReleaseResponse::StillMember),
        ("elsewhere", ReleaseResponse::NotLeader(Some(leader))),
        ("unknown leader", ReleaseResponse::NotLeader(None)),
        ("refused", ReleaseResponse::Refused(no())),
    ];

    let joins = [
        ("replaces", JoinCredential::Replaces(7)),
        ("token", JoinCredential::Token("t".to_owned())),
    ];
    let joins = joins.map(|(name, credential)| {
        let member = address(true);
        (name, JoinMessage::new(1, &JoinRequest { credential, member }))
    });
    let joined = [
        ("done", JoinResponse::Done),
        ("no place", JoinResponse::NothingToReplace),
        ("elsewhere", JoinResponse::NoLeader),
        ("refused", JoinResponse::RetryLater(no())),
        ("never", JoinResponse::Rejected(no())),
    ];

    [
        vec![sample("release", request)],
        samples("release answer", releases),
        samples("join", joins),
        samples("join answer", joined),
    ]
    .concat()
}

fn snapshots() -> Vec<Sample> {
    let frame = SnapshotStep::Frame(Bytes::from_static(b"frame"));
    let requests = [("frame", frame), ("install", SnapshotStep::Install)].map(|(name, step)| {
        let request = SnapshotRequest {
            vote: vote(3, 9, true),
            transfer_id: 7,
            sequence: 2,
            step,
        };
        (name, request)
    });
    let responses = [
        ("taken", SnapshotResponse::Accepted),
        ("higher vote", SnapshotResponse::HigherVote(vote(4, 1, false))),
        ("refused", SnapshotResponse::Refused("no".to_owned())),
        ("installed", SnapshotResponse::Installed(vote(4, 1, true))),
    ];
    let checkpoints = |scrub| CheckpointsResponse::new([(1, 2, 3)].into_iter(), scrub);
    let scrub = super::ScrubReport {
        since: 4,
        index: 5,
        drift: 6,
    };
    let checkpoints = vec![
        sample("checkpoints answer", checkpoints(None)),
        sample("checkpoints answer with a scrub", checkpoints(Some(scrub))),
    ];
    [samples("snapshot", requests), samples("snapshot answer", responses), checkpoints].concat()
}

fn evictions() -> Vec<Sample> {
    let read = |key: &str, revision| lru::ReadEvent {
        tenant: TenantId(1),
        key: key.to_owned(),
        revision,
    };
    let query = VictimQuery {
        tenant: TenantId(300),
        space: Capacity { records: 1, bytes: 300 },
        protected: vec!["own".to_owned()],
    };
    let keys = vec!["a".to_owned(), "é".to_owned()];
    vec![
        sample("evict tells", EvictRequest::new(5, vec![read("a", 7), read("é", 300)], None)),
        sample("evict asks", EvictRequest::new(5, Vec::new(), Some(query))),
        sample("evicted", EvictResponse { keys, is_leader: true }),
    ]
}

fn all() -> Vec<Sample> {
    [
        appends(),
        votes(),
        commands(),
        reads(),
        members(),
        replacements(),
        snapshots(),
        evictions(),
        vec![
            sample("term", TermResponse { term: 3 }),
            sample(
                "forward answer contended",
                ForwardResponse {
                    attempt: ProposeAttempt::NotProposed,
                    contended: true,
                    throttle_level: 0,
                },
            ),
        ],
    ]
    .concat()
}

#[test]
fn encodings_match_the_golden_file_and_round_trip() {
    assert_golden_file(
        "tests/golden/calls.txt",
        all().iter().map(|(name, bytes, _)| (name.as_str(), bytes.as_ref())),
    );
    for (name, bytes, reencode) in all() {
        assert_eq!(reencode(bytes.clone()), Some(bytes), "{name}");
    }
}

/// A later release may append fields to a message or extend a header.
#[test]
fn fields_from_a_later_release_are_skipped() {
    for (name, bytes, reencode) in all() {
        if name == "snapshot frame" {
            // The rest of this body is the frame, which `state` decodes.
            continue;
        }
        let mut longer = BytesMut::from(bytes.as_ref());
        if !name.starts_with("append ") {
            // Field 1000, a string.
            longer.put_slice(b"\xc2\x3e");
            longer.put_u8(4);
        }
        longer.put_slice(b"more");
        assert_eq!(reencode(longer.freeze()), Some(bytes), "{name}");
    }
    for (name, offset) in [("append entries", 1), ("snapshot frame", 0)] {
        let (_, bytes, reencode) = all().into_iter().find(|(found, ..)| found == name).unwrap();
        let header_len = usize::from(u16::from_be_bytes([bytes[offset], bytes[offset + 1]]));
        let grown = u16::try_from(header_len + 3).unwrap().to_be_bytes();
        let longer = [
            &bytes[..offset],
            &grown,
            &bytes[offset + 2..offset + 2 + header_len],
            b"new",
            &bytes[offset + 2 + header_len..],
        ]
        .concat();
        assert_eq!(reencode(longer.into()), Some(bytes), "{name}");
    }
}

/// Truncation inside a field or a header is detected. Truncation between fields is not; TLS and the frame length guard against it.
#[test]
fn truncated_body_never_decodes_as_the_original() {
    for (name, bytes, reencode) in all() {
        for length in 0..bytes.len() {
            let truncated = reencode(bytes.slice(..length));
            assert!(truncated.as_ref() != Some(&bytes), "{name} of {length} bytes");
            if name.starts_with("append ") {
                assert_eq!(truncated, None, "{name} of {length} bytes");
            }
        }
    }
}

#[test]
fn empty_body_is_not_a_valid_response() {
    let must_fail = |name: &str| name.contains(" answer") || name.starts_with("appended") || name == "vote" || name == "members ask";
    let listed = all();
    let cases: Vec<_> = listed
        .iter()
        .filter(|(name, ..)| must_fail(name) && !name.starts_with("wait") && !name.starts_with("checkpoints"))
        .collect();
    assert!(cases.len() > 20);
    for (name, _, reencode) in cases {
        assert_eq!(reencode(Bytes::new()), None, "{name}");
    }
}
