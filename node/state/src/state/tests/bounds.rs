//! Tests that the rows, bytes and memory used by one entry or one batch are bounded.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicUsize, Ordering},
};

use super::*;
use crate::storage::{Row, Rows};

const MIB: usize = 1 << 20;

/// Counts the bytes read from the store and the value bytes held in memory.
#[derive(Default)]
struct Meter {
    read: AtomicUsize,
    held: AtomicUsize,
    peak_held: AtomicUsize,
}

struct HeldBytes(Bytes, Arc<Meter>);

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.1.held.fetch_sub(self.0.len(), Ordering::Relaxed);
    }
}

impl Meter {
    fn track(self: &Arc<Self>, value: Bytes) -> Bytes {
        self.read.fetch_add(value.len(), Ordering::Relaxed);
        let held = self.held.fetch_add(value.len(), Ordering::Relaxed) + value.len();
        self.peak_held.fetch_max(held, Ordering::Relaxed);
        Bytes::from_owner(HeldBytes(value, Arc::clone(self)))
    }

    /// Returns and resets the bytes read and the peak bytes held.
    fn take(&self) -> (usize, usize) {
        (self.read.swap(0, Ordering::Relaxed), self.peak_held.swap(0, Ordering::Relaxed))
    }
}

struct MeteredReader {
    inner: Arc<dyn Reader>,
    meter: Arc<Meter>,
}

impl Reader for MeteredReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.inner.get(keyspace, key)?.map(|value| self.meter.track(value)))
    }

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows {
        let meter = Arc::clone(&self.meter);
        let track_row = move |row: Result<Row, StoreError>| {
            row.map(|(key, value)| {
                meter.read.fetch_add(key.len(), Ordering::Relaxed);
                (key, meter.track(value))
            })
        };
        Box::new(self.inner.range(keyspace, range, direction).map(track_row))
    }
}

/// Creates a shard with the tenant `acme` and a meter on its reads.
fn metered_shard() -> (TestShard<impl Store>, Arc<Meter>) {
    let directory = tempfile::tempdir().unwrap();
    let meter = Arc::new(Meter::default());
    let reader_meter = Arc::clone(&meter);
    let store = HookedStore {
        store: FjallStore::open(directory.path()).unwrap(),
        write: FjallStore::write,
        read: move |inner: Arc<dyn Reader>| -> Arc<dyn Reader> {
            let meter = Arc::clone(&reader_meter);
            Arc::new(MeteredReader { inner, meter })
        },
    };
    let mut shard = TestShard::from_store(store, directory);
    let limits = limits(|limits| {
        limits.max_value_size = 8 << 20;
        limits.max_metadata_size = 8 << 20;
    });
    shard.run(put_tenant("acme", limits));
    (shard, meter)
}

/// Repeats `command` until no work is left and returns the number of rows removed by each run. Asserts that a run reads at most the byte
/// limit plus one value, and holds at most one value plus overhead.
fn run_to_completion(shard: &mut TestShard<impl Store>, meter: &Meter, command: &Command, value_bytes: usize) -> Vec<u32> {
    let mut steps = Vec::new();
    loop {
        meter.take();
        let Response::Swept { removed, more } = shard.run(command.clone()) else {
            panic!("{command:?}")
        };
        let (read, held) = meter.take();
        let slack = 64 << 10;
        assert!(
            read <= WorkLimit::STEP.bytes as usize + value_bytes + slack,
            "one entry read {read} bytes"
        );
        assert!(held <= value_bytes + slack, "one entry held {held} bytes at once");
        steps.push(removed);
        if !more {
            shard.view().scrub().unwrap();
            return steps;
        }
    }
}

const REAP: Command = Command::Reap { limit: WorkLimit::STEP };
const SWEEP: Command = Command::Sweep { limit: WorkLimit::STEP };

/// Returns puts of records with large headers. The byte limit counts bytes read, and only headers are read.
fn large_headers(count: u64, bytes: usize, ttl: Ttl) -> impl Iterator<Item = Command> {
    (0..count).map(move |n| {
        let metadata = vec![("m".to_owned(), "v".repeat(bytes))];
        let put = new_put(&format!("k{n}"), "");
        put_to(ACME, Put { metadata, ttl, ..put })
    })
}

#[test]
fn reap_and_sweep_read_bounded_bytes_one_header_at_a_time() {
    let (mut shard, meter) = metered_shard();
    shard.run_all(large_headers(7, MIB, Ttl::Never));
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(run_to_completion(&mut shard, &meter, &REAP, MIB), [2, 2, 2, 1]);

    let (mut shard, meter) = metered_shard();
    shard.run_all(large_headers(5, MIB, Ttl::For(1_000)));
    shard.advance(1_000);
    assert_eq!(run_to_completion(&mut shard, &meter, &SWEEP, MIB), [2, 2, 1]);
}

#[test]
fn header_above_the_byte_limit_is_reaped_in_its_own_step() {
    let (mut shard, meter) = metered_shard();
    shard.run_all(large_headers(3, 4 * MIB, Ttl::Never));
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(run_to_completion(&mut shard, &meter, &REAP, 4 * MIB), [1, 1, 1, 0]);
}

#[test]
fn reap_is_bounded_in_rows_and_tenant_tombstones() {
    let (mut shard, meter) = metered_shard();
    shard.run_all((0..1_200).map(|n| put(&format!("k{n:04}"), "v")));
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(run_to_completion(&mut shard, &meter, &REAP, 0), [500, 500, 200]);
    for n in 0..12 {
        let name = format!("empty-{n}");
        shard.run(put_tenant(&name, TenantLimits::default()));
        shard.run(delete_tenant(&name, "uid-1"));
    }
    assert_eq!([shard.reap(6), shard.reap(6)], [swept(0, true), swept(0, false)]);
}

/// Applies the commands and returns how many of them were in the first batch.
fn first_batch_len(shard: &mut TestShard<impl Store>, commands: impl IntoIterator<Item = Command>) -> usize {
    let mut entries: VecDeque<_> = commands.into_iter().map(|command| shard.entry(command)).collect();
    let len = shard.machine.apply_next_batch(&mut entries).unwrap().len();
    shard.machine.apply(entries.into()).unwrap();
    len
}

#[test]
fn batch_is_bounded_by_work_not_by_entry_count() {
    let (mut shard, _) = metered_shard();
    let values = |bytes| (0..10).map(move |n| put(&format!("k{n}"), &"v".repeat(bytes)));
    assert_eq!(first_batch_len(&mut shard, values(4 * MIB)), 4);
    // Overwriting a large value does not read it, but overwriting a large header does.
    assert_eq!(first_batch_len(&mut shard, values(1)), 10);
    assert_eq!(first_batch_len(&mut shard, large_headers(10, 4 * MIB, Ttl::Never)), 4);
    assert_eq!(first_batch_len(&mut shard, values(1)), 4);

    shard.run_all(expiring(8_000));
    shard.advance(5_000);
    let sweeps = first_batch_len(&mut shard, std::iter::repeat_n(SWEEP, 100));
    assert!((1..=5).contains(&sweeps), "{sweeps} sweeps in one batch");
    assert_eq!(shard.usage().1, 10);
    shard.view().scrub().unwrap();
}

/// A page sink that collects keys and needs no values.
#[derive(Default)]
struct KeySink(Vec<String>);

impl PageSink for KeySink {
    fn needs_values(&self) -> bool {
        false
    }

    fn add(&mut self, key: &str, _: &Record) -> bool {
        self.0.push(key.to_owned());
        true
    }
}

/// Sweeps, reaps, key-only scans, key counts, overwrites and scrubs read only headers, regardless of value size.
#[test]
fn background_work_and_limits_never_read_a_large_value() {
    const RECORDS: usize = 200;
    const BYTES_PER_RECORD: usize = 2 << 10;
    let (mut shard, meter) = metered_shard();
    let value = "v".repeat(MIB);
    for n in 0..RECORDS {
        let ttl = if n % 2 == 0 { Ttl::For(1_000) } else { Ttl::Never };
        shard.run(put_with(&format!("k{n:03}"), &value, ttl, Condition::None));
    }
    let read = |records: usize, what: &str| {
        let (read, _) = meter.take();
        // The allowance covers the tables, cursors and expiry rows that are read along with the headers.
        assert!(read <= records * BYTES_PER_RECORD, "{what}: {read} bytes for {records} records");
    };
    meter.take();
    let view = shard.view();
    let mut keys = KeySink::default();
    let end = view.scan(ACME, &ScanRange::default(), max_items(1_000), shard.now_ms, &|| true, &mut keys);
    assert_eq!((end.unwrap(), keys.0.len()), (PageEnd::Complete, RECORDS));
    read(RECORDS, "a page of keys");
    assert_eq!(view.used(ACME, shard.now_ms).unwrap().keys, RECORDS as u64);
    assert_eq!(view.used(ACME, shard.now_ms + 1_000).unwrap().keys, RECORDS as u64 / 2);
    read(RECORDS, "a count");
    view.scrub().unwrap();
    read(RECORDS, "a scrub");
    drop(view);
    shard.put("k001", &value);
    shard.put("k003", "small");
    shard.run(delete("k005"));
    read(3, "replacements");
    shard.advance(1_000);
    assert_eq!(shard.run(SWEEP), swept(RECORDS as u32 / 2, false));
    read(RECORDS / 2, "a sweep");
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(shard.run(REAP), swept(RECORDS as u32 / 2 - 1, false));
    read(RECORDS / 2, "a reap");
    for keyspace in [Keyspace::Records, Keyspace::Values, Keyspace::Ttl] {
        assert_eq!(shard.view().rows(keyspace).count(), 0, "{keyspace:?}");
    }
}

/// Records that expire together are absent immediately. Each entry counts a bounded number of them, the same on every member.
#[test]
fn simultaneous_expiries_are_counted_in_steps() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_keys = 300));
    shard.run_all(expiring(300));
    shard.advance(5_000);
    let counted = |shard: &TestShard| 300 - shard.view().quota_usage(ACME).keys;
    assert_eq!(shard.run(delete("k299")), deleted(None), "absent even before it is counted");
    assert_eq!(counted(&shard), 64);
    assert_eq!(shard.usage(), (5 * 300, 0), "readers see none of them");
    assert_eq!(shard.sweep_due(), Some(shard.now_ms));
    let mut shard = shard.reopen();
    assert_eq!(counted(&shard), 64, "a restarted member has counted no more than the others");
    shard.run(delete("k299"));
    assert_eq!(counted(&shard), 128);
    // A sweep removes both counted and uncounted rows.
    shard.run(sweep_tenant(ACME, ["k000", "k200", "k000"], u64::MAX));
    assert_eq!(shard.usage(), (5 * 298, 0));
    for _ in 0..3 {
        shard.run(delete("k299"));
    }
    assert_eq!(shard.view().quota_usage(ACME).keys, 0);
    assert_eq!(shard.run(SWEEP), swept(298, false));
    assert_eq!((shard.usage(), shard.sweep_due()), ((0, 0), None));
    let rows = shard.dump();
    let left: Vec<_> = rows.iter().filter(|(_, key, _)| key == keys::TTL_COUNTED).collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn key_quota_refusal_reports_uncounted_expiries() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_keys = 200));
    shard.run_all(expiring(200));
    shard.run(put_tenant("other", TenantLimits::default()));
    shard.advance(5_000);
    shard.run(put_tenant("acme", limits(|limits| limits.quota_keys = 50)));
    assert_eq!(shard.put("new", "v"), over_key_quota(50, true), "128 of 200 are counted");
    let expired = shard.view().expired_keys(ACME, shard.now_ms).unwrap();
    assert_eq!((expired.keys.len(), expired.complete), (200, true));
    shard.run(put_to(TenantId(2), new_put("a", "")));
    assert!(accepted(&shard.put("new", "v")).created);
}

/// With more expiries than one entry counts, the same log yields the same responses and rows for any batch size and across restarts.
#[test]
fn expiry_counting_is_independent_of_batches_and_restarts() {
    let acme = put_tenant("acme", limits(|limits| limits.quota_keys = 400));
    let mut log = vec![entry(1, START, acme)];
    for n in 0..380 {
        let put = put_with(&format!("k{n:03}"), "v", Ttl::Until(START + 2_000 + n % 3), Condition::None);
        log.push(entry(log.len() as u64 + 1, START, put));
    }
    for n in 0..30u64 {
        let command = match n % 5 {
            0 => Command::Sweep { limit: WorkLimit::rows(7) },
            1 => sweep_tenant(ACME, (0..4).map(|k| format!("k{:03}", (n * 11 + k * 90) % 380)), 16),
            2 => delete(&format!("k{:03}", n * 3)),
            _ => put_with(&format!("n{n}"), "v", Ttl::For(1_000 + n), Condition::None),
        };
        log.push(entry(log.len() as u64 + 1, START + 2_000 + n * 50, command));
    }
    let run = |batch: usize, restart: bool| {
        let mut shard = TestShard::new();
        let mut responses = Vec::new();
        for entries in log.chunks(batch) {
            responses.append(&mut shard.machine.apply(entries.to_vec()).unwrap());
            if restart {
                shard = shard.reopen();
            }
        }
        (responses, shard.dump())
    };
    let expected = run(log.len(), false);
    for (batch, restart) in [(1, false), (5, false), (190, true), (13, true)] {
        assert!(run(batch, restart) == expected, "batches of {batch}, restarts: {restart}");
    }
}

/// Another tenant's sweep backlog does not prevent a tenant from reclaiming the space of its own expired records.
#[test]
fn expired_records_are_found_behind_another_tenants_backlog() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_storage = 100));
    shard.run(put_tenant("other", TenantLimits::default()));
    let ttl = Ttl::Until(START + 1_000);
    shard.run_all((0..20_000).map(|n| {
        let put = new_put(&format!("k{n:05}"), "v");
        put_to(TenantId(2), Put { ttl, ..put })
    }));
    shard.run(put_with("old", &"v".repeat(90), Ttl::Until(START + 1_001), Condition::None));
    shard.advance(2_000);
    let refusal = shard.put("new", &"v".repeat(90));
    assert!(
        matches!(
            refusal,
            Response::Refused(Refusal::StorageQuotaExceeded { sweep_pending: true, .. })
        ),
        "{refusal:?}"
    );
    let expired = shard.view().expired_keys(ACME, shard.now_ms).unwrap();
    assert_eq!((expired.keys.as_slice(), expired.complete), (["old".to_owned()].as_slice(), true));
    let usage = shard.view().quota_usage_at(ACME, shard.now_ms).unwrap();
    assert!(usage.has_uncounted, "reading the usage scans a bounded number of rows");
    let revision = shard.view().revision();
    assert_eq!(shard.run(sweep_tenant(ACME, expired.keys, WorkLimit::STEP.bytes)), swept(1, false));
    assert_eq!(shard.view().revision(), revision + 1);
    assert!(accepted(&shard.put("new", &"v".repeat(90))).created);
    shard.view().scrub().unwrap();
}

#[test]
fn tenant_sweep_removes_expired_records_up_to_its_byte_limit() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for key in ["a", "b", "c"] {
        shard.run(put_with(key, &"v".repeat(100), Ttl::For(1_000), Condition::None));
    }
    shard.put("live", "v");
    shard.advance(1_000);
    let sweep = |tenant, bytes| sweep_tenant(tenant, ["live", "absent", "a", "b", "c"], bytes);
    assert_eq!(shard.run(sweep(TenantId(9), 1_000)), swept(0, false));
    assert_eq!(shard.run(sweep(ACME, 200)), swept(2, true));
    assert_eq!(shard.run(sweep(ACME, 1_000)), swept(1, false));
    assert_eq!(shard.usage(), (5, 1));
    assert_eq!(shard.run(SWEEP), swept(0, false));
}
