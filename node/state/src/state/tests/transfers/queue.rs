//! Tests that a standby's stage applies a round whole or not at all.

use super::{standby::next_seal, *};
use crate::state::transfers::MoveRefusal;

fn apply_queued() -> Command {
    Command::Transfer(TransferCommand::ApplyQueued {
        stages: vec![STAGED],
        limit: WorkLimit::STEP,
    })
}

const RAISE_LEVEL: Command = Command::RaiseLevel {
    level: Level::QUEUED_ROUNDS,
};

/// Creates a stage that has `a` and `b` from round 10.
fn shard() -> TestShard {
    let mut shard = TestShard::with_standby([record("a", "10", 10), record("b", "10", 10)]);
    shard.run(RAISE_LEVEL);
    shard
}

fn change(key: &str, round: u64) -> Command {
    load_changes(STAGED, round, [record(key, &round.to_string(), round)])
}

fn promote(mut shard: TestShard, round: u64) -> [bytes::Bytes; 2] {
    returned(shard.run(commit_sealed(STAGED, round, "stale")));
    shard.reap_all();
    shard.view().scrub().unwrap();
    assert_eq!(shard.data_rows(), 2, "the queue leaves no row");
    ["a", "b"].map(|key| shard.current(key).unwrap().value)
}

#[test]
fn commit_applies_the_sealed_round_and_discards_the_unsealed_one() {
    let mut shard = shard();
    shard.run_all([change("a", 20), change("b", 20), next_seal(20, |_| {}), apply_queued()]);
    assert_eq!(shard.view().complete_seal(STAGED), None);
    shard.run(load_changes(STAGED, 30, [record("a", &"large".repeat(1_000), 30)]));
    let mut shard = shard.reopen();
    shard.view().scrub().unwrap();
    assert_eq!(
        shard.run(commit_sealed(STAGED, 30, "stale")),
        denied(TransferRefusal::Move(MoveRefusal::NotSealed))
    );
    shard.run_all([apply_queued(), apply_queued()]);
    assert_eq!(promote(shard, 30), ["20", "20"]);
}

#[test]
fn later_round_replaces_the_loads_of_an_abandoned_one() {
    let mut shard = shard();
    shard.run_all([
        change("a", 20),
        change("a", 20),
        change("a", 30),
        next_seal(30, |_| {}),
        apply_queued(),
    ]);
    assert!(shard.view().complete_seal(STAGED).is_some());
    assert_eq!(promote(shard, 30), ["30", "10"]);
}

#[test]
fn round_that_began_below_the_level_is_not_reported_as_atomic() {
    let mut shard = TestShard::with_standby([]);
    shard.run_all([change("a", 20), RAISE_LEVEL, change("b", 20)]);
    assert!(!shard.view().has_queue(STAGED));
    shard.run_all([next_seal(20, |_| {}), change("a", 30)]);
    assert!(shard.view().has_queue(STAGED));
    assert_eq!(promote(shard, 30), ["20", "20"]);
}

#[test]
fn dropped_stage_leaves_no_queued_load() {
    let mut shard = shard();
    shard.run_all([change("a", 20), drop_sealed("acme", STAGED)]);
    shard.reap_all();
    assert_eq!((shard.data_rows(), shard.view().rows(Keyspace::Tenants).count()), (0, 0));
}

#[test]
fn command_and_rows_match_their_golden_file() {
    let mut shard = TestShard::with_standby([]);
    shard.reap_all();
    shard.run_all([RAISE_LEVEL, change("a", 20), next_seal(20, |_| {}), change("a", 30)]);
    let command = apply_queued();
    let mut samples = vec![("command", Proposal { time_ms: START, command }.encode())];
    let view = shard.view();
    let rows = view.rows(Keyspace::Tenants).chain(view.rows(Keyspace::Records));
    samples.extend(rows.map(Result::unwrap).flat_map(|(key, value)| [("key", key), ("value", value)]));
    crate::fixtures::assert_golden_file("src/state/tests/golden/queue.txt", samples.into_iter());
}
