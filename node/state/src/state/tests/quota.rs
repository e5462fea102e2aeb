//! Tests of quotas and usage counters.

use super::*;

fn storage_quota(quota: u64) -> TenantLimits {
    limits(|limits| limits.quota_storage = quota)
}

#[test]
fn storage_quota_is_exact_to_the_byte() {
    let mut shard = TestShard::with_tenant(storage_quota(10));
    accepted(&shard.put("abc", "1234567"));
    assert_eq!(shard.usage(), (10, 1));
    assert_eq!(shard.put("d", ""), over_storage_quota(10, 10, 11, false));
    assert_eq!(shard.value("d"), None);
    assert_eq!(shard.put("abc", "12345678"), over_storage_quota(10, 10, 11, false));
    assert_eq!(shard.value("abc").as_deref(), Some("1234567"), "nothing is written");
    // An overwrite that does not grow passes.
    assert!(!accepted(&shard.put("abc", "7654321")).created);
    assert_eq!(shard.usage(), (10, 1));
}

#[test]
fn lowered_quota_refuses_growth_and_allows_shrinking() {
    let mut shard = TestShard::with_tenant(storage_quota(100));
    shard.put("a", &"x".repeat(49));
    shard.put("b", &"x".repeat(49));
    shard.run(put_tenant("acme", storage_quota(20)));
    assert_eq!(shard.put("a", &"x".repeat(50)), over_storage_quota(20, 100, 101, false));
    accepted(&shard.put("a", &"y".repeat(49)));
    // Still over the quota, but smaller.
    accepted(&shard.put("a", &"y".repeat(9)));
    assert_eq!(shard.usage(), (60, 2));
    assert_eq!(shard.run(delete("b")), deleted(Some(7)));
    assert_eq!(shard.usage(), (10, 1));
}

#[test]
fn metadata_is_charged_and_the_media_type_is_not() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let put = Put {
        content_type: Some("application/octet-stream".to_owned()),
        metadata: vec![("ab".to_owned(), "cde".to_owned())],
        ..new_put("é", "12345")
    };
    shard.run(put_to(ACME, put));
    assert_eq!(shard.usage(), (2 + 5 + 5, 1));
    let shard = shard.reopen();
    assert_eq!(shard.usage(), (12, 1));
}

#[test]
fn key_quota_counts_live_keys() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_keys = 2));
    shard.run(put_with("a", "1", Ttl::For(1_000), Condition::None));
    shard.put("b", "1");
    assert_eq!(shard.put("c", "1"), over_key_quota(2, false));
    assert!(!accepted(&shard.put("b", "2")).created);
    shard.advance(1_000);
    assert_eq!(shard.usage().1, 1);
    // An expired key frees its slot immediately, even before it is swept.
    assert!(accepted(&shard.put("c", "1")).created);
    assert_eq!(shard.put("a", "2"), over_key_quota(2, false));
    assert_eq!(shard.usage().1, 2);
    shard.sweep(10);
    assert_eq!(shard.usage(), (4, 2));
}

#[test]
fn refusal_reports_whether_a_sweep_would_help() {
    let mut shard = TestShard::with_tenant(storage_quota(10));
    shard.run(put_with("a", "1234", Ttl::For(1_000), Condition::None));
    assert_eq!(shard.put("b", "12345"), over_storage_quota(10, 5, 11, false));
    shard.advance(1_000);
    assert_eq!(shard.put("b", "12345"), over_storage_quota(10, 5, 11, true));
    assert_eq!(
        shard.put("a", "1234567890"),
        over_storage_quota(10, 5, 11, false),
        "the write itself frees the expired row that it replaces"
    );
    assert_eq!(shard.sweep(10), swept(1, false));
    accepted(&shard.put("b", "12345"));
    assert_eq!(shard.usage(), (6, 1));
}

#[test]
fn overwriting_an_expired_record_frees_its_bytes_and_expiry_row() {
    let mut shard = TestShard::with_tenant(storage_quota(10));
    let old = accepted(&shard.run(put_with("a", "123456789", Ttl::For(1_000), Condition::None)));
    shard.advance(5_000);
    let new = accepted(&shard.run(put_with("a", "987654321", Ttl::For(60_000), Condition::Absent)));
    assert!(new.created && new.revision > old.revision, "{new:?}");
    let record = shard.view().get(ACME, "a", shard.now_ms).unwrap().unwrap();
    assert_eq!(
        (record.create_revision, record.created_at_ms),
        (new.revision, START + 5_000),
        "it is a new record"
    );
    assert_eq!(shard.usage(), (10, 1));
    assert_eq!(shard.sweep(10), swept(0, false));
    assert_eq!(shard.value("a").as_deref(), Some("987654321"));
    let ttl_rows = shard.dump().into_iter().filter(|(keyspace, ..)| *keyspace == Keyspace::Ttl).count();
    assert_eq!(ttl_rows, 1);
}

/// Records the keyspace of every read.
struct RecordingReader {
    reader: Arc<dyn Reader>,
    log: ReadLog,
}

type ReadLog = Arc<std::sync::Mutex<Vec<Keyspace>>>;

impl Reader for RecordingReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.log.lock().unwrap().push(keyspace);
        self.reader.get(keyspace, key)
    }

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> storage::Rows {
        self.log.lock().unwrap().push(keyspace);
        self.reader.range(keyspace, range, direction)
    }
}

/// Also returns a function that takes the keyspaces of the reads so far.
pub(super) fn recording_shard() -> (TestShard<impl Store>, impl Fn() -> Vec<Keyspace>) {
    let log = ReadLog::default();
    let shared_log = Arc::clone(&log);
    let directory = tempfile::tempdir().unwrap();
    let store = HookedStore {
        store: FjallStore::open(directory.path()).unwrap(),
        write: |store: &mut FjallStore, batch: Vec<storage::RowWrite>| store.write(batch),
        read: move |reader: Arc<dyn Reader>| -> Arc<dyn Reader> {
            let log = Arc::clone(&shared_log);
            Arc::new(RecordingReader { reader, log })
        },
    };
    (TestShard::from_store(store, directory), move || {
        std::mem::take(&mut *log.lock().unwrap())
    })
}

/// A write always reads the record that it replaces. The tenant's usage is in memory.
#[test]
fn quota_check_does_not_read_the_store() {
    let (mut shard, reads) = recording_shard();
    shard.run(put_tenant("acme", storage_quota(10)));
    reads();
    accepted(&shard.put("abc", "1234567"));
    assert_eq!(reads(), [Keyspace::Records], "a new key that fits");
    assert_eq!(shard.put("d", ""), over_storage_quota(10, 10, 11, false));
    assert_eq!(reads(), [Keyspace::Records], "a new key that is refused");
    // The check that the data port runs before it proposes a write.
    let view = shard.view();
    let tenant = view.tenant("acme").unwrap();
    assert!(view.check_quota(&tenant, 1).is_err() && view.check_quota(&tenant, 0).is_ok());
    assert_eq!(reads(), []);
}
