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
use kvfleet_harness::wait;
use openraft::storage::{RaftSnapshotBuilder as _, RaftStateMachine as _};

use super::{
    apply::{self, ReopenBackoff},
    progress::ApplyProgress,
};
use crate::{
    changefeed,
    log::{Wal, WalOptions},
    raft::{
        engine::types::{Entry, EntryData, Payload, log_id},
        tests::commands::{self, put_tenant},
    },
    state::{Command, Machine, OpResponse, Proposal, Response, Views, codec},
    storage::{CommitStage, Direction, FjallStore, KeyRange, Keyspace, Reader, RowWrite, Rows, Store, StoreError},
};

/// A store that delays every read and can reject one batch.
struct SlowStore {
    store: FjallStore,
    read_delay: Duration,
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
    fn write(&mut self, batch: Vec<RowWrite>) {
        self.store.write(batch);
    }
    fn reserve(&mut self) -> Result<(), StoreError> {
        match self.fail_after {
            Some(0) => {
                self.fail_after = None;
                Err(StoreError::Write {
                    rows: 1,
                    source: fjall::Error::Io(ErrorKind::StorageFull.into()),
                })
            }
            remaining => {
                self.fail_after = remaining.map(|remaining| remaining - 1);
                self.store.reserve()
            }
        }
    }
    fn reader(&self) -> Arc<dyn Reader> {
        Arc::new(SlowReader(self.store.reader(), self.read_delay))
    }
    fn persist(&mut self) -> Result<(), StoreError> {
        self.store.persist()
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
        apply::apply(&mut self.machine, entries, &self.progress, &mut self.backoff).unwrap()
    }
}

/// Applies `entries` puts on a slow store. Returns the total duration and the longest stall observed.
fn measure_stall(read_delay: Duration, entries: u64) -> (Duration, Duration) {
    let mut fixture = Fixture::new();
    fixture.machine.store_mut().read_delay = read_delay;
    // Apply once, so that the machine picks up the slow reader.
    fixture.apply(&[entry(2, put("k", 1))]);

    let finished = Arc::new(AtomicBool::new(false));
    let watch = {
        let finished = Arc::clone(&finished);
        let progress = Arc::clone(&fixture.progress);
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
    let (took, stall) = measure_stall(Duration::from_millis(20), 75);
    assert!(took > Duration::from_millis(1_400), "the batch took {took:?}");
    assert!(stall < took / 2, "a batch that took {took:?} was reported as a stall of {stall:?}");
}

#[test]
fn hanging_store_call_is_a_stall() {
    let (_, read) = measure_stall(Duration::from_millis(600), 1);
    assert!(
        read > Duration::from_millis(400),
        "a read of 600 ms was reported as a stall of {read:?}"
    );
}

#[test]
fn hanging_commit_is_a_stall() {
    let directory = tempfile::tempdir().unwrap();
    let (mut machine, _) = Machine::open(FjallStore::open(directory.path()).unwrap()).unwrap();
    let progress = ApplyProgress::new(machine.calls());
    let control = machine.store_mut().control();
    let (paused, _resume) = control.pause_at(CommitStage::BeforeWrite);
    let [_, commit] = machine.calls();
    machine.apply(vec![super::input::input(&entry(1, put("k", 1))).unwrap()]).unwrap();
    control.start_commit();
    paused.recv().unwrap();
    wait::blocking(wait::TIMEOUT, || commit.pending()).unwrap();
    assert!(progress.stalled_for().is_some());
    wait::blocking(wait::TIMEOUT, || progress.stalled_for().filter(|stall| stall.as_millis() > 50)).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn persisted_end_advances_only_after_a_successful_flush() {
    let directory = tempfile::tempdir().unwrap();
    let (mut machine, _) = Machine::open(FjallStore::open(directory.path()).unwrap()).unwrap();
    let control = machine.store_mut().control();
    let durable = tokio::sync::watch::Sender::new(super::DurableEnd::Below(9));
    let log_directory = tempfile::tempdir().unwrap();
    let log = super::LogStore::new(Wal::open(log_directory.path(), WalOptions::default()).unwrap());
    let (mut machine, exit) = super::start(machine, log, durable.subscribe(), Arc::default(), |_| {}).unwrap();
    let entries = |index| futures::stream::iter([Ok((entry(index, put("k", 1)), None))]);
    machine.apply(entries(0)).await.unwrap();

    let (paused, resume) = control.pause_at(CommitStage::BeforeSync);
    let mut builder = machine.get_snapshot_builder().await;
    let flush = tokio::spawn(async move { builder.build_snapshot().await.map(drop) });
    paused.recv().unwrap();
    machine.apply(entries(1)).await.unwrap();
    assert_eq!(*machine.persisted().borrow(), 0);
    drop(resume);
    flush.await.unwrap().unwrap();
    assert_eq!(
        *machine.persisted().borrow(),
        1,
        "the entry that was applied during the flush is not durable"
    );

    control.fill_disk_at(CommitStage::BeforeWrite);
    machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    assert_eq!(*machine.persisted().borrow(), 2, "the store was reopened");

    machine.apply(entries(2)).await.unwrap();
    control.at(CommitStage::BeforeSync, || Err(fjall::Error::Io(ErrorKind::Other.into())));
    assert!(machine.get_snapshot_builder().await.build_snapshot().await.is_err());
    assert_eq!(*machine.persisted().borrow(), 2);
    assert!(exit.await.unwrap().is_err());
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
        let all = changefeed::ReadLimits {
            changes: 100,
            bytes: u64::MAX,
        };
        // One read scans at most 32 MiB.
        let mut published = Vec::new();
        let mut through = revision;
        while through < 11 {
            let page = feeds
                .reader(tenant)
                .read(&changefeed::KeyFilter::all(), through, all, &|| true)
                .unwrap();
            published.extend(page.changes.iter().map(|change| change.revision));
            through = page.through;
        }
        assert_eq!(published, (2..12).collect::<Vec<_>>(), "batch {fail_after} has failed");
        assert_eq!(feeds.stats().lost, 0);
    }
}
