//! Tests of eviction from a full cache: the write lists the victims, and a refused write evicts nothing.

use kvfleet_api::tenant::Eviction;

use super::*;

fn cache_limits(change: impl FnOnce(&mut TenantLimits)) -> TenantLimits {
    limits(|limits| {
        limits.eviction = Eviction::LeastRecentlyUsed;
        change(limits);
    })
}

/// Creates a cache whose quota is filled by three records of four bytes each: `a`, `b` and `c`.
fn full_cache() -> TestShard {
    let mut shard = TestShard::with_tenant(cache_limits(|limits| limits.quota_storage = 12));
    for key in ["a", "b", "c"] {
        accepted(&shard.put(key, "123"));
    }
    shard
}

fn write(operations: Vec<Operation>, all_or_nothing: bool, victims: &[&str]) -> Command {
    Command::Write(Write {
        all_or_nothing,
        victims: victims.iter().map(|key| (*key).to_owned()).collect(),
        ..Write::new(ACME, operations)
    })
}

fn puts(records: &[(&str, &str)]) -> Vec<Operation> {
    records.iter().map(|(key, value)| Operation::Put(new_put(key, value))).collect()
}

fn live_keys(shard: &TestShard) -> String {
    ["a", "b", "c", "d", "e"]
        .into_iter()
        .filter(|key| shard.value(key).is_some())
        .collect()
}

fn evicted(shard: &TestShard) -> u64 {
    shard.view().change_counts().get(ChangeKind::Evict)
}

#[test]
fn write_evicts_only_the_needed_victims_in_order() {
    let mut shard = full_cache();
    let before = shard.view().revision();
    // Victims that do not exist or that the write itself names are skipped.
    let response = shard.run(write(puts(&[("d", "123")]), false, &["x", "d", "b", "a", "c"]));
    assert_eq!(accepted(&response).revision, before + 2, "the eviction has a revision of its own");
    assert_eq!((live_keys(&shard), shard.usage(), evicted(&shard)), ("acd".to_owned(), (12, 3), 1));
    accepted(&shard.run(write(puts(&[("e", "1234567")]), false, &["d", "c", "a"])));
    assert_eq!((live_keys(&shard), shard.usage(), evicted(&shard)), ("ae".to_owned(), (12, 2), 3));
    // Nothing is evicted while there is free space.
    accepted(&shard.run(write(puts(&[("e", "1")]), false, &["a"])));
    accepted(&shard.run(write(puts(&[("b", "1")]), false, &["a", "e"])));
    assert_eq!((live_keys(&shard), evicted(&shard)), ("abe".to_owned(), 3));
    let used = shard.usage();
    assert_eq!(shard.reopen().usage(), used);
}

#[test]
fn refused_write_evicts_nothing() {
    let mut shard = full_cache();
    let digest = shard.view().digest();
    let revision = shard.view().revision();
    let failing_put = Operation::Put(Put {
        condition: Condition::Present,
        ..new_put("e", "1")
    });
    // Atomic write: `a` is evicted for the first operation, then the second is refused.
    let mut operations = puts(&[("d", "123")]);
    operations.push(failing_put);
    let response = shard.run(write(operations, true, &["a", "b", "c"]));
    assert_eq!(
        response,
        not_written(WritePart::Operation(1), Refusal::PreconditionFailed { current: 0 })
    );
    // Single operation: the victims free too little, or the record alone exceeds the quota.
    for (value, victims) in [("1234567890", &["a", "b"][..]), ("123456789012", &["a", "b", "c"])] {
        let response = shard.run(write(puts(&[("d", value)]), false, victims));
        assert_eq!(response, over_storage_quota(12, 12, 13 + value.len() as u64, false));
    }
    assert_eq!(
        (shard.view().digest(), shard.view().revision(), evicted(&shard)),
        (digest, revision, 0)
    );
    assert_eq!((live_keys(&shard), shard.usage()), ("abc".to_owned(), (12, 3)));
    // Victims restored after a refused operation can be evicted for the next one.
    let response = shard.run(write(puts(&[("d", "1234567890"), ("e", "123")]), false, &["a", "b"]));
    assert!(
        matches!(&response, Response::Written { results } if results[0].is_err() && results[1].is_ok()),
        "{response:?}"
    );
    assert_eq!((live_keys(&shard), evicted(&shard)), ("bce".to_owned(), 1));
}

#[test]
fn record_named_by_the_write_is_not_evicted() {
    let mut shard = TestShard::with_tenant(cache_limits(|limits| limits.quota_keys = 2));
    shard.put("a", "1");
    shard.put("b", "1");
    let guarded = Write {
        checks: vec![check("a", Condition::Present)],
        all_or_nothing: true,
        victims: vec!["a".to_owned(), "b".to_owned()],
        ..Write::new(ACME, puts(&[("c", "1")]))
    };
    assert!(matches!(shard.run(Command::Write(guarded)), Response::Written { .. }));
    assert_eq!(live_keys(&shard), "ac");
    let refused = shard.run(write(puts(&[("a", "2"), ("c", "2"), ("d", "2")]), true, &["a", "c"]));
    assert!(
        matches!(&refused, Response::NotWritten { part: WritePart::Operation(2), refusal } if refusal.is_quota()),
        "{refused:?}"
    );
    assert_eq!((live_keys(&shard), shard.value("a").as_deref()), ("ac".to_owned(), Some("1")));
}

#[test]
fn eviction_needs_the_policy_and_expired_victims_count_as_expiries() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_keys = 1));
    shard.put("a", "1");
    let response = shard.run(write(puts(&[("b", "1")]), false, &["a"]));
    assert_eq!(response, over_key_quota(1, false));
    shard.run(put_tenant("acme", cache_limits(|limits| limits.quota_storage = 4)));
    shard.run(put_with("a", "123", Ttl::For(1_000), Condition::None));
    shard.advance(1_000);
    accepted(&shard.run(write(puts(&[("b", "123")]), false, &["a"])));
    let changes = shard.view().change_counts();
    assert_eq!((changes.get(ChangeKind::Expire), changes.get(ChangeKind::Evict)), (1, 0));
}

/// Victims are restored after a refused operation and evicted again for the next one. The limit counts these repeats too.
#[test]
fn evictions_per_write_are_bounded() {
    let mut shard = TestShard::with_tenant(cache_limits(|limits| limits.quota_storage = 4_000));
    let names: Vec<String> = (0..1_000).map(|n| format!("{n:03}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let records: Vec<_> = names.iter().map(|name| (*name, "1")).collect();
    shard.run(write(puts(&records), true, &[]));
    assert_eq!(shard.usage(), (4_000, 1_000));
    let large = "1".repeat(3_999);
    // All records but one are victims.
    let mut operations = vec![("a", large.as_str()); 11];
    operations.push(("b", "1"));
    let Response::Written { results } = shard.run(write(puts(&operations), false, &names[1..])) else {
        panic!("expected per-operation results")
    };
    assert!(results[..10].iter().all(|result| result.as_ref().is_err_and(Refusal::is_quota)));
    let refusal = Refusal::WriteTooCostly { limit: 10_000 };
    assert_eq!(results[10..], [Err(refusal.clone()), Err(refusal)]);
    assert_eq!((shard.usage(), evicted(&shard)), ((4_000, 1_000), 0));
}

/// After its quota is lowered, a cache shrinks in steps. Each step is a write without operations.
#[test]
fn empty_write_shrinks_a_cache_to_its_quota() {
    let mut shard = full_cache();
    shard.run(write(Vec::new(), false, &["a", "b", "c"]));
    assert_eq!(
        (live_keys(&shard), evicted(&shard)),
        ("abc".to_owned(), 0),
        "it is within its quota"
    );
    shard.run(put_tenant("acme", cache_limits(|limits| limits.quota_keys = 1)));
    assert_eq!(
        shard.run(write(Vec::new(), false, &["b"])),
        Response::Written { results: Vec::new() }
    );
    shard.run(write(Vec::new(), false, &["a", "c"]));
    assert_eq!((live_keys(&shard), evicted(&shard)), ("c".to_owned(), 2));
    // A transaction that takes an empty branch is not such a step.
    shard.run(put_tenant("acme", cache_limits(|limits| limits.quota_keys = 0)));
    let empty_branch = Write {
        all_or_nothing: true,
        otherwise: Some(Otherwise {
            operations: puts(&[("d", "1")]),
        }),
        victims: vec!["c".to_owned()],
        ..Write::new(ACME, Vec::new())
    };
    shard.run(Command::Write(empty_branch));
    assert_eq!(live_keys(&shard), "c");
}
