//! Tests of log entries with several operations, in one write or in several. `model` covers random combinations of operations.

use std::collections::VecDeque;

use super::*;
use crate::state::entries::savepoint::with_savepoint;

fn multi_op(operations: Vec<Command>, all_or_nothing: bool) -> Command {
    let operations = operations.into_iter().filter_map(|command| command.single_operation().cloned());
    Command::Write(Write {
        all_or_nothing,
        ..Write::new(ACME, operations.collect())
    })
}

fn create(key: &str) -> Command {
    put_with(key, "v", Ttl::Never, Condition::Absent)
}

#[test]
fn refused_atomic_write_is_rolled_back() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_with("old", "v", Ttl::For(60_000), Condition::None));
    let before = (shard.view().revision(), shard.view().digest(), shard.usage(), shard.sweep_due());
    let short = put_with("brief", "v", Ttl::For(1_000), Condition::None);
    let response = shard.run(multi_op(vec![create("new"), delete("old"), short, create("new")], true));
    let refusal = Refusal::PreconditionFailed { current: 3 };
    assert_eq!(response, not_written(WritePart::Operation(3), refusal));
    assert_eq!(
        (shard.view().revision(), shard.view().digest(), shard.usage(), shard.sweep_due()),
        before
    );
    assert_eq!((shard.value("new"), shard.value("old").as_deref()), (None, Some("v")));
    let mut shard = shard.reopen();
    assert_eq!(shard.put("next", "v"), written(3, true, None));
    shard.view().scrub().unwrap();
}

#[test]
fn checks_run_before_operations() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("a", "v");
    let write = |checks| {
        Command::Write(Write {
            checks,
            ..Write::new(ACME, vec![create("b").single_operation().cloned().unwrap()])
        })
    };
    let passing = check("a", Condition::Revision(2));
    let response = shard.run(write(vec![passing.clone(), check("b", Condition::Present)]));
    assert_eq!(
        response,
        not_written(WritePart::Check(1), Refusal::PreconditionFailed { current: 0 })
    );
    assert_eq!(shard.value("b"), None);
    let response = shard.run(write(vec![passing, check("b", Condition::Absent)]));
    assert_eq!(response, written(3, true, None));
}

/// The response distinguishes a refused operation from a refused write. `TestShard::run` hides this difference.
#[test]
fn tenant_errors_refuse_the_write_and_record_errors_the_operation() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let mut apply = |tenant, key: &str| {
        let entry = shard.entry(Command::single(tenant, create(key).single_operation().cloned().unwrap()));
        shard.machine.apply(vec![entry]).unwrap().remove(0)
    };
    assert_eq!(apply(ACME, "a"), written(2, true, None));
    let results = vec![Err(Refusal::PreconditionFailed { current: 2 })];
    assert_eq!(apply(ACME, "a"), Response::Written { results });
    assert_eq!(apply(TenantId(99), "a"), Response::Refused(Refusal::TenantUnknown));
}

#[test]
fn parts_per_write_are_bounded() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let deletes = |count| multi_op((0..count).map(|_| delete("a")).collect(), false);
    let limit = Write::MAX_PARTS as u64;
    assert_eq!(
        shard.run(deletes(Write::MAX_PARTS + 1)),
        refused(Refusal::TooManyOperations { limit })
    );
    assert!(matches!(shard.run(deletes(Write::MAX_PARTS)), Response::Written { results } if results.len() == Write::MAX_PARTS));
}

/// Simulates an operation that is refused after it has made its first change.
#[test]
fn late_refusal_is_rolled_back() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("a", "v");
    let mut batch = shard.new_batch();
    let before = (batch.tables.revision, batch.tables.digest, batch.usage(ACME));
    let refused = with_savepoint(&mut batch, |batch| {
        let record = batch.record(ACME, "a")?.unwrap();
        batch.next_revision();
        batch.remove_record(ACME, "a", &record, None);
        Err::<(), _>(Refusal::TtlTooShort.into())
    });
    assert_eq!(refused.unwrap(), Err(Refusal::TtlTooShort));
    assert_eq!((batch.tables.revision, batch.tables.digest, batch.usage(ACME)), before);
    assert!(batch.record(ACME, "a").unwrap().is_some());
    assert_eq!(batch.undo_len(), 0, "the undo log is empty");
}

fn revisions(responses: &[Response]) -> Vec<u64> {
    responses.iter().map(|response| accepted(response).revision).collect()
}

#[test]
fn each_write_has_its_own_time_revision_and_response() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let commands = [(START + 1, put("a", "1")), (START + 5, put("b", "2")), (START + 3, put("a", "3"))];
    let entries = vec![multi_write(2, commands), entry(3, START + 6, put("c", "4"))];
    let responses = shard.machine.apply(entries).unwrap();
    assert_eq!(revisions(&responses), [2, 3, 4, 5]);
    assert!(!accepted(&responses[2]).created, "a write sees those before it");
    let view = shard.view();
    assert_eq!(view.clock_ms(), START + 6);
    let record = |key: &str| view.get(ACME, key, START).unwrap().unwrap();
    assert_eq!((record("a").revision, record("b").revision), (4, 3));
}

/// One entry with all writes and one entry per write yield the same rows, except for the applied index.
#[test]
fn multi_write_entry_matches_separate_entries() {
    let commands = || (0..50).map(|n| (START + n, put(&format!("k{}", n % 7), &n.to_string())));
    let mut together = TestShard::with_tenant(TenantLimits::default());
    let mut separate = TestShard::with_tenant(TenantLimits::default());
    let at_once = together.machine.apply(vec![multi_write(2, commands())]).unwrap();
    let entries = commands()
        .zip(2..)
        .map(|((time_ms, command), index)| entry(index, time_ms, command));
    assert_eq!(separate.machine.apply(entries.collect()).unwrap(), at_once);
    assert_eq!(together.view().digest(), separate.view().digest());
    assert_eq!(together.view().clock_ms(), separate.view().clock_ms());
}

/// `applied` identifies whole entries, so a batch ends after the entry that filled it, never inside it.
#[test]
fn entry_is_never_split_across_batches() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.max_value_size = 8 << 20));
    let large = || (0..6).map(|n| (START, put(&format!("large{n}"), &"v".repeat(3 << 20))));
    let mut entries = VecDeque::from([
        multi_write(2, large()),
        multi_write(3, [(START, put("b", "1")), (START, put("c", "1"))]),
    ]);
    assert_eq!(shard.machine.apply_next_batch(&mut entries).unwrap().len(), 6);
    assert_eq!((shard.machine.applied().map(|applied| applied.index), entries.len()), (Some(2), 1));
    assert_eq!(revisions(&shard.machine.apply_next_batch(&mut entries).unwrap()), [8, 9]);
}

#[test]
fn skipped_entry_yields_one_response_per_write() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let both = || multi_write(2, [(START, put("a", "1")), (START, put("b", "1"))]);
    shard.machine.apply(vec![both()]).unwrap();
    let responses = shard.machine.apply(vec![both(), entry(3, START, put("c", "1"))]).unwrap();
    assert_eq!(&responses[..2], [Response::None, Response::None]);
    assert_eq!(revisions(&responses[2..]), [4]);
    assert_eq!(shard.view().revision(), 4);
}

/// An entry counts the same number of expired records regardless of how many writes it holds.
#[test]
fn expiries_are_counted_once_per_entry() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let lowered = put_tenant("acme", limits(|limits| limits.quota_keys = 50));
    let entries = vec![
        multi_write(2, expiring(200).map(|put| (START, put))),
        entry(3, START + 1, lowered),
        multi_write(4, (0..10).map(|n| (START + 5_000, delete(&format!("absent{n}"))))),
    ];
    shard.machine.apply(entries).unwrap();
    let response = shard
        .machine
        .apply(vec![entry(5, START + 5_000, put("new", "v"))])
        .unwrap()
        .remove(0);
    assert_eq!(response.into_single(), Err(over_key_quota(50, true)), "128 of 200 are counted");
}
