//! Tests of applying with a full disk, without file descriptors, and with other store failures.

use std::{io::ErrorKind, path::Path, sync::Arc};

use bytes::Bytes;

use super::*;
use crate::{
    raft::engine::types::{EntryData, Payload, log_id},
    state::{Command, Level, Proposal, Views},
    storage::{FjallStore, Reader, RowWrite},
};

/// Enough free space to reopen the store, although the disk counts as nearly full.
const MIN_FREE_BYTES: u64 = 32 << 20;

/// A store whose next `failures` batches fail with the error from `source`.
struct FailingStore {
    store: FjallStore,
    failures: u32,
    source: fn() -> fjall::Error,
    free: u64,
}

impl Store for FailingStore {
    fn write(&mut self, batch: Vec<RowWrite>) {
        self.store.write(batch);
    }
    fn reserve(&mut self) -> Result<(), StoreError> {
        match self.failures.checked_sub(1) {
            None => self.store.reserve(),
            Some(remaining) => {
                self.failures = remaining;
                Err(StoreError::Write {
                    rows: 1,
                    source: (self.source)(),
                })
            }
        }
    }
    fn reader(&self) -> Arc<dyn Reader> {
        self.store.reader()
    }
    fn persist(&mut self) -> Result<(), StoreError> {
        self.store.persist()
    }
    fn disk_bytes(&self) -> Result<u64, StoreError> {
        self.store.disk_bytes()
    }
    fn reopen(&mut self) -> Result<(), StoreError> {
        self.store.reopen()
    }
    fn space(&self) -> Option<FsSpace> {
        Some(FsSpace {
            total: 1 << 30,
            free: self.free,
        })
    }
}

fn full() -> fjall::Error {
    fjall::Error::Io(ErrorKind::StorageFull.into())
}

fn entry(index: u64, payload: Payload) -> Entry {
    let log_id = log_id(1, index);
    Entry { log_id, payload }
}

fn applied(views: &Views) -> Option<u64> {
    views.latest().applied().map(|applied| applied.index)
}

/// Opens a machine on a `FailingStore` that reports `free` bytes and has no failures armed yet.
fn failing(directory: &Path, source: fn() -> fjall::Error, free: u64) -> (Machine<FailingStore>, Views) {
    let store = FjallStore::open(directory).unwrap();
    Machine::open(FailingStore {
        store,
        failures: 0,
        source,
        free,
    })
    .unwrap()
}

fn attempt(failures: u32, source: fn() -> fjall::Error, free: u64, progress: &ApplyProgress) -> io::Result<Vec<Response>> {
    let directory = tempfile::tempdir().unwrap();
    let (mut machine, views) = failing(directory.path(), source, free);
    machine.store_mut().failures = failures;
    let mut backoff = ReopenBackoff::NEW;
    let responses = apply(&mut machine, &[entry(1, Payload::Blank)], progress, &mut backoff)?;
    assert_eq!(applied(&views), Some(1));
    assert_eq!((progress.stalled_for(), progress.is_waiting_for_space()), (None, false));
    Ok(responses)
}

#[test]
fn batch_is_applied_after_waiting_for_space() {
    assert_eq!(attempt(1, full, 1 << 30, &ApplyProgress::default()).unwrap(), [Response::None]);
    let no_descriptor = || fjall::Error::Io(io::Error::from_raw_os_error(24));
    assert_eq!(
        attempt(1, no_descriptor, 1 << 30, &ApplyProgress::default()).unwrap(),
        [Response::None]
    );
    // The engine hides the cause of a background failure, so the free space decides.
    let poisoned = || fjall::Error::Poisoned;
    assert_eq!(
        attempt(1, poisoned, MIN_FREE_BYTES, &ApplyProgress::default()).unwrap(),
        [Response::None]
    );
}

/// A background failure is reported with the next batch.
#[test]
fn background_failure_is_retried_if_the_disk_was_recently_full() {
    let directory = tempfile::tempdir().unwrap();
    let (mut machine, _views) = failing(directory.path(), || fjall::Error::Poisoned, MIN_FREE_BYTES);
    let progress = ApplyProgress::default();
    let mut backoff = ReopenBackoff::NEW;
    apply(&mut machine, &[entry(1, Payload::Blank)], &progress, &mut backoff).unwrap();
    machine.store_mut().free = 1 << 30;
    machine.store_mut().failures = 1;
    apply(&mut machine, &[entry(2, Payload::Blank)], &progress, &mut backoff).unwrap();
    // The store was reopened with plenty of space, so another failure is fatal.
    machine.store_mut().failures = 1;
    assert!(apply(&mut machine, &[entry(3, Payload::Blank)], &progress, &mut backoff).is_err());
}

#[test]
fn every_other_failure_is_fatal() {
    let broken = || fjall::Error::Io(io::Error::other("input/output error"));
    let error = attempt(1, broken, 0, &ApplyProgress::default()).unwrap_err();
    assert!(error.to_string().contains("cannot write a batch"), "{error}");
    assert!(attempt(1, || fjall::Error::Poisoned, 1 << 30, &ApplyProgress::default()).is_err());
}

/// Entries after an unsupported level may have an unknown format, and must not be reported as damage.
#[test]
fn undecodable_entry_after_a_level_raise_reports_the_level() {
    let directory = tempfile::tempdir().unwrap();
    let store = FjallStore::open(directory.path()).unwrap();
    let (mut machine, views) = Machine::open_with_max_level(store, Level::FIRST).unwrap();
    let raise = Proposal {
        time_ms: 1,
        command: Command::RaiseLevel { level: Level(2) },
    };
    let normal = |bytes| Payload::Normal(EntryData(bytes));
    let entries = [
        entry(1, Payload::Blank),
        entry(2, normal(raise.encode())),
        entry(3, normal(Bytes::from_static(&[0x7f, 1]))),
    ];
    let attempt = |machine: &mut Machine<_>| {
        let mut backoff = ReopenBackoff::NEW;
        let error = apply(machine, &entries, &ApplyProgress::default(), &mut backoff).unwrap_err();
        error.to_string()
    };
    let message = attempt(&mut machine);
    assert!(
        message.contains("this data is of feature level 2, this program knows up to 1"),
        "{message}"
    );
    assert_eq!(applied(&views), None);

    // With a supported level, the decoding error is reported after all earlier entries are applied.
    let other = tempfile::tempdir().unwrap();
    let (mut machine, views) = Machine::open(FjallStore::open(other.path()).unwrap()).unwrap();
    let message = attempt(&mut machine);
    assert!(message.contains("log entry") && message.contains("format 127"), "{message}");
    assert_eq!(applied(&views), Some(2));
}

#[test]
fn shutdown_ends_the_wait_for_space() {
    let progress = ApplyProgress::default();
    progress.close();
    let error = attempt(1, full, 0, &progress).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
}

#[test]
fn backoff_grows_while_the_disk_keeps_filling_up() {
    let mut backoff = ReopenBackoff::NEW;
    assert_eq!(backoff.next_delay(), SPACE_POLL_INTERVAL);
    backoff.last_reopen = Some(Instant::now());
    assert_eq!(backoff.next_delay(), 2 * SPACE_POLL_INTERVAL);
    for _ in 0..10 {
        backoff.next_delay();
    }
    assert_eq!(backoff.next_delay(), MAX_BACKOFF);
}
