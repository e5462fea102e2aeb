//! Tests of range deletes: records are hidden immediately and reaped later.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering},
};

use super::*;
use crate::storage::Rows;

fn delete_range(prefix: &str) -> Command {
    let tenant = ACME;
    let prefix = prefix.to_owned();
    Command::delete_range(tenant, prefix)
}

/// Reaps up to `max_keys` records hidden by the oldest range delete, as the leader does.
fn reap(shard: &mut TestShard, max_keys: usize) -> Response {
    let hidden = shard
        .view()
        .hidden_keys(ACME, None, max_keys)
        .unwrap()
        .expect("a range delete is pending");
    shard.run(Command::reap_range(ACME, hidden, None))
}

/// Writes one record per key, 1,000 per write.
fn fill(shard: &mut TestShard<impl Store>, keys: impl Iterator<Item = String>) {
    let keys: Vec<_> = keys.collect();
    for keys in keys.chunks(1_000) {
        let operations = keys.iter().map(|key| Operation::Put(new_put(key, "v")));
        let write = Write::new(ACME, operations.collect());
        shard.run(Command::Write(write));
    }
}

fn deletions(shard: &TestShard) -> (u64, u64) {
    let changes = shard.view().change_counts();
    (changes.get(ChangeKind::Delete), changes.get(ChangeKind::Expire))
}

/// Returns the visible keys under `prefix`, and asserts that every read path agrees on them.
fn visible_keys(shard: &TestShard, prefix: &str) -> Vec<String> {
    let view = shard.view();
    let range = ScanRange {
        prefix: Some(prefix.to_owned()),
        ..ScanRange::default()
    };
    let (found, _) = page(&view, ACME, &range, max_items(100), shard.now_ms).unwrap();
    let keys: Vec<_> = found.into_iter().map(|(key, _)| key).collect();
    let candidates: Vec<_> = (0..10).map(|n| format!("{prefix}{n}")).collect();
    let mut many = RecordSink::default();
    view.get_many(ACME, &candidates, shard.now_ms, &|| true, &mut many).unwrap();
    assert_eq!(many.0.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>(), keys);
    for key in candidates {
        let found = view.get(ACME, &key, shard.now_ms).unwrap().is_some();
        assert_eq!(found, keys.contains(&key), "{key}");
        let cached = view.get_cached(ACME, &key, shard.now_ms).unwrap();
        assert!(cached.is_none_or(|record| record.is_some() == found), "{key} from memory");
    }
    keys
}

#[test]
fn reaped_range_leaves_no_rows() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for key in ["a", "a/0", "a/1", "a/2", "b"] {
        shard.put(key, "v");
    }
    shard.run(put_with("a/3", "v", Ttl::For(1_000), Condition::None));
    shard.advance(1_000);
    assert_eq!(shard.run(delete_range("a/")), range_deleted(8, 0, true));
    // The expired record was already absent: three deletions and one expiry.
    assert_eq!(reap(&mut shard, 10), range_deleted(8, 3, false));
    assert_eq!((deletions(&shard), shard.usage(), shard.view().revision()), ((3, 1), (4, 2), 12));
    let may_have = |shard: &TestShard, prefix: &str| shard.view().may_have_prefix(ACME, prefix, shard.now_ms).unwrap();
    assert!(may_have(&shard, "a") && !may_have(&shard, "a/"));

    assert_eq!(shard.run(delete_range("")), range_deleted(13, 0, true));
    assert!(!may_have(&shard, ""));
    assert_eq!(reap(&mut shard, 2), range_deleted(13, 2, false));
    shard.view().scrub().unwrap();
    let left = shard.dump();
    let left = left.iter().filter(|(keyspace, ..)| *keyspace != Keyspace::Meta);
    assert_eq!(
        left.map(|(keyspace, ..)| *keyspace).collect::<Vec<_>>(),
        [Keyspace::Tenants, Keyspace::Usage]
    );
}

/// A record hidden by a range delete is absent for every read and write, also after a restart.
#[test]
fn deleted_range_is_hidden_before_it_is_reaped() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    fill(&mut shard, (0..10).map(|n| format!("a/{n}")));
    shard.run(delete_range("a/"));
    let mut shard = shard.reopen();
    assert_eq!(visible_keys(&shard, "a/"), [""; 0]);
    assert_eq!(shard.usage().1, 10, "they count against the quota until reaped");

    assert_eq!(shard.run(delete("a/3")), deleted(None));
    assert_eq!(shard.run(put_with("a/4", "new", Ttl::Never, Condition::Present)), unmet(0));
    let response = shard.run(put_with("a/5", "new", Ttl::Never, Condition::Absent));
    let written = accepted(&response);
    assert!(written.created);
    let record = shard.view().get(ACME, "a/5", shard.now_ms).unwrap().unwrap();
    assert_eq!(record.create_revision, written.revision);
    let guarded = Write {
        checks: vec![check("a/6", Condition::Present)],
        ..Write::single(ACME, Operation::Put(new_put("a/7", "v")))
    };
    assert_eq!(
        shard.run(Command::Write(guarded)),
        not_written(WritePart::Check(0), Refusal::PreconditionFailed { current: 0 })
    );
    assert_eq!(visible_keys(&shard, "a/"), ["a/5"]);
    // Writes removed three records and replaced one. All ten count as deleted.
    assert_eq!(reap(&mut shard, 10), range_deleted(12, 10, false));
}

/// The key invariant: a record written after a range delete survives every reap step, also across restarts.
#[test]
fn record_written_after_a_range_delete_survives() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    fill(&mut shard, (0..10).map(|n| format!("a/{n}")));
    assert_eq!(shard.run(delete_range("a/")), range_deleted(12, 0, true));
    let mut kept = BTreeSet::new();
    let mut writes = 0;
    let mut steps = 0;
    for key in ["a/0", "a/1", "a/9", "a/4", "a/2"] {
        shard.put(key, "new");
        kept.insert(key.to_owned());
        writes += 1;
        // A write lands between listing the hidden keys and reaping them.
        let hidden = shard.view().hidden_keys(ACME, None, 1 + steps % 2).unwrap().unwrap();
        if let Some(next) = hidden.keys.first().cloned() {
            shard.put(&next, "newer");
            kept.insert(next);
            writes += 1;
        }
        let response = shard.run(Command::reap_range(ACME, hidden, None));
        assert!(matches!(response, Response::RangeDeleted(_)), "{response:?}");
        steps += 1;
        shard = shard.reopen();
        assert!(visible_keys(&shard, "a/").iter().eq(&kept), "after step {steps}: {kept:?}");
        shard.view().scrub().unwrap();
    }
    while shard.view().hides_records(ACME) {
        reap(&mut shard, 2);
    }
    assert!(visible_keys(&shard, "a/").iter().eq(&kept));
    assert_eq!(shard.usage().1, kept.len() as u64);
    // One revision each for the tenant, the ten puts, the ten deletions, the range delete and the later writes.
    assert_eq!(shard.view().revision(), 1 + 10 + 10 + 1 + writes);
}

/// Several reaps are prepared from the same view. One that is applied later undoes no progress.
#[test]
fn stale_reap_changes_nothing() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    fill(&mut shard, (0..4).map(|n| format!("a/{n}")));
    shard.run(delete_range("a/"));
    let hidden = |shard: &TestShard, max_keys| shard.view().hidden_keys(ACME, None, max_keys).unwrap().unwrap();
    let short = hidden(&shard, 1);
    let long = hidden(&shard, 3);
    let whole = hidden(&shard, 4);
    assert_eq!(shard.run(Command::reap_range(ACME, long.clone(), None)), range_deleted(6, 3, true));
    assert_eq!(shard.run(Command::reap_range(ACME, short, None)), range_deleted(6, 3, true));
    assert_eq!(hidden(&shard, 4).keys, ["a/3"]);
    shard.put("a/0", "new");
    assert_eq!(shard.run(Command::reap_range(ACME, whole, None)), range_deleted(6, 4, false));
    let revision = shard.view().revision();
    assert_eq!(shard.run(Command::reap_range(ACME, long, None)), swept(0, false));
    assert_eq!(
        (visible_keys(&shard, "a/"), shard.view().revision()),
        (vec!["a/0".to_owned()], revision)
    );
}

/// A hidden record that expires before it is reaped counts as deleted. One that expired before the range delete counts as expired.
#[test]
fn earlier_of_delete_and_expiry_is_reported() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("a/0", "v");
    shard.run(put_with("a/1", "v", Ttl::For(1_000), Condition::None));
    shard.run(put_with("a/2", "v", Ttl::For(2_000), Condition::None));
    shard.advance(1_000);
    shard.run(delete_range("a/"));
    shard.advance(1_000);
    assert_eq!(shard.sweep(10), swept(2, false), "a sweep may remove them first");
    assert_eq!(deletions(&shard), (1, 1));
    assert_eq!(reap(&mut shard, 10), range_deleted(5, 2, false));
    assert_eq!((deletions(&shard), shard.usage()), ((2, 1), (0, 0)));
}

#[test]
fn pending_range_deletes_are_bounded_and_removed_with_the_tenant() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    fill(&mut shard, (0..20).map(|n| format!("{n:02}")));
    for n in 0..16 {
        assert!(matches!(shard.run(delete_range(&format!("{n:02}"))), Response::RangeDeleted(_)));
    }
    let revision = shard.view().revision();
    let refusal = Refusal::TooManyRangeDeletes { limit: 16 };
    assert_eq!(shard.run(delete_range("17")), refused(refusal));
    assert_eq!(shard.view().revision(), revision);
    assert_eq!(shard.view().range_backlog(ACME, 22 + 1).unwrap().records, 1);
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(shard.reap(100), swept(20, false));
    assert!(!shard.view().hides_records(ACME));
    let mut shard = shard.reopen();
    assert_eq!(shard.run(delete_range("")), refused(Refusal::TenantUnknown));
    assert!(shard.dump().iter().all(|(keyspace, ..)| *keyspace == Keyspace::Meta));
}

/// Counts point reads (index 0) and range reads (index 1).
struct CountingReader(Arc<dyn Reader>, Arc<[AtomicUsize; 2]>);

impl Reader for CountingReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.1[0].fetch_add(1, Ordering::Relaxed);
        self.0.get(keyspace, key)
    }

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows {
        self.1[1].fetch_add(1, Ordering::Relaxed);
        self.0.range(keyspace, range, direction)
    }
}

/// Applying an entry blocks every member, so the cost of a range delete must not depend on how many records it covers or how many were
/// deleted there before.
#[test]
fn range_delete_entries_never_scan_the_store() {
    const KEYS: usize = 12_000;
    let read = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let written = Arc::new(AtomicUsize::new(0));
    let reads = Arc::clone(&read);
    let writes = Arc::clone(&written);
    let directory = tempfile::tempdir().unwrap();
    let store = HookedStore {
        store: FjallStore::open(directory.path()).unwrap(),
        write: move |store: &mut FjallStore, batch: Vec<storage::RowWrite>| {
            writes.fetch_add(batch.len(), Ordering::Relaxed);
            store.write(batch)
        },
        read: move |inner: Arc<dyn Reader>| -> Arc<dyn Reader> { Arc::new(CountingReader(inner, Arc::clone(&reads))) },
    };
    let mut shard = TestShard::from_store(store, directory);
    shard.run(put_tenant("acme", TenantLimits::default()));
    fill(&mut shard, (0..KEYS).map(|n| format!("a/{n:06}")));
    let mut cost = |command: Command| {
        let take = |count: &AtomicUsize| count.swap(0, Ordering::Relaxed);
        let _before = (take(&read[0]), take(&read[1]), take(&written));
        let Response::RangeDeleted(progress) = shard.run(command) else {
            panic!()
        };
        let view = shard.view();
        (progress, view, take(&read[0]), take(&read[1]), take(&written))
    };
    let (progress, view, reads, ranges, writes) = cost(delete_range("a/"));
    assert!(
        progress.more && reads == 0 && ranges == 0 && writes < 10,
        "{reads} rows and {ranges} ranges read, {writes} written"
    );
    let backlog = view.range_backlog(ACME, progress.revision).unwrap();
    assert_eq!((backlog.records, backlog.more), (10_000, true));

    let hidden = view.hidden_keys(ACME, None, 500).unwrap().unwrap();
    let (progress, _, reads, ranges, writes) = cost(Command::reap_range(ACME, hidden, None));
    assert_eq!((progress.deleted, progress.more, reads, ranges), (500, true, 500, 0));
    assert!(writes < 510, "{writes}");
}
