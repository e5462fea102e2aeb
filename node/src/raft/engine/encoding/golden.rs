//! The bytes of every call and answer, kept in a file: members of two versions speak them to each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    time::Duration,
};

use bytes::{BufMut, Bytes, BytesMut};
use kvfleet_api::{admin::MemberAddress, error::Outcome};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse};

use super::*;
use crate::{
    limits::rate::Over,
    peer::{PeerAddress, golden},
    raft::{
        engine::types::{Data, Entry, Member, Membership, Payload, Types, log_id, vote},
        error::{MembershipError, MembershipRefusal, ProposeError},
        lru::{self, Wanted},
    },
    state::{Level, Room, TenantId},
};

/// Reads bytes and writes what was read; none when they cannot be read.
type Again = fn(Bytes) -> Option<Bytes>;
type Sample = (String, Bytes, Again);

/// A body under its name in the file.
fn sample<B: Body>(name: impl Display, body: B) -> Sample {
    (name.to_string(), body.encode(), |bytes| {
        B::decode(bytes).ok().map(|body| body.encode())
    })
}

/// Bodies of one kind.
fn samples<B: Body, N: Display>(kind: &str, bodies: impl IntoIterator<Item = (N, B)>) -> Vec<Sample> {
    let bodies = bodies.into_iter();
    bodies.map(|(name, body)| sample(format!("{kind} {name}"), body)).collect()
}

fn membership() -> Membership {
    let member = |id: u64, name: &str| {
        let (name, peer) = (name.to_owned(), format!("{name}:7400"));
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

fn append(stream: Option<u64>, told: Option<Told>, entries: Vec<Entry>) -> AppendCall {
    AppendCall {
        stream,
        told,
        unneeded: 8,
        request: AppendEntriesRequest {
            vote: vote(4, 5, true),
            prev_log_id: stream.map(|_| log_id(4, 5)),
            entries,
            leader_commit: Some(log_id(4, 6)),
        },
    }
}

fn appends() -> Vec<Sample> {
    let told = Told {
        tick: 1,
        index: 2,
        age_us: 3,
    };
    let payloads = [
        Payload::Blank,
        Payload::Normal(Data(Bytes::from_static(b"\x01proposal"))),
        Payload::Membership(membership()),
    ];
    let entry = |(index, payload)| Entry {
        log_id: log_id(4, index),
        payload,
    };
    let entries = (6..).zip(payloads).map(entry).collect();
    let calls = [
        ("heartbeat", append(None, Some(told), vec![])),
        ("entries", append(Some(9), None, entries)),
    ];
    let results = [
        ("stored", Ok(Some(log_id(4, 6)))),
        ("conflict", Err(StreamAppendError::Conflict(log_id(4, 6)))),
        ("higher vote", Err(StreamAppendError::HigherVote(vote(9, 1, false)))),
    ];
    let answers = results.map(|(name, result)| (name, Answered { tick: 7, result }));
    [samples("append", calls), samples("appended", answers)].concat()
}

fn votes() -> Vec<Sample> {
    let mut request = VoteRequest::<Types>::new(vote(3, 9, false), Some(log_id(2, 8)));
    request.leadership_transfer = true;
    let answer = VoteResponse::<Types>::new(vote(3, 9, false), None, true);
    let transfer = TransferLeaderRequest::<Types>::new(vote(3, 9, true), 5, Some(log_id(3, 8)));
    let changed = TransferLeaderError::VoteChanged {
        expected: vote(3, 9, true),
        actual: vote(4, 1, false),
    };
    let behind = TransferLeaderError::<Types>::LogNotFlushed {
        expected: Some(log_id(3, 8)),
        actual: None,
    };
    let answers = [("done", Ok(())), ("vote changed", Err(changed)), ("log not flushed", Err(behind))];
    let calls = vec![sample("vote", request), sample("vote answer", answer), sample("transfer", transfer)];
    [calls, samples("transfer answer", answers)].concat()
}

fn commands() -> Vec<Sample> {
    let forward = ForwardCall {
        patience_ms: 900,
        proposal: Bytes::from_static(b"\x01proposal"),
        cost: 300,
        requests: 0,
    };
    let counted = ForwardCall {
        requests: 1,
        ..forward.clone()
    };
    let rate_limited = ProposeError::RateLimited(Over {
        wait: Duration::from_millis(7),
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
        ("no room", ProposeError::NoRoom),
        ("overloaded", ProposeError::Overloaded),
        ("not yet supported", not_yet_supported),
        ("rate limited", rate_limited),
    ];
    let again = [("again", Attempt::Untouched)].into_iter();
    let answers = again.chain(errors.map(|(name, error)| (name, Attempt::Over(Err(error)))));
    [
        vec![sample("forward", forward), sample("forward counted", counted)],
        samples("forward answer", answers),
    ]
    .concat()
}

fn reads() -> Vec<Sample> {
    let reads = [Barrier::Quorum, Barrier::Lease].map(|barrier| {
        let call = ReadCall {
            patience_ms: 900,
            barrier: barrier.into(),
            spent: Vec::new(),
        };
        sample(format!("read {barrier:?}"), call)
    });
    let wait = WaitCall {
        patience_ms: 5_000,
        revision: 77,
    };
    let (tenant, wait_us) = (7, 1_500);
    let counted = ReadCall {
        patience_ms: 900,
        barrier: Barrier::Quorum.into(),
        spent: vec![Spent {
            tenant,
            requests: 40,
            bytes: 300,
        }],
    };
    let over = ReadsAnswer {
        answer: ReadAnswer::At { index: 3, stamp_ms: 5 },
        over: vec![Refused {
            tenant,
            served: 2,
            wait_us,
        }],
    };
    let others = vec![
        sample("read counted", counted),
        sample("read answer over rate", over),
        sample("read answer", ReadAnswer::At { index: 3, stamp_ms: 5 }),
        sample("read answer again", ReadAnswer::Again),
        sample("wait", wait),
        sample("wait answer", WaitAnswer { applied: true }),
    ];
    [reads.to_vec(), others].concat()
}

fn members() -> Vec<Sample> {
    let again: Again = |bytes| decode_membership(bytes).ok().map(|membership| encode_membership(&membership));
    let known = KnownMembership {
        at: Some(log_id(2, 3)),
        membership: membership(),
    };
    let (old, new) = (9, address(false));
    let changes = [
        ("add", Change::AddLearner(address(false))),
        ("promote", Change::Promote { id: 7 }),
        ("remove", Change::Remove { id: 7 }),
        ("replace", Change::Replace { old, new }),
    ];
    let calls = changes.map(|(name, change)| (name, MembershipCall::Change { patience_ms: 5, change }));
    let refused = MembershipRefusal::ALL.map(|refusal| {
        let detail = "why".to_owned();
        (format!("refused {refusal:?}"), Err(MembershipError::Refused { refusal, detail }))
    });
    let others = [
        ("done".to_owned(), Ok(())),
        ("running".to_owned(), Err(MembershipError::StillRunning("far".to_owned()))),
        ("failed".to_owned(), Err(MembershipError::Failed("broken".to_owned()))),
    ];
    let answers = others.into_iter().chain(refused);
    let first = vec![
        ("membership".to_owned(), encode_membership(&membership()), again),
        sample("members ask", MembershipCall::Ask),
        sample("members known", known),
    ];
    let answers = samples("members", answers.map(|(name, answer)| (name, ChangeAnswer::Over(answer))));
    [
        first,
        samples("members", calls),
        answers,
        samples("members", [("again", ChangeAnswer::Lost)]),
    ]
    .concat()
}

fn places() -> Vec<Sample> {
    let request = ReleaseRequest {
        old: Some(7),
        name: "a".to_owned(),
        only_ask: true,
    };
    let (id, address_of) = (2, "b:1".to_owned());
    let leader = PeerAddress { id, address: address_of };
    let no = || "no".to_owned();
    let releases = [
        ("granted", ReleaseAnswer::Granted { replaces: 7 }),
        ("left", ReleaseAnswer::Left),
        ("member", ReleaseAnswer::Member),
        ("elsewhere", ReleaseAnswer::Elsewhere(Some(leader))),
        ("unknown leader", ReleaseAnswer::Elsewhere(None)),
        ("refused", ReleaseAnswer::Refused(no())),
    ];
    let joins = [("replaces", Admission::Replaces(7)), ("token", Admission::Token("t".to_owned()))];
    let joins = joins.map(|(name, by)| {
        let itself = address(true);
        (name, JoinCall::new(1, &JoinRequest { by, itself }))
    });
    let joined = [
        ("done", JoinAnswer::Done),
        ("no place", JoinAnswer::NoPlace),
        ("elsewhere", JoinAnswer::Elsewhere),
        ("refused", JoinAnswer::Refused(no())),
        ("never", JoinAnswer::Never(no())),
    ];
    [
        vec![sample("release", request)],
        samples("release answer", releases),
        samples("join", joins),
        samples("join answer", joined),
    ]
    .concat()
}

fn copies() -> Vec<Sample> {
    let frame = SnapshotStep::Frame(Bytes::from_static(b"frame"));
    let calls = [("frame", frame), ("install", SnapshotStep::Install)].map(|(name, step)| {
        let call = SnapshotCall {
            vote: vote(3, 9, true),
            transfer: 7,
            number: 2,
            step,
        };
        (name, call)
    });
    let answers = [
        ("taken", SnapshotAnswer::Taken),
        ("higher vote", SnapshotAnswer::HigherVote(vote(4, 1, false))),
        ("refused", SnapshotAnswer::Refused("no".to_owned())),
        ("installed", SnapshotAnswer::Installed(vote(4, 1, true))),
    ];
    let checkpoints = CheckpointsAnswer::of([(1, 2, 3)].into_iter());
    let checkpoints = vec![sample("checkpoints answer", checkpoints)];
    [samples("snapshot", calls), samples("snapshot answer", answers), checkpoints].concat()
}

fn caches() -> Vec<Sample> {
    let read = |key: &str, revision| lru::Read {
        tenant: TenantId(1),
        key: key.to_owned(),
        revision,
    };
    let wanted = Wanted {
        tenant: TenantId(300),
        room: Room { records: 1, bytes: 300 },
        own: vec!["own".to_owned()],
    };
    let keys = vec!["a".to_owned(), "é".to_owned()];
    vec![
        sample("evict tells", EvictCall::new(5, vec![read("a", 7), read("é", 300)], None)),
        sample("evict asks", EvictCall::new(5, Vec::new(), Some(wanted))),
        sample("evicted", EvictAnswer { keys, leads: true }),
    ]
}

fn all() -> Vec<Sample> {
    [appends(), votes(), commands(), reads(), members(), places(), copies(), caches()].concat()
}

#[test]
fn golden_calls_stay_as_they_are_and_come_out_as_they_went_in() {
    golden::check("calls", all().iter().map(|(name, bytes, _)| (name.as_str(), bytes.as_ref())));
    for (name, bytes, again) in all() {
        assert_eq!(again(bytes.clone()), Some(bytes), "{name}");
    }
}

/// A later program adds fields at the end, and a head grows in its middle.
#[test]
fn what_a_later_program_adds_is_skipped() {
    for (name, bytes, again) in all() {
        if name == "snapshot frame" {
            // Its end is the frame, which `state` reads.
            continue;
        }
        let mut longer = BytesMut::from(bytes.as_ref());
        if !name.starts_with("append ") {
            // Field 1000, a text.
            longer.put_slice(b"\xc2\x3e");
            longer.put_u8(4);
        }
        longer.put_slice(b"more");
        assert_eq!(again(longer.freeze()), Some(bytes), "{name}");
    }
    for (name, at) in [("append entries", 1), ("snapshot frame", 0)] {
        let (_, bytes, again) = all().into_iter().find(|(found, ..)| found == name).unwrap();
        let head = usize::from(u16::from_be_bytes([bytes[at], bytes[at + 1]]));
        let grown = u16::try_from(head + 3).unwrap().to_be_bytes();
        let longer = [&bytes[..at], &grown, &bytes[at + 2..at + 2 + head], b"new", &bytes[at + 2 + head..]].concat();
        assert_eq!(again(longer.into()), Some(bytes), "{name}");
    }
}

/// A cut in the middle of a field or of a head is found. One between two fields cannot be: there TLS and the frame's length are the check.
#[test]
fn no_cut_is_taken_for_the_whole() {
    for (name, bytes, again) in all() {
        for length in 0..bytes.len() {
            let cut = again(bytes.slice(..length));
            assert!(cut.as_ref() != Some(&bytes), "{name} of {length} bytes");
            if name.starts_with("append ") {
                assert_eq!(cut, None, "{name} of {length} bytes");
            }
        }
    }
}

#[test]
fn bodies_that_say_nothing_are_no_answers() {
    let unread = |name: &str| name.contains(" answer") || name.starts_with("appended") || name == "vote" || name == "members ask";
    let listed = all();
    let asked: Vec<_> = listed
        .iter()
        .filter(|(name, ..)| unread(name) && !name.starts_with("wait") && !name.starts_with("checkpoints"))
        .collect();
    assert!(asked.len() > 20);
    for (name, _, again) in asked {
        assert_eq!(again(Bytes::new()), None, "{name}");
    }
}
