//! Tests of writes with client timestamps: the last writer wins, even if the record has been removed.

use fastrand::Rng;
use kvfleet_api::{admin::Settings, tenant::Eviction};

use super::*;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

fn put_at(timestamp_ms: u64, key: &str, value: &str) -> Command {
    Command::single(ACME, Operation::Put(new_put(key, value)).with_timestamp(Some(timestamp_ms)))
}

pub(super) fn delete_at(timestamp_ms: u64, key: &str) -> Command {
    let condition = Condition::None;
    let delete = Delete {
        key: key.to_owned(),
        condition,
    };
    Command::single(ACME, Operation::Delete(delete).with_timestamp(Some(timestamp_ms)))
}

fn stale(stored_ms: u64) -> Response {
    refused(Refusal::StaleTimestamp { stored_ms })
}

fn timestamp(shard: &TestShard, key: &str) -> Option<u64> {
    shard.view().get(ACME, key, shard.now_ms).unwrap().unwrap().timestamp_ms
}

/// Returns the number of tombstone rows and their accounted bytes.
fn tombstones(shard: &TestShard) -> (usize, u64) {
    let view = shard.view();
    (view.rows(Keyspace::Tombstones).count(), view.tombstone_bytes(ACME))
}

/// Reaps tombstones while any are due, as the leader does. Returns the number removed.
fn reap_tombstones(shard: &mut TestShard, limit: WorkLimit) -> u32 {
    let mut removed = 0;
    while let Some(tenant) = shard.view().reap_tombstones_due(None) {
        let old = shard.view().old_tombstones(tenant, limit).unwrap();
        match shard.run(Command::reap_tombstones(tenant, old)) {
            Response::Swept { removed: count, .. } => removed += count,
            other => panic!("{other:?}"),
        }
    }
    removed
}

#[test]
fn older_write_does_not_replace_a_newer_one() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    accepted(&shard.run(put_at(START - 5, "a", "late")));
    let before = (shard.view().revision(), shard.view().digest());
    assert_eq!(shard.run(put_at(START - 6, "a", "early")), stale(START - 5));
    assert_eq!(shard.run(delete_at(START - 6, "a")), stale(START - 5));
    let ahead = Refusal::TimestampInFuture { now_ms: START };
    assert_eq!(shard.run(put_at(START + 5_001, "a", "soon")), refused(ahead));
    assert_eq!(
        (shard.view().revision(), shard.view().digest()),
        before,
        "a refused write changes nothing"
    );
    assert_eq!(shard.value("a").unwrap(), "late");

    // Log order breaks ties. A write without a timestamp is ordered after the stored record.
    accepted(&shard.run(put_at(START - 5, "a", "equal")));
    accepted(&shard.run(put_at(START + 5_000, "a", "ahead")));
    accepted(&shard.put("a", "plain"));
    assert_eq!(timestamp(&shard, "a"), Some(START + 5_000));
    shard.advance(60_000);
    accepted(&shard.put("a", "plain"));
    assert_eq!(timestamp(&shard, "a"), Some(START + 60_000));
    assert_eq!(shard.run(put_at(START + 59_999, "a", "early")), stale(START + 60_000));
}

#[test]
fn record_without_a_timestamp_compares_by_its_write_time() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("a", "1");
    shard.put("a", "2");
    shard.run(delete("a"));
    shard.put("a", "3");
    assert_eq!((timestamp(&shard, "a"), tombstones(&shard)), (None, (0, 0)));
    assert_eq!(shard.run(put_at(START - 1, "a", "early")), stale(START));
    accepted(&shard.run(put_at(START, "a", "now")));
    assert_eq!(timestamp(&shard, "a"), Some(START));
}

#[test]
fn older_write_does_not_resurrect_a_deleted_record() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_at(START - 9, "a", "v"));
    assert_eq!(shard.run(delete_at(START - 5, "a")), deleted(Some(3)));
    assert_eq!(shard.run(delete_at(START - 5, "never")), deleted(None));
    let mut shard = shard.reopen();
    for key in ["a", "never"] {
        let before = (shard.view().revision(), shard.view().digest(), tombstones(&shard));
        assert_eq!(shard.run(put_at(START - 6, key, "early")), stale(START - 5));
        assert_eq!(shard.run(delete_at(START - 6, key)), stale(START - 5));
        assert_eq!((shard.view().revision(), shard.view().digest(), tombstones(&shard)), before);
        assert_eq!(shard.value(key), None);
    }
    assert_eq!(tombstones(&shard), (4, 2 * 40 + 2 * 6));
    // A write that is not older recreates the record and replaces the tombstone, with or without a timestamp.
    accepted(&shard.run(put_at(START - 5, "a", "late")));
    accepted(&shard.put("never", "v"));
    assert_eq!((timestamp(&shard, "a"), timestamp(&shard, "never")), (Some(START - 5), Some(START)));
    assert_eq!(tombstones(&shard), (0, 0));
    // A delete without a timestamp is ordered after all earlier writes.
    shard.run(delete("a"));
    assert_eq!(shard.run(put_at(START - 1, "a", "early")), stale(START));
    shard.view().scrub().unwrap();
}

/// A record's timestamp outlives every kind of removal, whether or not its row has been removed yet.
#[test]
fn timestamp_outlives_expiry_eviction_and_range_delete() {
    for is_swept in [false, true] {
        let mut shard = TestShard::with_tenant(limits(|limits| {
            limits.quota_keys = 3;
            limits.eviction = Eviction::LeastRecentlyUsed;
        }));
        let expiring = Put {
            ttl: Ttl::For(1_000),
            ..new_put("expired", "v")
        };
        shard.run(Command::single(ACME, Operation::Put(expiring).with_timestamp(Some(START - 5))));
        shard.run(put_at(START - 5, "range/a", "v"));
        shard.run(put_at(START - 5, "evicted", "v"));
        let evicting = Write {
            victims: vec!["evicted".to_owned()],
            ..Write::single(ACME, Operation::Put(new_put("new", "v")))
        };
        accepted(&shard.run(Command::Write(evicting)));
        shard.advance(1_000);
        let tenant = ACME;
        let prefix = "range/".to_owned();
        shard.run(Command::delete_range(tenant, prefix));
        if is_swept {
            shard.sweep(10);
            let hidden = shard.view().hidden_keys(ACME, None, 10).unwrap().unwrap();
            shard.run(Command::reap_range(ACME, hidden, None));
            assert_eq!(tombstones(&shard).0, 2 * 3);
        }
        for key in ["expired", "evicted"] {
            assert_eq!(shard.run(put_at(START - 6, key, "early")), stale(START - 5), "{key}");
        }
        assert_eq!(shard.run(put_at(START + 999, "range/a", "early")), stale(START + 1_000));
        assert_eq!(shard.run(delete_at(START + 500, "expired")), deleted(None));
        assert_eq!(shard.run(put_at(START + 499, "expired", "early")), stale(START + 500));
        accepted(&shard.run(put_at(START + 500, "expired", "late")));
        shard.view().scrub().unwrap();
    }
}

/// Puts and deletes of one key yield the same record in any order, with or without sweeps in between.
#[test]
fn result_is_independent_of_arrival_order() {
    let seed = kvfleet_harness::cases::seed().unwrap_or(7);
    println!("KVFLEET_SEED={seed}");
    let mut rng = Rng::with_seed(seed);
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for round in 0..60 {
        let key = format!("k{round}");
        let last = rng.u64(2..7);
        let mut writes: Vec<_> = (0..=last).map(|n| (n, rng.bool())).collect();
        let expected = writes.last().filter(|(_, is_put)| *is_put).map(|(n, _)| format!("v{n}"));
        rng.shuffle(&mut writes);
        for (n, is_put) in &writes {
            let timestamp_ms = START + n;
            shard.run(if *is_put {
                put_at(timestamp_ms, &key, &format!("v{n}"))
            } else {
                delete_at(timestamp_ms, &key)
            });
            if rng.u8(..4) == 0 {
                shard.sweep(10);
            }
        }
        assert_eq!(shard.value(&key), expected, "{writes:?}");
    }
    shard.view().scrub().unwrap();
}

#[test]
fn tombstones_are_reaped_after_their_retention() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for n in 0..20 {
        shard.run(delete_at(START, &format!("old{n}")));
    }
    shard.advance(HOUR);
    shard.run(delete_at(START, "young"));
    shard.run(delete_at(START + 1, "old0"));
    shard.advance(DAY - HOUR);
    assert_eq!(
        shard.run(put_at(START - 1, "old1", "early")),
        stale(START),
        "retained for a full day"
    );
    assert_eq!(
        shard.view().reap_tombstones_due(None),
        None,
        "they are reaped together with those of the next minute"
    );
    shard.advance(60_000);
    shard.put("b", "the clock moves");
    assert_eq!(reap_tombstones(&mut shard, WorkLimit::rows(7)), 19, "one was renewed");
    assert_eq!(tombstones(&shard).0, 2 * 2);
    accepted(&shard.run(put_at(START - 1, "old1", "a new key")));
    assert_eq!(shard.run(put_at(START, "old0", "early")), stale(START + 1));

    // The retention is configurable once all members support the setting.
    for level in Level::FIRST.0..=Level::NEWEST.0 {
        shard.run(Command::RaiseLevel { level: Level(level) });
    }
    let settings = Settings {
        tombstone_retention_ms: HOUR,
        ..Settings::default()
    };
    assert!(matches!(shard.run(Command::PutSettings(settings)), Response::Settings(_)));
    assert_eq!(reap_tombstones(&mut shard.reopen(), WorkLimit::STEP), 2);
}

fn long_key(number: u32) -> String {
    format!("{number:0>2000}")
}

/// Deletes keys until a delete is refused, and returns the refusal.
fn fill_with_tombstones(shard: &mut TestShard) -> Option<Refusal> {
    let mut deletions = (0..6_000).map(|n| {
        let condition = Condition::None;
        Operation::Delete(Delete {
            key: long_key(n),
            condition,
        })
        .with_timestamp(Some(START))
    });
    let mut left = 6_000;
    let mut refusal = None;
    while left > 0 && refusal.is_none() {
        let operations: Vec<_> = deletions.by_ref().take(500).collect();
        left -= operations.len();
        shard.advance(1);
        let response = shard.run(Command::Write(Write::new(ACME, operations)));
        let Response::Written { results } = response else {
            panic!("{response:?}")
        };
        refusal = results.into_iter().find_map(Result::err);
    }
    refusal
}

#[test]
fn tombstone_bytes_are_bounded_per_tenant() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_storage = 1));
    let refusal = fill_with_tombstones(&mut shard);
    let limit = 20 << 20;
    assert_eq!(refusal, Some(Refusal::TooManyTombstones { limit }), "further deletes are refused");
    assert!(tombstones(&shard).1 < limit + 5_000);
    assert_eq!(shard.usage(), (0, 0), "they are outside the quota");
    reap_tombstones(&mut shard, WorkLimit::STEP);
    let (_, bytes) = tombstones(&shard);
    assert!((14 << 20..=16 << 20).contains(&bytes), "{bytes}");
    let found = |shard: &mut TestShard, n| shard.new_batch().tombstone(ACME, &long_key(n)).unwrap().is_some();
    assert!(!found(&mut shard, 0) && found(&mut shard, 5_000), "the oldest are reaped first");
    shard.view().scrub().unwrap();
}

/// Expiry and eviction cannot be refused, so they skip the tombstone where a delete would be refused.
#[test]
fn expiry_and_eviction_leave_no_tombstone_above_the_limit() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_storage = 1));
    assert!(fill_with_tombstones(&mut shard).is_some());
    shard.run(put_tenant(
        "acme",
        limits(|limits| {
            limits.quota_keys = 2;
            limits.quota_storage = 100;
            limits.eviction = Eviction::LeastRecentlyUsed;
        }),
    ));
    let before = tombstones(&shard);
    let cycle = |shard: &mut TestShard| {
        let expiring = Put {
            ttl: Ttl::For(1_000),
            ..new_put("expired", "v")
        };
        accepted(&shard.run(Command::single(ACME, Operation::Put(expiring).with_timestamp(Some(START)))));
        accepted(&shard.run(put_at(START, "evicted", "v")));
        accepted(&shard.run(Command::Write(Write {
            victims: vec!["evicted".to_owned()],
            ..Write::single(ACME, Operation::Put(new_put("new", "v")))
        })));
        shard.advance(1_000);
        shard.sweep(10);
        shard.run(delete("new"));
        assert_eq!((shard.usage(), shard.value("evicted")), ((0, 0), None));
    };
    cycle(&mut shard);
    assert_eq!(tombstones(&shard), before);
    reap_tombstones(&mut shard, WorkLimit::STEP);
    let before = tombstones(&shard).0;
    cycle(&mut shard);
    assert_eq!(tombstones(&shard).0, before + 2 * 2, "below the limit again");
    shard.view().scrub().unwrap();
}

#[test]
fn tombstones_of_a_deleted_tenant_are_reaped() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_at(START, "a", "v"));
    for n in 0..10 {
        shard.run(delete_at(START, &format!("k{n}")));
    }
    shard.run(delete_tenant("acme", "uid-1"));
    let mut shard = shard.reopen();
    assert_eq!(reap_tombstones(&mut shard, WorkLimit::rows(3)), 10);
    shard.reap(100);
    assert_eq!(tombstones(&shard), (0, 0));
    shard.view().scrub().unwrap();
    let left = shard.dump();
    assert!(left.iter().all(|(keyspace, ..)| *keyspace == Keyspace::Meta), "{left:?}");
}

#[test]
fn rolled_back_write_leaves_no_tombstone() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_at(START, "a", "v"));
    shard.run(delete_at(START, "b"));
    let before = (shard.view().digest(), tombstones(&shard));
    let operations = [delete_at(START + 1, "a"), put_at(START + 1, "b", "v"), put_at(START - 1, "a", "v")];
    let operations = operations.iter().map(|command| command.single_operation().unwrap().clone());
    let write = Write {
        all_or_nothing: true,
        ..Write::new(ACME, operations.collect())
    };
    let stored_ms = START + 1;
    assert_eq!(
        shard.run(Command::Write(write)),
        not_written(WritePart::Operation(2), Refusal::StaleTimestamp { stored_ms })
    );
    assert_eq!((shard.view().digest(), tombstones(&shard)), before);
    assert_eq!(shard.value("a").unwrap(), "v");
}

#[test]
fn timestamp_round_trips() {
    let command = put_at(START, "a", "v");
    let proposal = Proposal { time_ms: START, command };
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
}
