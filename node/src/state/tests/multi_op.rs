//! Tests of writes with several operations: rollback, visibility between operations, and responses. `model` covers random combinations.

use super::*;
use crate::state::entries::write::with_savepoint;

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
