//! What is remembered is bounded, and the last thing that was read is always remembered.

use super::*;

const CACHE: TenantId = TenantId(1);

#[test]
fn reads_are_in_order_by_revision_and_then_as_they_came() {
    let recency = Recency::default();
    recency.read(CACHE, "late", 7, false);
    recency.read(CACHE, "a", 5, false);
    recency.read(CACHE, "b", 5, false);
    let used = |key| recency.last_read(CACHE, key).unwrap();
    assert!(used("a") < used("b") && used("b") < used("late"));
    assert!(Used::written(5) < used("a") && used("b") < Used::written(6));
    recency.read(CACHE, "a", 5, false);
    assert!(used("b") < used("a"));
    recency.read(CACHE, "late", 1, false);
    assert!(used("a") < used("late"), "a member that is behind makes nothing older");
    assert_eq!(recency.last_read(TenantId(2), "a"), None);
}

#[test]
fn many_keys_are_bounded_for_a_tenant_and_for_all() {
    let recency = Recency::default();
    let long = |number: usize| format!("{number:02000}");
    for tenant in 1..=20 {
        for number in 0..3_000 {
            recency.read(TenantId(tenant), &long(number), 1, true);
            let (bytes, untold) = recency.bytes();
            assert!(bytes <= MEMBER_BYTES && untold <= UNTOLD_BYTES + 2_100, "{bytes} {untold}");
        }
        assert!(recency.last_read(TenantId(tenant), &long(2_999)).is_some());
        assert!(
            recency.last_read(TenantId(tenant), &long(0)).is_none(),
            "more than a tenant may have"
        );
    }
    // Each tenant is told of, and nothing twice.
    let told = recency.untold();
    let tenants: std::collections::BTreeSet<_> = told.iter().map(|read| read.tenant.0).collect();
    assert_eq!(tenants.len(), 16, "so many have room");
    assert!(recency.untold().is_empty() && !recency.has_untold());
}

#[test]
fn some_thousand_keys_are_remembered_whatever_else_is_read() {
    let recency = Recency::default();
    let key = |number: usize| format!("users/{number:08}");
    for number in 0..10_000 {
        recency.read(CACHE, &key(number), 1, false);
    }
    for number in 0..100_000 {
        recency.read(TenantId(2), &key(number), 1, false);
    }
    assert!((0..10_000).all(|number| recency.last_read(CACHE, &key(number)).is_some()));
}
