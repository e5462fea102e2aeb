//! Tests of record expiry.

use super::*;

#[test]
fn ttl_resolves_against_the_default_and_maximum() {
    const TEN_YEARS: u64 = 315_360_000_000;
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let configure = |shard: &mut TestShard, default, maximum| {
        let limits = limits(|limits| {
            limits.ttl_default_ms = default;
            limits.ttl_max_ms = maximum;
        });
        shard.run(put_tenant("acme", limits));
    };
    let above = |limit_ms| Err(Refusal::TtlAboveMaximum { limit_ms });
    // The tenant's default and maximum, the requested TTL, and the resulting TTL.
    for (default, maximum, ttl, expected) in [
        (None, None, Ttl::Default, Ok(None)),
        (None, None, Ttl::Never, Ok(None)),
        (None, None, Ttl::For(1_000), Ok(Some(1_000))),
        (None, None, Ttl::For(999), Err(Refusal::TtlTooShort)),
        (None, None, Ttl::For(TEN_YEARS), Ok(Some(TEN_YEARS))),
        (None, None, Ttl::For(TEN_YEARS + 1), above(TEN_YEARS)),
        (None, None, Ttl::For(u64::MAX), above(TEN_YEARS)),
        (None, None, Ttl::Until(START + 1_000), Ok(Some(1_000))),
        (None, None, Ttl::Until(START + 999), Err(Refusal::TtlTooShort)),
        (None, None, Ttl::Until(5), Err(Refusal::TtlTooShort)),
        (None, None, Ttl::Until(u64::MAX), above(TEN_YEARS)),
        (None, None, Ttl::At(START + 7), Ok(Some(7))),
        (None, None, Ttl::At(5), Ok(Some(1))),
        (None, Some(9_000), Ttl::At(u64::MAX), Ok(Some(9_000))),
        (Some(5_000), None, Ttl::Default, Ok(Some(5_000))),
        // An explicit never overrides a default.
        (Some(5_000), None, Ttl::Never, Ok(None)),
        // Without a default, an omitted TTL takes the maximum.
        (None, Some(9_000), Ttl::Default, Ok(Some(9_000))),
        (None, Some(9_000), Ttl::Never, above(9_000)),
        (None, Some(9_000), Ttl::For(9_000), Ok(Some(9_000))),
        (None, Some(9_000), Ttl::For(9_001), above(9_000)),
        (None, Some(9_000), Ttl::Until(START + 9_001), above(9_000)),
        (Some(5_000), Some(9_000), Ttl::Default, Ok(Some(5_000))),
    ] {
        configure(&mut shard, default, maximum);
        let found = match shard.run(put_with("k", "v", ttl, Condition::None)) {
            Response::Refused(refusal) => Err(refusal),
            response => Ok(accepted(&response).expires_at_ms.map(|expires| expires - START)),
        };
        assert_eq!(found, expected, "{ttl:?}, default {default:?}, maximum {maximum:?}");
    }
    configure(&mut shard, Some(1_000), Some(2_000));
    let record = shard.view().get(ACME, "k", START).unwrap().unwrap();
    assert_eq!(
        record.expires_at_ms,
        Some(START + 5_000),
        "a lowered maximum does not affect existing records"
    );
}

#[test]
fn expired_record_is_absent_before_any_sweep() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_with("a", "v", Ttl::For(2_000), Condition::None));
    shard.put("b", "v");
    shard.advance(1_999);
    assert_eq!((shard.value("a").is_some(), shard.usage()), (true, (4, 2)));
    shard.advance(1);
    assert_eq!(shard.value("a"), None, "absent from its expiry on, even without a new log entry");
    assert_eq!(shard.usage(), (4, 1), "its key is not counted, its bytes are until the sweep");
    let (found, _) = page(&shard.view(), ACME, &ScanRange::default(), max_items(10), shard.now_ms).unwrap();
    assert_eq!(found.len(), 1);
    assert_eq!(shard.run(delete("a")), deleted(None));
    assert_eq!(shard.run(put_with("a", "w", Ttl::Never, Condition::Present)), unmet(0));
    let status = shard.view().tenant_status("acme").unwrap();
    assert_eq!((status.usage.storage, status.usage.keys), (4, 1));
    let shard = shard.reopen();
    assert_eq!(shard.usage(), (4, 1), "the count of expired rows survives a restart");
}

#[test]
fn clock_regression_does_not_resurrect_expired_records() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_with("a", "v", Ttl::For(1_000), Condition::None));
    shard.advance(1_000);
    shard.sweep(0);
    shard.now_ms -= 900;
    assert_eq!(shard.value("a"), None, "a reader whose clock is behind the log's");
    let response = shard.run(put_with("b", "v", Ttl::For(1_000), Condition::None));
    assert_eq!(response, written(3, true, Some(START + 2_000)));
    assert_eq!(shard.view().clock_ms(), START + 1_000);
}

#[test]
fn sweep_frees_earliest_first_with_one_revision_per_record() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for (key, seconds) in [("c", 3), ("a", 1), ("b", 2), ("d", 60)] {
        shard.run(put_with(key, "v", Ttl::For(seconds * 1_000), Condition::None));
    }
    shard.put("e", "v");
    assert_eq!(shard.sweep_due(), Some(START + 1_000));
    shard.advance(5_000);
    assert_eq!(shard.sweep(2), swept(2, true));
    assert_eq!(shard.view().revision(), 8);
    assert!(shard.sweep_due().is_some_and(|due| due <= shard.now_ms), "more is due at once");
    assert_eq!(shard.usage(), (6, 2));
    assert_eq!(shard.sweep(2), swept(1, false));
    assert_eq!(shard.usage(), (4, 2));
    assert_eq!(shard.sweep_due(), Some(START + 60_000));
    assert_eq!(shard.sweep(2), swept(0, false));
    assert_eq!(shard.view().revision(), 9);
    let mut shard = shard.reopen();
    assert_eq!(shard.sweep_due(), Some(START + 60_000));
    shard.run(put_with("early", "v", Ttl::For(1_000), Condition::None));
    shard.advance(1_000);
    assert_eq!(shard.sweep(2), swept(1, false), "the cursor did not run ahead");
}

/// Without the cursor, each sweep would iterate over the LSM tombstones of all earlier sweeps. With a million of them, finding the first
/// row takes 24 to 171 ms.
#[test]
fn sweep_stores_its_cursor() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for key in ["a", "b", "c"] {
        shard.run(put_with(key, "v", Ttl::Until(START + 1_000), Condition::None));
    }
    shard.advance(1_000);
    shard.sweep(2);
    let row = |key| (Keyspace::Meta, keys::TTL_CURSOR.to_vec(), keys::ttl(START + 1_000, ACME, key));
    assert!(shard.dump().contains(&row("b")));
}

#[test]
fn simultaneous_expiries_are_swept_in_steps() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run_all(expiring(250));
    shard.advance(5_000);
    let steps = [(); 3].map(|()| shard.sweep(100));
    assert_eq!(steps, [swept(100, true), swept(100, true), swept(50, false)]);
    assert_eq!(shard.usage(), (0, 0));
    assert_eq!(shard.sweep_due(), None);
    let rows = shard.dump();
    assert!(
        rows.iter()
            .all(|(keyspace, ..)| !matches!(keyspace, Keyspace::Ttl | Keyspace::Records)),
        "nothing is left behind"
    );
}

#[test]
fn write_over_an_unswept_record_reports_its_expiry() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_with("a", "old", Ttl::For(1_000), Condition::None));
    shard.advance(1_000);
    shard.put("a", "new");
    assert_eq!(shard.view().change_counts().get(ChangeKind::Expire), 1);
}
