//! Tests of the log: encoding, damage at every offset, power loss, and full or failing disks.

mod crash;
mod damage;
mod failures;
mod golden;
mod lifecycle;
mod recycling;

use std::io;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;

use super::disk::fake::FakeDisk;
use super::{Entry, LogId, Vote, Wal, WalOptions, WriteCallback};

fn id(term: u64, index: u64) -> LogId {
    LogId { term, leader: 7, index }
}

fn entry(term: u64, index: u64, payload: &[u8]) -> Entry {
    Entry {
        id: id(term, index),
        payload: Bytes::copy_from_slice(payload),
    }
}

fn vote(term: u64) -> Vote {
    Vote {
        term,
        voted_for: Some(3),
        committed: true,
    }
}

/// Uses small segments, so that short tests roll over, and no idle flush, so that deferred writes happen only on close.
fn small_options() -> WalOptions {
    WalOptions {
        segment_bytes: 16 * 1024,
        first_segment_bytes: 16 * 1024,
        idle_flush: Duration::from_secs(3600),
        space_retry: Duration::from_millis(5),
        on_fatal: Arc::new(|_| {}),
        ..WalOptions::default()
    }
}

fn open(disk: &FakeDisk) -> Wal {
    open_with(disk, small_options())
}

fn open_with(disk: &FakeDisk, options: WalOptions) -> Wal {
    Wal::open_on(Arc::new(disk.clone()), options).unwrap()
}

/// Opens a log that evicts every entry from the cache once it is written.
fn open_without_cache(disk: &FakeDisk) -> Wal {
    open_with(
        disk,
        WalOptions {
            cache_bytes: crate::runtime::memory::Capacity::Fixed(0),
            ..small_options()
        },
    )
}

fn entries(term: u64, indexes: std::ops::Range<u64>, payload: &[u8]) -> Vec<Entry> {
    indexes.map(|index| entry(term, index, payload)).collect()
}

/// Sends a request and waits for its callback.
fn wait(request: impl FnOnce(WriteCallback)) -> io::Result<()> {
    let (sender, receiver) = mpsc::channel();
    request(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.recv().expect("every callback is called")
}

fn append(wal: &Wal, entries: Vec<Entry>) {
    wait(|done| wal.append(entries, done)).unwrap();
}

fn read_all(wal: &Wal) -> Vec<Entry> {
    wal.read(0..u64::MAX, usize::MAX).unwrap()
}
