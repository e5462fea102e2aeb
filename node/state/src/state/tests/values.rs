//! Tests of large values, which are stored separately from their headers and written and removed with them.

use super::*;
use crate::state::snapshot::{SnapshotError, SnapshotStream};

fn large(fill: &str) -> String {
    fill.repeat(MAX_INLINE_BYTES + 1)
}

/// Returns the keys whose values are stored separately.
fn separate_keys(shard: &TestShard) -> Vec<String> {
    let rows = shard.view().rows(Keyspace::Values).map(Result::unwrap);
    rows.map(|(key, _)| keys::parse_record(&key).unwrap().1.to_owned()).collect()
}

#[test]
fn values_above_the_inline_limit_are_stored_separately() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("at", &"v".repeat(MAX_INLINE_BYTES));
    shard.put("empty", "");
    assert_eq!(separate_keys(&shard), [] as [&str; 0]);
    shard.put("above", &large("v"));
    assert_eq!(separate_keys(&shard), ["above"]);
    let shard = shard.reopen();
    assert_eq!(shard.value("above"), Some(large("v")));
    assert_eq!(shard.value("at"), Some("v".repeat(MAX_INLINE_BYTES)));
    assert_eq!(shard.value("empty"), Some(String::new()));
    shard.view().scrub().unwrap();
}

/// Removing or replacing a record never leaks or loses a value.
#[test]
fn value_is_removed_with_its_record() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("replaced", &large("a"));
    shard.put("replaced", &large("b"));
    assert_eq!(shard.value("replaced"), Some(large("b")));
    shard.put("shrunk", &large("a"));
    shard.put("shrunk", "small");
    shard.put("grown", "small");
    shard.put("grown", &large("a"));
    shard.put("deleted", &large("a"));
    shard.run(delete("deleted"));
    for key in ["swept", "swept by name", "refreshed"] {
        shard.run(put_with(key, &large("a"), Ttl::For(1_000), Condition::None));
    }
    assert_eq!(separate_keys(&shard), ["grown", "refreshed", "replaced", "swept", "swept by name"]);
    shard.advance(1_000);
    shard.run(sweep_tenant(ACME, ["swept by name"], 1 << 20));
    shard.put("refreshed", "small");
    shard.sweep(100);
    assert_eq!(separate_keys(&shard), ["grown", "replaced"]);
    let expected: u64 = ["shrunk", "grown", "replaced", "refreshed"]
        .map(|key| key.len() as u64)
        .iter()
        .sum();
    assert_eq!(shard.usage(), (expected + 2 * (MAX_INLINE_BYTES as u64 + 1) + 10, 4));
    let mut shard = shard.reopen();
    shard.view().scrub().unwrap();
    shard.run(delete_tenant("acme", "uid-1"));
    shard.reap(100);
    assert_eq!(separate_keys(&shard), [] as [&str; 0]);
}

#[test]
fn old_view_keeps_its_value() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("k", &large("a"));
    let now_ms = shard.now_ms;
    let before = shard.view();
    let value = |view: &View| view.get(ACME, "k", now_ms).unwrap().map(|record| record.value);
    let cached = |view: &View| view.get_cached(ACME, "k", now_ms).unwrap().flatten().map(|record| record.value);
    assert_eq!(cached(&before), Some(Bytes::from(large("a"))), "a recent write is cached");
    shard.put("k", &large("b"));
    assert_eq!(cached(&before), None);
    assert_eq!(value(&before), Some(Bytes::from(large("a"))));
    assert_eq!(cached(&shard.view()), Some(Bytes::from(large("b"))));
    let between = shard.view();
    shard.put("k", "small");
    assert_eq!(value(&between), Some(Bytes::from(large("b"))));
    assert_eq!(cached(&shard.view()), Some(Bytes::from("small")));
    let very_large = "c".repeat(1 << 20);
    shard.put("k", &very_large);
    assert_eq!(
        shard.view().get_cached(ACME, "k", now_ms).unwrap(),
        None,
        "too large to cache, so it is read from the store"
    );
    assert_eq!(value(&shard.view()), Some(Bytes::from(very_large)));
    shard.run(delete("k"));
    assert_eq!(value(&shard.view()), None);
}

/// A page reads a large value only if it includes the record, and counts those bytes against its limit.
#[test]
fn page_of_large_values_ends_at_its_byte_limit() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for n in 0..10 {
        shard.put(&format!("k{n}"), &large("v"));
    }
    let limits = ScanLimits {
        items: 100,
        rows: 100,
        read_bytes: 3 * (MAX_INLINE_BYTES as u64 + 1),
    };
    let (records, next) = page(&shard.view(), ACME, &ScanRange::default(), limits, shard.now_ms).unwrap();
    assert_eq!(records.len(), 3);
    assert!(records.iter().all(|(_, record)| record.value == large("v")));
    assert_eq!(next.as_deref(), Some("k2"));
}

/// The digest covers only headers. A damaged value is detected when it is read, and is neither returned nor sent in a snapshot.
#[test]
fn damaged_value_is_neither_served_nor_streamed() {
    let mut damaged = large("v").into_bytes();
    damaged[700] ^= 1;
    for (change, reason) in [
        (Some(damaged), "a value does not match its hash"),
        (Some(b"short".to_vec()), "a value has 5 bytes, expected 1025"),
        (None, "the value of a record is missing"),
    ] {
        let mut shard = TestShard::with_tenant(TenantLimits::default());
        shard.run_all(["a", "b", "c"].map(|key| put(key, &large("v"))));
        let digest = shard.view().digest();
        let shard = shard.with_damaged_row(Keyspace::Values, keys::record(ACME, "b"), change);
        let view = shard.view();
        let error = view.get(ACME, "b", START).unwrap_err();
        assert!(error.is_damage() && error.to_string().contains(reason), "{error}");
        // The rows are cached after the first read.
        assert_eq!(view.get_cached(ACME, "b", START).unwrap(), None);
        assert!(view.get(ACME, "b", START).unwrap_err().is_damage());
        assert!(view.get(ACME, "a", START).unwrap().is_some(), "other records are unaffected");
        assert!(page(&view, ACME, &ScanRange::default(), max_items(9), START).is_err());
        view.scrub().unwrap();
        assert_eq!(view.digest(), digest);
        let sent: Vec<_> = SnapshotStream::new(view, ORIGIN).unwrap().collect();
        let Some(Err(SnapshotError::Store(error))) = sent.last() else {
            panic!("the stream did not fail")
        };
        assert!(
            error.to_string().contains(reason) || error.to_string().contains("is missing"),
            "{error}"
        );
    }
}

/// Different values yield different digests, even though the digest does not cover the value rows.
#[test]
fn digest_depends_on_large_values() {
    let digest = |value: &str| {
        let mut shard = TestShard::with_tenant(TenantLimits::default());
        shard.put("k", value);
        shard.view().digest()
    };
    assert_eq!(digest(&large("a")), digest(&large("a")));
    assert_ne!(digest(&large("a")), digest(&large("b")));
}

/// Every change of a record is reported once, with its revision. No-ops are not reported.
#[test]
fn changes_are_counted_by_kind() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_keys = 4));
    let counts = |shard: &TestShard| ChangeKind::ALL.map(|kind| shard.view().change_counts().get(kind));
    assert_eq!(counts(&shard), [0; 4]);
    shard.put("a", "1");
    shard.put("a", "2");
    for key in ["x", "y", "z"] {
        shard.run(put_with(key, "v", Ttl::For(1_000), Condition::None));
    }
    assert!(matches!(shard.put("fifth", "v"), Response::Refused(_)));
    shard.run(delete("absent"));
    shard.run(delete("a"));
    assert_eq!(counts(&shard), [5, 1, 0, 0]);
    shard.advance(1_000);
    shard.run(sweep_tenant(ACME, ["x"], 1 << 20));
    assert_eq!(counts(&shard), [5, 1, 1, 0]);
    shard.sweep(100);
    assert_eq!(counts(&shard), [5, 1, 3, 0]);
    shard.put("b", "v");
    shard.run(delete_tenant("acme", "uid-1"));
    shard.reap(100);
    assert_eq!(counts(&shard), [6, 1, 3, 0], "reaping a deleted tenant reports no changes");
    assert_eq!(counts(&shard.reopen()), [0; 4], "counts start at zero after a restart");
}
