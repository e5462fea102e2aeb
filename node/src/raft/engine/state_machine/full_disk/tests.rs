//! Full disks, missing descriptors, and failures that are neither.

use std::{io::ErrorKind, path::Path, sync::Arc};

use bytes::Bytes;

use super::*;
use crate::{
    raft::engine::types::{Data, Payload, log_id},
    state::{Command, Level, Proposal, Views},
    storage::{FjallStore, Reader, Write},
};

/// Free bytes with which the store is opened again on the file system of these tests.
const ENOUGH: u64 = 32 << 20;

/// Fails so many writes, in its way.
struct Failing {
    store: FjallStore,
    failures: u32,
    source: fn() -> fjall::Error,
    free: u64,
}

impl Store for Failing {
    fn write(&mut self, batch: Vec<Write>) -> Result<(), StoreError> {
        match self.failures.checked_sub(1) {
            None => self.store.write(batch),
            Some(left) => {
                self.failures = left;
                Err(StoreError::Write {
                    rows: batch.len(),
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
    fn space(&self) -> Option<Space> {
        Some(Space {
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

/// A machine on a disk with so much free, whose store fails in this way once it is told to.
fn failing(directory: &Path, source: fn() -> fjall::Error, free: u64) -> (Machine<Failing>, Views) {
    let store = FjallStore::open(directory).unwrap();
    Machine::open(Failing {
        store,
        failures: 0,
        source,
        free,
    })
    .unwrap()
}

fn attempt(failures: u32, source: fn() -> fjall::Error, free: u64, progress: &Progress) -> io::Result<Vec<Response>> {
    let directory = tempfile::tempdir().unwrap();
    let (mut machine, views) = failing(directory.path(), source, free);
    machine.store_mut().failures = failures;
    let mut patience = Patience::NEW;
    let answers = apply(&mut machine, &[entry(1, Payload::Blank)], progress, &mut patience)?;
    assert_eq!(applied(&views), Some(1));
    assert_eq!((progress.under_way(), progress.waits_for_space()), (None, false));
    Ok(answers)
}

#[test]
fn a_batch_waits_for_space_and_is_applied() {
    assert_eq!(attempt(1, full, 1 << 30, &Progress::default()).unwrap(), [Response::None]);
    let no_descriptor = || fjall::Error::Io(io::Error::from_raw_os_error(24));
    assert_eq!(attempt(1, no_descriptor, 1 << 30, &Progress::default()).unwrap(), [Response::None]);
    // The engine hides what failed in the background; the file system tells.
    let poisoned = || fjall::Error::Poisoned;
    assert_eq!(attempt(1, poisoned, ENOUGH, &Progress::default()).unwrap(), [Response::None]);
}

/// The news of what failed in the background comes with the next batch.
#[test]
fn a_disk_that_was_full_and_is_not_any_more_excuses_what_failed_meanwhile() {
    let directory = tempfile::tempdir().unwrap();
    let (mut machine, _views) = failing(directory.path(), || fjall::Error::Poisoned, ENOUGH);
    let (progress, mut patience) = (Progress::default(), Patience::NEW);
    apply(&mut machine, &[entry(1, Payload::Blank)], &progress, &mut patience).unwrap();
    machine.store_mut().free = 1 << 30;
    machine.store_mut().failures = 1;
    apply(&mut machine, &[entry(2, Payload::Blank)], &progress, &mut patience).unwrap();
    // Opened again on a disk with room: another failure has no excuse.
    machine.store_mut().failures = 1;
    assert!(apply(&mut machine, &[entry(3, Payload::Blank)], &progress, &mut patience).is_err());
}

#[test]
fn every_other_failure_is_fatal() {
    let broken = || fjall::Error::Io(io::Error::other("input/output error"));
    let error = attempt(1, broken, 0, &Progress::default()).unwrap_err();
    assert!(error.to_string().contains("cannot write a batch"), "{error}");
    assert!(attempt(1, || fjall::Error::Poisoned, 1 << 30, &Progress::default()).is_err());
}

/// What follows a level that the program does not know may be of a form that it cannot read. The level is the reason that is told.
#[test]
fn an_entry_that_cannot_be_read_behind_a_raise_is_no_damage() {
    let directory = tempfile::tempdir().unwrap();
    let store = FjallStore::open(directory.path()).unwrap();
    let (mut machine, views) = Machine::open_knowing(store, Level::FIRST).unwrap();
    let raise = Proposal {
        stamp_ms: 1,
        command: Command::RaiseLevel { level: Level(2) },
    };
    let normal = |bytes| Payload::Normal(Data(bytes));
    let entries = [
        entry(1, Payload::Blank),
        entry(2, normal(raise.encode())),
        entry(3, normal(Bytes::from_static(&[0x7f, 1]))),
    ];
    let attempt = |machine: &mut Machine<_>| {
        let mut patience = Patience::NEW;
        let error = apply(machine, &entries, &Progress::default(), &mut patience).unwrap_err();
        error.to_string()
    };
    let told = attempt(&mut machine);
    assert!(
        told.contains("this data is of feature level 2, this program knows up to 1"),
        "{told}"
    );
    assert_eq!(applied(&views), None);

    // By itself it is told as what it is, once all before it is applied.
    let other = tempfile::tempdir().unwrap();
    let (mut machine, views) = Machine::open(FjallStore::open(other.path()).unwrap()).unwrap();
    let told = attempt(&mut machine);
    assert!(told.contains("log entry") && told.contains("format 127"), "{told}");
    assert_eq!(applied(&views), Some(2));
}

#[test]
fn a_member_that_closes_does_not_wait_for_space() {
    let progress = Progress::default();
    progress.close();
    let error = attempt(1, full, 0, &progress).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
}

#[test]
fn pauses_grow_while_the_disk_is_full_again_and_again() {
    let mut patience = Patience::NEW;
    assert_eq!(patience.next(), LOOK);
    patience.last = Some(Instant::now());
    assert_eq!(patience.next(), 2 * LOOK);
    for _ in 0..10 {
        patience.next();
    }
    assert_eq!(patience.next(), LONGEST_PAUSE);
}
