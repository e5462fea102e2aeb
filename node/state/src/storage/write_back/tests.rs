//! Tests of layers and commits on a real database.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds as _},
    sync::{Arc, mpsc},
    time::Duration,
};

use bytes::Bytes;
use fastrand::Rng;
use kvfleet_harness::wait;

use super::{CommitStage, queue::MAX_PENDING_BYTES};
use crate::storage::{CommitStatus, Direction, FjallStore, KeyRange, Keyspace, Reader, RowWrite, Store as _};

/// One is cached and one is not.
const KEYSPACES: [Keyspace; 2] = [Keyspace::Records, Keyspace::Ttl];
const KEYS: u8 = 12;

type Model = BTreeMap<(Keyspace, Vec<u8>), Bytes>;

fn open() -> (tempfile::TempDir, FjallStore, Arc<CommitStatus>) {
    let directory = tempfile::tempdir().unwrap();
    let status = Arc::default();
    let mut store = FjallStore::open(directory.path()).unwrap();
    store.set_commit_status(&status);
    (directory, store, status)
}

fn put(keyspace: Keyspace, value: impl Into<Bytes>) -> Vec<RowWrite> {
    let key = b"k".to_vec();
    let value = Some(value.into());
    vec![RowWrite { keyspace, key, value }]
}

/// Includes prefixes of other keys, and keys that are too long to be stored inline.
fn key(number: u8) -> Vec<u8> {
    vec![number / 3; 1 + usize::from(number % 3) * 12]
}

fn write_random(store: &mut FjallStore, model: &mut Model, rng: &mut Rng) -> (Arc<dyn Reader>, Model) {
    let batch = (0..rng.u8(1..5)).map(|_| {
        let keyspace = KEYSPACES[rng.usize(..2)];
        let key = key(rng.u8(..KEYS));
        let value = (rng.u8(..3) > 0).then(|| Bytes::from(rng.u64(..).to_string()));
        match &value {
            Some(value) => model.insert((keyspace, key.clone()), value.clone()),
            None => model.remove(&(keyspace, key.clone())),
        };
        RowWrite { keyspace, key, value }
    });
    store.write(batch.collect());
    (store.reader(), model.clone())
}

fn compare(reader: &dyn Reader, model: &Model, rng: &mut Rng) {
    for keyspace in KEYSPACES {
        for key in (0..KEYS).map(key) {
            assert_eq!(reader.get(keyspace, &key).unwrap().as_ref(), model.get(&(keyspace, key)));
        }
        let rows = model.iter().filter(|((owner, _), _)| *owner == keyspace);
        let mut rows: Vec<_> = rows.map(|((_, key), value)| (Bytes::from(key.clone()), value.clone())).collect();
        assert_eq!(Vec::from_iter(reader.scan(keyspace).map(Result::unwrap)), rows);
        let [start, end] = [(); 2].map(|()| match rng.u8(..3) {
            0 => Bound::Unbounded,
            1 => Bound::Included(key(rng.u8(..KEYS))),
            _ => Bound::Excluded(key(rng.u8(..KEYS))),
        });
        rows.retain(|(key, _)| (start.clone(), end.clone()).contains(&key.to_vec()));
        let range = KeyRange { start, end };
        for direction in [Direction::Ascending, Direction::Descending] {
            assert_eq!(
                Vec::from_iter(reader.range(keyspace, range.clone(), direction).map(Result::unwrap)),
                rows
            );
            rows.reverse();
        }
    }
}

#[test]
fn readers_keep_their_rows_across_running_failed_and_finished_commits() {
    let (_directory, mut store, _) = open();
    let control = store.control();
    let mut model = Model::new();
    let rng = &mut Rng::with_seed(1);
    for round in 1..=40 {
        let mut readers: Vec<_> = (0..rng.u8(1..5)).map(|_| write_random(&mut store, &mut model, rng)).collect();
        let stage = [CommitStage::BeforeWrite, CommitStage::AfterWrite][round % 2];
        let (paused, resume) = control.pause_at(stage);
        let is_full = round % 9 == 0;
        if is_full {
            control.fill_disk_at(stage);
        }
        control.start_commit();
        assert_eq!(paused.recv().is_err(), is_full);
        readers.extend((0..rng.u8(1..4)).map(|_| write_random(&mut store, &mut model, rng)));
        readers.iter().for_each(|(reader, model)| compare(&**reader, model, rng));
        drop(resume);
        control.commit();
        readers.into_iter().for_each(|(reader, model)| compare(&*reader, &model, rng));
        if is_full {
            assert!(store.reserve().unwrap_err().is_full());
            control.fill_disk_at(stage);
            assert!(store.reopen().unwrap_err().is_full(), "the disk is still full");
            store.reopen().unwrap();
            compare(&*store.reader(), &model, rng);
        }
    }
}

#[test]
fn idle_store_commits_its_last_batch() {
    let (_directory, mut store, status) = open();
    store.write(put(Keyspace::Records, "v"));
    wait::blocking(wait::TIMEOUT, || status.barrier()().then_some(())).unwrap();
    assert!(store.tree(Keyspace::Records).unwrap().contains_key("k").unwrap());
}

#[test]
fn writer_waits_at_the_memory_limit() {
    let (_directory, mut store, _) = open();
    let (_paused, resume) = store.control().pause_at(CommitStage::BeforeWrite);
    for _ in 1..=4 {
        store.reserve().unwrap();
        store.write(put(Keyspace::Values, vec![7; MAX_PENDING_BYTES / 4]));
    }
    let (done, reserved) = mpsc::channel();
    let writer = std::thread::spawn(move || done.send(store.reserve()).unwrap());
    assert!(reserved.recv_timeout(Duration::from_millis(200)).is_err());
    drop(resume);
    reserved.recv().unwrap().unwrap();
    writer.join().unwrap();
}

#[test]
fn only_a_backlog_is_committed_at_normal_priority() {
    let (_directory, mut store, _) = open();
    let control = store.control();
    for (bytes, expected) in [(1, "commit"), (MAX_PENDING_BYTES / 2, "commit-urgent")] {
        let (report, thread) = mpsc::channel();
        control.at(CommitStage::BeforeWrite, move || {
            report.send(std::thread::current()).unwrap();
            Ok(())
        });
        store.write(put(Keyspace::Values, vec![7; bytes]));
        control.commit();
        assert_eq!(thread.recv().unwrap().name(), Some(expected));
    }
}

#[test]
fn layer_does_not_retain_the_buffer_of_a_value() {
    let (_directory, mut store, _) = open();
    let _control = store.control();
    let entry = Bytes::from(vec![7; 1 << 20]);
    store.write(put(Keyspace::Values, entry.slice(..2_000)));
    assert!(entry.is_unique());
}

#[test]
fn commit_that_is_lost_in_a_reopen_is_damage() {
    let (_directory, mut store, _) = open();
    let control = store.control();
    store.write(put(Keyspace::Meta, "2"));
    control.commit();
    store.write(put(Keyspace::Meta, "3"));
    store.tree(Keyspace::Meta).unwrap().insert("k", "1").unwrap();
    assert!(store.reopen().unwrap_err().is_damage());
}

#[test]
#[cfg(target_os = "linux")]
fn commit_that_needs_only_the_cpu_is_not_pending_io() {
    let (_directory, mut store, status) = open();
    let control = store.control();
    let (report, is_pending) = mpsc::channel();
    control.at(CommitStage::BeforeWrite, move || {
        // The thread that reads its own state is running.
        report.send(status.calls().pending().is_some()).unwrap();
        Ok(())
    });
    store.write(put(Keyspace::Records, "v"));
    control.start_commit();
    assert!(!is_pending.recv().unwrap());
}
