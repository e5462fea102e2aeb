//! Tests of the ordering and the memory limits of read tracking.

use super::*;

const CACHE: TenantId = TenantId(1);

#[test]
fn reads_are_ordered_by_revision_then_arrival() {
    let recency = ReadRecency::default();
    recency.record(CACHE, "late", 7, false);
    recency.record(CACHE, "a", 5, false);
    recency.record(CACHE, "b", 5, false);
    let used = |key| recency.last_read(CACHE, key).unwrap();
    assert!(used("a") < used("b") && used("b") < used("late"));
    assert!(AccessTime::written(5) < used("a") && used("b") < AccessTime::written(6));
    recency.record(CACHE, "a", 5, false);
    assert!(used("b") < used("a"));
    recency.record(CACHE, "late", 1, false);
    assert!(used("a") < used("late"), "a read on a lagging member must not make a key older");
    assert_eq!(recency.last_read(TenantId(2), "a"), None);
}

#[test]
fn memory_is_bounded_per_tenant_and_in_total() {
    let recency = ReadRecency::default();
    let long = |number: usize| format!("{number:02000}");
    for tenant in 1..=20 {
        for number in 0..3_000 {
            recency.record(TenantId(tenant), &long(number), 1, true);
            let (bytes, unreported) = recency.bytes();
            assert!(
                bytes <= MAX_TOTAL_BYTES && unreported <= MAX_REPORT_BYTES + 2_100,
                "{bytes} {unreported}"
            );
        }
        assert!(recency.last_read(TenantId(tenant), &long(2_999)).is_some());
        assert!(
            recency.last_read(TenantId(tenant), &long(0)).is_none(),
            "the oldest key exceeds the tenant's limit"
        );
    }
    // Reports are shared among tenants, and nothing is reported twice.
    let reported = recency.take_unreported();
    let tenants: std::collections::BTreeSet<_> = reported.iter().map(|read| read.tenant.0).collect();
    assert_eq!(tenants.len(), 16, "the report limit fits 16 tenants");
    assert!(recency.take_unreported().is_empty() && !recency.has_unreported());
}

#[test]
fn reads_survive_heavy_traffic_from_another_tenant() {
    let recency = ReadRecency::default();
    let key = |number: usize| format!("users/{number:08}");
    for number in 0..10_000 {
        recency.record(CACHE, &key(number), 1, false);
    }
    for number in 0..100_000 {
        recency.record(TenantId(2), &key(number), 1, false);
    }
    assert!((0..10_000).all(|number| recency.last_read(CACHE, &key(number)).is_some()));
}
