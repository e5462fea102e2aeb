//! Tests of every membership rule, both satisfied and violated.

use std::{collections::BTreeMap, time::Duration};

use super::*;
use crate::raft::{membership::progress::PeerProgress, tests::assert_refused};

const LIVENESS_TIMEOUT: Duration = Duration::from_millis(1_800);

fn member(id: u64, voter: bool) -> MemberAddress {
    MemberAddress {
        id,
        name: format!("m{id}"),
        peer: format!("m{id}:7400"),
        voter,
    }
}

/// Member 1 leads at index 5,000. All members are live and up to date.
fn group(voters: &[u64], learners: &[u64]) -> GroupProgress {
    let members: Vec<_> = voters
        .iter()
        .map(|id| member(*id, true))
        .chain(learners.iter().map(|id| member(*id, false)))
        .collect();
    let progress = PeerProgress {
        matched: Some(5_000),
        last_ack: Some(Duration::from_millis(40)),
        ..PeerProgress::default()
    };
    GroupProgress {
        leader: 1,
        peers: members
            .iter()
            .map(|member| (member.id, progress))
            .filter(|(id, _)| *id != 1)
            .collect::<BTreeMap<_, _>>(),
        members,
        is_joint: false,
        last_log_index: 5_000,
        alive_within: LIVENESS_TIMEOUT,
    }
}

fn mark_down(group: &mut GroupProgress, id: u64) {
    group.peers.entry(id).or_default().last_ack = Some(LIVENESS_TIMEOUT + Duration::from_millis(1));
}

impl GroupProgress {
    #[track_caller]
    fn assert_verdict(&self, change: &MemberChange, verdict: Verdict) {
        assert_eq!(check(self, change), Ok(verdict), "{change}");
    }

    #[track_caller]
    fn assert_refused(&self, change: &MemberChange, refusal: Refusal, words: &[&str]) {
        assert_refused(check(self, change), refusal, words);
    }
}

#[test]
fn learner_needs_a_unique_id_name_and_address() {
    let group = group(&[1, 2, 3], &[]);
    group.assert_verdict(&MemberChange::AddLearner(member(4, false)), Verdict::Proceed);
    group.assert_verdict(&MemberChange::AddLearner(member(3, false)), Verdict::AlreadyDone);
    let mut other = member(3, false);
    other.peer = "elsewhere:7400".to_owned();
    group.assert_refused(&MemberChange::AddLearner(other), Refusal::IdTaken, &["m3:7400", "elsewhere:7400"]);
    let mut same_name = member(4, false);
    same_name.name = "m2".to_owned();
    group.assert_refused(&MemberChange::AddLearner(same_name), Refusal::AddressTaken, &["m2 (2)", "replace"]);
    let mut same_address = member(4, false);
    same_address.peer = "m2:7400".to_owned();
    group.assert_refused(&MemberChange::AddLearner(same_address), Refusal::AddressTaken, &["m2:7400"]);
}

#[test]
fn learner_is_promoted_only_when_caught_up() {
    let promote = MemberChange::Promote { id: 4 };
    let mut group = group(&[1, 2, 3], &[4]);
    group.assert_verdict(&promote, Verdict::Proceed);
    group.assert_verdict(&MemberChange::Promote { id: 3 }, Verdict::AlreadyDone);
    group.assert_refused(&MemberChange::Promote { id: 9 }, Refusal::NoSuchMember, &["9", "add it"]);

    let progress = |matched, bytes, needs_snapshot| PeerProgress {
        matched,
        last_ack: Some(Duration::ZERO),
        bytes,
        needs_snapshot,
    };
    for (matched, expected) in [(Some(3_999), "1001 entries"), (None, "5001 entries")] {
        group.peers.insert(4, progress(matched, 0, false));
        group.assert_refused(&promote, Refusal::NotCaughtUp, &["m4 (4)", expected]);
    }
    group.peers.insert(4, progress(Some(4_000), MAX_LAG_BYTES, false));
    group.assert_verdict(&promote, Verdict::Proceed);
    let heavy = progress(Some(4_000), MAX_LAG_BYTES + 1, false);
    let cut_off = progress(Some(4_999), MAX_LAG_BYTES, true);
    for (progress, words) in [
        (heavy, ["1000 entries of 4097 KiB", "1000 entries and 4096 KiB"]),
        (cut_off, ["1 entries", "the whole state"]),
    ] {
        group.peers.insert(4, progress);
        group.assert_refused(&promote, Refusal::NotCaughtUp, &words);
        assert_refused(check_swap(&group, 3, 4), Refusal::NotCaughtUp, &words);
    }
    mark_down(&mut group, 4);
    group.assert_refused(&promote, Refusal::NotCaughtUp, &["not responding"]);
}

#[test]
fn voters_are_limited_to_seven() {
    let group = group(&[1, 2, 3, 4, 5, 6, 7], &[8]);
    group.assert_refused(&MemberChange::Promote { id: 8 }, Refusal::TooManyVoters, &["7", "remove one"]);
}

#[test]
fn a_removal_leaves_a_live_quorum() {
    let remove = |id| MemberChange::Remove { id };
    let mut three = group(&[1, 2, 3], &[4]);
    three.assert_verdict(&remove(3), Verdict::Proceed);
    // A learner does not count towards a quorum.
    three.assert_verdict(&remove(4), Verdict::Proceed);
    three.assert_verdict(&remove(9), Verdict::AlreadyDone);
    three.assert_verdict(&remove(1), Verdict::TransferFirst);
    mark_down(&mut three, 2);
    // The member that is down may be removed.
    three.assert_verdict(&remove(2), Verdict::Proceed);
    let words = ["2 voters", "1 are responding", "2 are needed", "m2 (2)"];
    three.assert_refused(&remove(3), Refusal::QuorumAtRisk, &words);
    three.assert_refused(&remove(1), Refusal::QuorumAtRisk, &["m2 (2)"]);
    group(&[1], &[]).assert_refused(&remove(1), Refusal::LastVoter, &["m1 (1)", "only voter"]);
    group(&[1], &[2]).assert_refused(&remove(1), Refusal::LastVoter, &["promote"]);
}

#[test]
fn a_promotion_leaves_a_live_quorum() {
    let mut group = group(&[1, 2, 3, 4, 5], &[6]);
    mark_down(&mut group, 4);
    mark_down(&mut group, 5);
    let promote = MemberChange::Promote { id: 6 };
    // Four of six.
    group.assert_verdict(&promote, Verdict::Proceed);
    mark_down(&mut group, 3);
    group.assert_refused(&promote, Refusal::QuorumAtRisk, &["6 voters", "3 are responding", "4 are needed"]);
}

#[test]
fn replacement_swaps_a_voter_for_a_new_member() {
    let replace = |old, new| MemberChange::Replace { old, new };
    let by_four = |old| replace(old, member(4, false));
    let mut three = group(&[1, 2, 3], &[]);
    let same_address = MemberAddress { id: 9, ..member(3, false) };
    // The address of the replaced member may be reused.
    three.assert_verdict(&replace(3, same_address.clone()), Verdict::Proceed);
    three.assert_refused(&replace(2, same_address), Refusal::AddressTaken, &["m3 (3)"]);
    three.assert_verdict(&by_four(1), Verdict::TransferFirst);
    // No other member can lead.
    group(&[1], &[]).assert_verdict(&by_four(1), Verdict::Proceed);
    three.assert_refused(&replace(3, member(3, false)), Refusal::IdTaken, &["new id"]);
    three.assert_refused(&by_four(8), Refusal::NoSuchMember, &["8", "m4"]);
    group(&[1, 2], &[3]).assert_refused(&by_four(3), Refusal::NoSuchMember, &["does not vote"]);
    group(&[1, 2, 3, 4], &[]).assert_refused(&by_four(3), Refusal::NoSuchMember, &["votes already"]);
    group(&[1, 2, 4], &[]).assert_verdict(&by_four(3), Verdict::AlreadyDone);

    mark_down(&mut three, 3);
    // The member that is down may be replaced.
    three.assert_verdict(&by_four(3), Verdict::Proceed);
    mark_down(&mut three, 2);
    // Two of three: the leader and the new one.
    three.assert_verdict(&by_four(3), Verdict::Proceed);

    let mut joined = group(&[1, 2, 3], &[4]);
    assert_eq!(check_swap(&joined, 3, 4), Ok(()));
    mark_down(&mut joined, 4);
    assert!(check_swap(&joined, 3, 4).is_err());
}

#[test]
fn new_member_must_support_the_feature_level() {
    let new = member(7, false);
    let levels = |lowest, highest| FeatureLevels {
        lowest,
        highest,
        hold_level: false,
    };
    assert_eq!(check_level(&new, levels(1, 2), Level(2)), Ok(()));
    for (lowest, highest) in [(1, 1), (3, 4)] {
        let result = check_level(&new, levels(lowest, highest), Level(2));
        assert_refused(result, Refusal::LevelUnknown, &["the group is at feature level 2"]);
    }
}
