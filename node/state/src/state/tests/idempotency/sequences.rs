//! Tests of requests that share a slot.

use super::*;

const SLOT: u128 = 1 << 100;

fn numbered(sequence: u64) -> RequestId {
    RequestId {
        sequence,
        ..id(SLOT + u128::from(sequence), 7)
    }
}

fn increment(sequence: u64) -> Command {
    with_id(numbered(sequence), vec![add(1)])
}

fn shard_at_floor() -> TestShard {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run_all((2..=Level::FLOOR.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard
}

#[test]
fn slot_holds_only_its_latest_request() {
    let mut shard = upgraded_shard(TenantLimits::default());
    for sequence in 1..=20 {
        let first = shard.run(increment(sequence));
        shard.advance(RETENTION_MS - 1);
        assert_eq!(shard.run(increment(sequence)), first);
        assert_eq!(request_rows(&shard), 2);
    }
    let mut shard = shard.reopen();
    assert_eq!(shard.run(increment(19)), refused(Refusal::SequenceOutdated { latest: 20 }));
    let other = RequestId {
        content: 8,
        ..numbered(20)
    };
    assert_eq!(shard.run(with_id(other, vec![add(1)])), refused(Refusal::RequestIdReused));
    assert_eq!(shard.value("n").as_deref(), Some("20"));
    shard.view().scrub().unwrap();

    shard.advance(RETENTION_MS);
    shard.reap(3);
    assert_eq!((request_rows(&shard), shard.new_batch().usage(ACME).request_bytes), (0, 0));
}

#[test]
fn busy_slot_rarely_changes_the_expiry_index() {
    let mut shard = upgraded_shard(TenantLimits::default());
    let mut index_rows = std::collections::BTreeSet::new();
    for sequence in 1..=50 {
        shard.run(increment(sequence));
        shard.advance(100);
        index_rows.insert(shard.view().rows(Keyspace::Requests).next().unwrap().unwrap().0);
    }
    assert!(index_rows.len() <= 2, "{index_rows:?}");
}

/// A member of the previous release skips the field `sequence`.
#[test]
fn sequence_changes_no_row_below_its_level() {
    let [mut current, mut previous] = [shard_at_floor(), shard_at_floor()];
    for sequence in [2, 1, 2] {
        let skipped = RequestId {
            sequence: 0,
            ..numbered(sequence)
        };
        assert_eq!(current.run(increment(sequence)), previous.run(with_id(skipped, vec![add(1)])));
    }
    assert_eq!(current.view().digest(), previous.view().digest());
}

#[test]
fn retry_is_recognized_after_the_level_has_risen() {
    let mut shard = shard_at_floor();
    let first = shard.run(increment(2));
    shard.run(Command::RaiseLevel { level: Level::SEQUENCES });
    // A delayed attempt of an earlier request creates the slot.
    shard.run(increment(1));
    assert_eq!(shard.run(increment(2)), first);
    assert_eq!(shard.value("n").as_deref(), Some("2"));
}

#[test]
fn full_budget_refuses_only_new_slots() {
    let shard = upgraded_shard(limits(|limits| limits.quota_storage = 1 << 20));
    let mut batch = shard.new_batch();
    let mut run = |request_bytes, command| {
        batch.tables.usage.change(ACME, |usage| usage.request_bytes = request_bytes);
        command::apply(command, &mut batch, START).unwrap()
    };
    let limit = 2 * request_id::MIN_BUDGET_BYTES;
    assert_eq!(run(limit, increment(1)), refused(Refusal::TooManyRequestIds { limit }));
    assert!(run(limit - 1, increment(1)).single_result().is_some());
    let second = run(limit, increment(2));
    assert!(second.single_result().is_some());
    assert_eq!(run(limit, increment(2)), second);

    let many = || with_id(numbered(3), vec![add(1); 100]);
    assert!(matches!(run(limit / 2, many()), Response::Written { .. }));
    assert_eq!(run(limit / 2, many()), refused(Refusal::ResponseDropped));
}

#[test]
fn pop_too_large_for_its_slot_is_applied_once() {
    let mut shard = upgraded_shard(limits(|limits| limits.max_value_size = 8 << 20));
    let long = "x".repeat(usize::try_from(request_id::MAX_RESPONSE_BYTES).unwrap());
    shard.run_all([Command::single(ACME, push("a")), Command::single(ACME, push(&long))]);
    let command = || with_id(numbered(1), vec![pop()]);
    assert!(matches!(shard.run(command()).single_result(), Some(OpResponse::List(list)) if list.popped.len() > long.len()));
    assert_eq!(shard.run(command()), refused(Refusal::ResponseDropped));
    assert_eq!(shard.value("l").as_deref(), Some("[\"a\"]"));
}

#[test]
fn encodings_of_level_11_are_stable() {
    let mut shard = upgraded_shard(TenantLimits::default());
    shard.run(increment(2));
    let slot = shard.view().rows(Keyspace::Requests).last().unwrap().unwrap().1;
    let request = Some(Box::new(numbered(3)));
    let prefix = "p".to_owned();
    let delete_range = Command::DeleteRange {
        tenant: ACME,
        prefix,
        request: request.clone(),
    };
    let reap_range = Command::ReapRange {
        tenant: ACME,
        revision: 4,
        keys: Vec::new(),
        next: None,
        request,
    };
    let fenced = delete_if("k", Condition::CreateRevision(5));
    assert_eq!([&delete_range, &reap_range, &fenced].map(Command::level), [Level(11); 3]);
    assert_eq!(increment(2).level(), Level::FLOOR);

    let encode = |command| Proposal { time_ms: START, command }.encode();
    let samples = [
        ("write", encode(increment(2))),
        ("delete range", encode(delete_range)),
        ("reap range", encode(reap_range)),
        ("fenced write", encode(fenced)),
        ("slot", slot),
        ("outdated", refused(Refusal::SequenceOutdated { latest: 6 }).encode()),
        ("dropped", refused(Refusal::ResponseDropped).encode()),
    ];
    crate::fixtures::assert_golden_file("src/state/tests/golden/sequences.txt", samples.into_iter());
}
