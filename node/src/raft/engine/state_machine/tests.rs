//! Batches that take long, and calls that hang: only the latter is a stall. And batches that meet a full disk half way.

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
    full_disk::{self, Patience},
    progress::Progress,
};
use crate::{
    changefeed,
    raft::{
        engine::types::{Data, Entry, Payload, log_id},
        tests::commands::{self, put_tenant},
    },
    state::{Command, Done, Machine, Proposal, Response, Views, codec},
    storage::{Calls, Direction, FjallStore, KeyRange, Keyspace, Reader, Rows, Store, StoreError, Write},
};

/// Takes its time for each call, and fails a write when it is told to.
struct Slow {
    store: FjallStore,
    get: Duration,
    write: Duration,
    /// The write that fails, counted down.
    fails: Option<u32>,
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

impl Store for Slow {
    fn write(&mut self, batch: Vec<Write>) -> Result<(), StoreError> {
        std::thread::sleep(self.write);
        match self.fails {
            Some(0) => {
                self.fails = None;
                Err(StoreError::Write {
                    rows: batch.len(),
                    source: fjall::Error::Io(ErrorKind::StorageFull.into()),
                })
            }
            left => {
                self.fails = left.map(|left| left - 1);
                self.store.write(batch)
            }
        }
    }
    fn reader(&self) -> Arc<dyn Reader> {
        Arc::new(SlowReader(self.store.reader(), self.get))
    }
    fn persist(&mut self) -> Result<(), StoreError> {
        self.store.persist()
    }
    fn counted_by(&mut self, calls: &Arc<Calls>) {
        self.store.counted_by(calls);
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
        payload: Payload::Normal(Data(bytes)),
    }
}

fn entry(index: u64, command: Command) -> Entry {
    let stamp_ms = STAMP_MS;
    entry_of(index, Proposal { stamp_ms, command }.encode())
}

fn list(index: u64, commands: impl Iterator<Item = Command>) -> Entry {
    let proposals: Vec<_> = commands.map(|command| Proposal { stamp_ms: 0, command }.encode()).collect();
    let writes = proposals.iter().map(|proposal| (STAMP_MS, proposal));
    entry_of(index, codec::entry::encode(writes))
}

fn put(key: &str, bytes: usize) -> Command {
    commands::put(key, &"v".repeat(bytes))
}

/// A machine over a store that is neither slow nor full yet, and what goes with it.
struct Applying {
    machine: Machine<Slow>,
    views: Views,
    progress: Arc<Progress>,
    patience: Patience,
    _directory: tempfile::TempDir,
}

impl Applying {
    /// With a tenant.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (machine, views) = Machine::open(Slow {
            store: FjallStore::open(directory.path()).unwrap(),
            get: Duration::ZERO,
            write: Duration::ZERO,
            fails: None,
        })
        .unwrap();
        let mut applying = Applying {
            views,
            progress: Arc::new(Progress::new(machine.calls())),
            machine,
            patience: Patience::NEW,
            _directory: directory,
        };
        applying.apply(&[entry(1, put_tenant("t", 1))]);
        applying
    }

    fn apply(&mut self, entries: &[Entry]) -> Vec<Response> {
        full_disk::apply(&mut self.machine, entries, &self.progress, &mut self.patience).unwrap()
    }
}

/// Applies so many entries over a slow store; answers how long that took, and the longest stall that was seen meanwhile.
fn apply(get: Duration, write: Duration, entries: u64) -> (Duration, Duration) {
    let mut applying = Applying::new();
    let store = applying.machine.store_mut();
    (store.get, store.write) = (get, write);
    // So that the machine takes the slow reader.
    applying.apply(&[entry(2, put("k", 1))]);

    let over = Arc::new(AtomicBool::new(false));
    let watch = {
        let (over, progress) = (Arc::clone(&over), Arc::clone(&applying.progress));
        std::thread::spawn(move || {
            let mut longest = Duration::ZERO;
            while !over.load(Ordering::Relaxed) {
                longest = longest.max(progress.under_way().unwrap_or_default());
                std::thread::sleep(Duration::from_millis(5));
            }
            longest
        })
    };
    let entries: Vec<_> = (0..entries).map(|n| entry(3 + n, put(&format!("k{n}"), 1))).collect();
    let begun = Instant::now();
    let answers = applying.apply(&entries);
    let took = begun.elapsed();
    over.store(true, Ordering::Relaxed);
    assert_eq!(answers.len(), entries.len());
    (took, watch.join().unwrap())
}

#[test]
fn a_long_batch_of_short_calls_is_no_stall() {
    let (took, stall) = apply(Duration::from_millis(20), Duration::ZERO, 75);
    assert!(took > Duration::from_millis(1_400), "the batch took {took:?}");
    assert!(
        stall < took / 2,
        "a batch that took {took:?} passed for a disk that hangs, for {stall:?}"
    );
}

#[test]
fn a_call_that_does_not_return_is_a_stall() {
    let (_, read) = apply(Duration::from_millis(600), Duration::ZERO, 1);
    assert!(read > Duration::from_millis(400), "a read that took 600 ms was seen for {read:?}");
    let (_, write) = apply(Duration::ZERO, Duration::from_millis(600), 1);
    assert!(
        write > Duration::from_millis(400),
        "a write that took 600 ms was seen for {write:?}"
    );
}

/// Applies entries of puts to a store of which the write of one batch finds no space; answers the views, and the revisions of the puts.
fn apply_failing(entries: &[Entry], fails: u32) -> (Views, Vec<u64>) {
    let mut applying = Applying::new();
    applying.machine.store_mut().fails = Some(fails);
    let answers = applying.apply(entries);
    let has_failed = applying.machine.store_mut().fails.is_none();
    assert!(has_failed, "three batches were written, and one of them failed");
    let revision = |answer: &Response| match answer.done() {
        Some(Done::Put(written)) => written.revision,
        _ => panic!("{answer:?}"),
    };
    applying.views.latest().scrub().unwrap();
    (applying.views, answers.iter().map(revision).collect())
}

/// The batches before keep their answers, and what had no space is applied once.
#[test]
fn a_batch_that_is_cut_and_finds_no_space_half_way_answers_everything() {
    for fails in 0..3 {
        let entries: Vec<_> = (0..10).map(|n| entry(2 + n, put(&format!("k{n}"), 4 << 20))).collect();
        let (views, revisions) = apply_failing(&entries, fails);
        assert_eq!(revisions, (2..12).collect::<Vec<_>>());
        assert_eq!(views.latest().revision(), 11);
    }
}

/// Entries of many writes beside entries of one, with a failure before, between and behind them: the batch that met the full disk is given
/// again in whole entries.
#[test]
fn entries_of_many_writes_that_find_no_space_are_applied_once() {
    for fails in 0..3 {
        let entries: Vec<_> = (0..9)
            .map(|n| match n % 2 {
                0 => list(2 + n, (0..4).map(|m| put(&format!("k{n}/{m}"), 1 << 20))),
                _ => entry(2 + n, put(&format!("k{n}"), 4 << 20)),
            })
            .collect();
        let (views, revisions) = apply_failing(&entries, fails);
        assert_eq!(revisions, (1..=5 * 4 + 4).map(|n| revisions[0] - 1 + n).collect::<Vec<_>>());
        assert_eq!(views.latest().revision(), *revisions.last().unwrap());
    }
}

/// What was given twice is told once, and what has reached no store is not told.
#[test]
fn changes_of_a_batch_that_finds_no_space_are_told_once() {
    for fails in 0..3 {
        let mut applying = Applying::new();
        // A view that is held would keep the store from being opened again.
        let (revision, stamp_ms, tenant) = {
            let view = applying.views.latest();
            (view.revision(), view.stamp_ms(), view.tenant("t").unwrap().id)
        };
        let directory = tempfile::tempdir().unwrap();
        let bounds = changefeed::Bounds {
            bytes: 1 << 30,
            retention: None,
        };
        let (keeper, feeds) = changefeed::open(
            directory.path().to_owned(),
            bounds,
            Box::new(applying.views.clone()),
            revision,
            stamp_ms,
        );
        applying.machine.tell(Box::new(keeper));
        applying.machine.store_mut().fails = Some(fails);
        let entries: Vec<_> = (0..10).map(|n| entry(2 + n, put(&format!("k{n}"), 4 << 20))).collect();
        applying.apply(&entries);
        let follower = feeds.follow(tenant, 1).unwrap();
        let all = changefeed::Limits {
            changes: 100,
            bytes: u64::MAX,
        };
        // A look passes 32 MiB.
        let (mut told, mut through) = (Vec::new(), revision);
        while through < 11 {
            let page = follower.files().read("", through, all, &|| true).unwrap();
            told.extend(page.changes.iter().map(|change| change.revision));
            through = page.through;
        }
        assert_eq!(told, (2..12).collect::<Vec<_>>(), "batch {fails} has failed");
        assert_eq!(feeds.figures().lost, 0);
    }
}
