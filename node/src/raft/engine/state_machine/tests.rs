//! Tests of stall detection, and of batches that hit a full disk partway through.

use std::{
    io::ErrorKind,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;

use super::{
    full_disk::{self, ReopenBackoff},
    progress::ApplyProgress,
};
use crate::{
    changefeed,
    raft::{
        engine::types::{Entry, EntryData, Payload, log_id},
        tests::commands::{self, put_tenant},
    },
    state::{Command, Machine, OpResponse, Proposal, Response, Views, codec},
    storage::{Direction, FjallStore, IoTracker, KeyRange, Keyspace, Reader, RowWrite, Rows, Store, StoreError},
};

/// A store that delays every call and can fail one write.
struct SlowStore {
    store: FjallStore,
    read_delay: Duration,
    write_delay: Duration,
    /// Number of writes that succeed before one fails.
    fail_after: Option<u32>,
}

struct SlowReader(Arc<dyn Reader>, Duration);

impl Reader for SlowReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        std::thread::sleep(self.1);
        self.0.get(keyspace, key)
    }
    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows {
        self.0.range(keyspace, range, direction)
    }
}

impl Store for SlowStore {
    fn write(&mut self, batch: Vec<RowWrite>) -> Result<(), StoreError> {
        std::thread::sleep(self.write_delay);
        match self.fail_after {
            Some(0) => {
                self.fail_after = None;
                Err(StoreError::Write {
                    rows: batch.len(),
                    source: fjall::Error::Io(ErrorKind::StorageFull.into()),
                })
            }
            remaining => {
                self.fail_after = remaining.map(|remaining| remaining - 1);
                self.store.write(batch)
            }
        }
    }
    fn reader(&self) -> Arc<dyn Reader> {
        Arc::new(SlowReader(self.store.reader(), self.read_delay))
    }
    fn persist(&mut self) -> Result<(), StoreError> {
        self.store.persist()
    }
    fn set_io_tracker(&mut self, calls: &Arc<IoTracker>) {
        self.store.set_io_tracker(calls);
    }
    fn reopen(&mut self) -> Result<(), StoreError> {
        self.store.reopen()
    }
    fn disk_bytes(&self) -> Result<u64, StoreError> {
        self.store.disk_bytes()
    }
}

const STAMP_MS: u64 = 1_700_000_000_000;

fn entry_of(index: u64, bytes: Bytes) -> Entry {
    Entry {
        log_id: log_id(1, index),
        payload: Payload::Normal(EntryData(bytes)),
    }
}

fn entry(index: u64, command: Command) -> Entry {
    let time_ms = STAMP_MS;
    entry_of(index, Proposal { time_ms, command }.encode())
}

fn multi_write_entry(index: u64, commands: impl Iterator<Item = Command>) -> Entry {
    let proposals: Vec<_> = commands.map(|command| Proposal { time_ms: 0, command }.encode()).collect();
    let writes = proposals.iter().map(|proposal| (STAMP_MS, proposal));
    entry_of(index, codec::entry::encode(writes))
}

fn put(key: &str, bytes: usize) -> Command {
    commands::put(key, &"v".repeat(bytes))
}

/// A machine on a `SlowStore` that starts without delays or failures.
struct Fixture {
    machine: Machine<SlowStore>,
    views: Views,
    progress: Arc<ApplyProgress>,
    backoff: ReopenBackoff,
    _directory: tempfile::TempDir,
}

impl Fixture {
    /// Creates the machine with one tenant.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (machine, views) = Machine::open(SlowStore {
            store: FjallStore::open(directory.path()).unwrap(),
            read_delay: Duration::ZERO,
            write_delay: Duration::ZERO,
            fail_after: None,
        })
        .unwrap();
        let mut fixture = Fixture {
            views,
            progress: Arc::new(ApplyProgress::new(machine.calls())),
            machine,
            backoff: ReopenBackoff::NEW,
            _directory: directory,
        };
        fixture.apply(&[entry(1, put_tenant("t", 1))]);
        fixture
    }

    fn apply(&mut self, entries: &[Entry]) -> Vec<Response> {
        full_disk::apply(&mut self.machine, entries, &self.progress, &mut self.backoff).unwrap()
    }
}

/// Applies `entries` puts on a slow store. Returns the total duration and the longest stall observed.
fn measure_stall(read_delay: Duration, write_delay: Duration, entries: u64) -> (Duration, Duration) {
    let mut fixture = Fixture::new();
    let store = fixture.machine.store_mut();
    (store.read_delay, store.write_delay) = (read_delay, write_delay);
    // Apply once, so that the machine picks up the slow reader.
    fixture.apply(&[entry(2, put("k", 1))]);

    let finished = Arc::new(AtomicBool::new(false));
    let watch = {
        let (finished, progress) = (Arc::clone(&finished), Arc::clone(&fixture.progress));
        std::thread::spawn(move || {
            let mut max_stall = Duration::ZERO;
            while !finished.load(Ordering::Relaxed) {
                max_stall = max_stall.max(progress.stalled_for().unwrap_or_default());
                std::thread::sleep(Duration::from_millis(5));
            }
            max_stall
        })
    };
    let entries: Vec<_> = (0..entries).map(|n| entry(3 + n, put(&format!("k{n}"), 1))).collect();
    let started = Instant::now();
    let responses = fixture.apply(&entries);
    let took = started.elapsed();
    finished.store(true, Ordering::Relaxed);
    assert_eq!(responses.len(), entries.len());
    (took, watch.join().unwrap())
}

#[test]
fn long_batch_of_short_calls_is_not_a_stall() {
    let (took, stall) = measure_stall(Duration::from_millis(20), Duration::ZERO, 75);
    assert!(took > Duration::from_millis(1_400), "the batch took {took:?}");
    assert!(stall < took / 2, "a batch that took {took:?} was reported as a stall of {stall:?}");
}

#[test]
fn hanging_store_call_is_a_stall() {
    let (_, read) = measure_stall(Duration::from_millis(600), Duration::ZERO, 1);
    assert!(
        read > Duration::from_millis(400),
        "a read of 600 ms was reported as a stall of {read:?}"
    );
    let (_, write) = measure_stall(Duration::ZERO, Duration::from_millis(600), 1);
    assert!(
        write > Duration::from_millis(400),
        "a write of 600 ms was reported as a stall of {write:?}"
    );
}

/// Applies puts while one store write fails with a full disk. Returns the views and the revisions of the puts.
fn apply_failing(entries: &[Entry], fail_after: u32) -> (Views, Vec<u64>) {
    let mut fixture = Fixture::new();
    fixture.machine.store_mut().fail_after = Some(fail_after);
    let responses = fixture.apply(entries);
    let has_failed = fixture.machine.store_mut().fail_after.is_none();
    assert!(has_failed, "three batches were written, and one of them failed");
    let revision = |response: &Response| match response.single_result() {
        Some(OpResponse::Put(written)) => written.revision,
        _ => panic!("{response:?}"),
    };
    fixture.views.latest().scrub().unwrap();
    (fixture.views, responses.iter().map(revision).collect())
}

/// Earlier batches keep their responses, and the failed batch is applied exactly once.
#[test]
fn split_batch_returns_every_response_after_a_full_disk() {
    for fail_after in 0..3 {
        let entries: Vec<_> = (0..10).map(|n| entry(2 + n, put(&format!("k{n}"), 4 << 20))).collect();
        let (views, revisions) = apply_failing(&entries, fail_after);
        assert_eq!(revisions, (2..12).collect::<Vec<_>>());
        assert_eq!(views.latest().revision(), 11);
    }
}

/// Mixes multi-write and single-write entries, and fails each batch in turn. The failed batch is retried in whole entries.
#[test]
fn multi_write_entries_are_applied_once_after_a_full_disk() {
    for fail_after in 0..3 {
        let entries: Vec<_> = (0..9)
            .map(|n| match n % 2 {
                0 => multi_write_entry(2 + n, (0..4).map(|m| put(&format!("k{n}/{m}"), 1 << 20))),
                _ => entry(2 + n, put(&format!("k{n}"), 4 << 20)),
            })
            .collect();
        let (views, revisions) = apply_failing(&entries, fail_after);
        assert_eq!(revisions, (1..=5 * 4 + 4).map(|n| revisions[0] - 1 + n).collect::<Vec<_>>());
        assert_eq!(views.latest().revision(), *revisions.last().unwrap());
    }
}

/// A retried batch is published once, and a batch that did not reach the store is not published.
#[test]
fn changes_are_published_once_after_a_full_disk() {
    for fail_after in 0..3 {
        let mut fixture = Fixture::new();
        // Holding a view would prevent the store from being reopened.
        let (revision, stamp_ms, tenant) = {
            let view = fixture.views.latest();
            (view.revision(), view.clock_ms(), view.tenant("t").unwrap().id)
        };
        let directory = tempfile::tempdir().unwrap();
        let bounds = changefeed::HistoryLimits {
            bytes: 1 << 30,
            retention: None,
        };
        let (keeper, feeds) = changefeed::open(
            directory.path().to_owned(),
            bounds,
            Box::new(fixture.views.clone()),
            revision,
            stamp_ms,
        );
        fixture.machine.set_change_sink(Box::new(keeper));
        fixture.machine.store_mut().fail_after = Some(fail_after);
        let entries: Vec<_> = (0..10).map(|n| entry(2 + n, put(&format!("k{n}"), 4 << 20))).collect();
        fixture.apply(&entries);
        let follower = feeds.subscribe(tenant, 1).unwrap();
        let all = changefeed::ReadLimits {
            changes: 100,
            bytes: u64::MAX,
        };
        // One read scans at most 32 MiB.
        let (mut published, mut through) = (Vec::new(), revision);
        while through < 11 {
            let page = follower.reader().read("", through, all, &|| true).unwrap();
            published.extend(page.changes.iter().map(|change| change.revision));
            through = page.through;
        }
        assert_eq!(published, (2..12).collect::<Vec<_>>(), "batch {fail_after} has failed");
        assert_eq!(feeds.stats().lost, 0);
    }
}
