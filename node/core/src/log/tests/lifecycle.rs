//! Tests of opening, writing, reading and reopening a log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::*;
use crate::log::OpenError;
use crate::log::entry_table::{EntryLocation, EntryTable};
use crate::log::segment::LogMeta;
use crate::log::state::WalState;

#[test]
fn new_log_is_empty_after_reopening() {
    let directory = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let wal = Wal::open(&directory.path().join("raft"), small_options()).unwrap();
        assert_eq!((wal.vote(), wal.committed(), wal.last(), wal.purged()), (None, None, None, None));
        assert_eq!(read_all(&wal), []);
        wal.close().unwrap();
    }
}

#[test]
fn entries_are_readable_immediately_and_after_reopening() {
    let directory = tempfile::tempdir().unwrap();
    let written: Vec<Entry> = (0..500)
        .map(|index| entry(1, index, &vec![index as u8; (index * 7 % 300) as usize]))
        .collect();
    let wal = Wal::open(directory.path(), small_options()).unwrap();
    let (sender, receiver) = mpsc::channel();
    for chunk in written.chunks(7) {
        let sender = sender.clone();
        wal.append(chunk.to_vec(), Box::new(move |outcome| drop(sender.send(outcome))));
        assert_eq!(wal.last(), chunk.last().map(|entry| entry.id));
    }
    assert_eq!(read_all(&wal), written, "readable before they are durable");
    drop(sender);
    assert!(receiver.iter().all(|outcome| outcome.is_ok()));
    wal.close().unwrap();

    let wal = Wal::open(directory.path(), small_options()).unwrap();
    assert_eq!(read_all(&wal), written);
    assert_eq!(wal.read(100..103, usize::MAX).unwrap(), written[100..103]);
    assert_eq!(wal.read(100..200, 1).unwrap(), written[100..101], "at least one entry is returned");
    assert_eq!(wal.read(498..900, usize::MAX).unwrap(), written[498..]);
    assert_eq!(wal.read(600..900, usize::MAX).unwrap(), []);
    assert!(wal.metrics().segments == 0, "nothing was written after reopening");
}

#[test]
fn uncached_entries_are_read_from_disk() {
    let disk = FakeDisk::new();
    let options = WalOptions {
        cache_bytes: crate::runtime::memory::Capacity::Fixed(500),
        ..small_options()
    };
    let wal = open_with(&disk, options);
    let written: Vec<Entry> = (0..200).map(|index| entry(2, index, &[index as u8; 50])).collect();
    for chunk in written.chunks(10) {
        append(&wal, chunk.to_vec());
    }
    assert_eq!(read_all(&wal), written);
    assert_eq!(wal.read(0..200, 120).unwrap(), written[..1]);
}

#[test]
fn vote_and_commit_index_survive_reopening() {
    let directory = tempfile::tempdir().unwrap();
    let votes = [
        vote(1),
        Vote {
            term: 2,
            voted_for: None,
            committed: false,
        },
        Vote {
            term: u64::MAX,
            voted_for: Some(u64::MAX),
            committed: true,
        },
    ];
    for (index, saved) in votes.into_iter().enumerate() {
        let wal = Wal::open(directory.path(), small_options()).unwrap();
        wait(|done| wal.save_vote(saved, done)).unwrap();
        append(&wal, vec![entry(1, index as u64, b"x")]);
        wal.save_committed(Some(id(1, index as u64)));
        wal.close().unwrap();
        let wal = Wal::open(directory.path(), small_options()).unwrap();
        assert_eq!((wal.vote(), wal.committed()), (Some(saved), Some(id(1, index as u64))));
    }
}

#[test]
fn idle_log_flushes_mark_and_commit_index_only_once() {
    let disk = FakeDisk::new();
    let options = WalOptions {
        idle_flush: Duration::from_millis(1),
        ..small_options()
    };
    let wal = open_with(&disk, options);
    append(&wal, vec![entry(1, 0, b"x")]);
    wal.save_committed(Some(id(1, 0)));
    crate::fixtures::wait_until("the commit index is written", || wal.metrics().groups >= 2);
    assert_eq!(open(&disk.copy()).committed(), Some(id(1, 0)));
    let fsyncs = wal.metrics().fsyncs;
    // The absence of flushes cannot be awaited, so sleep for twenty idle intervals.
    std::thread::sleep(Duration::from_millis(20));
    assert_eq!(wal.metrics().fsyncs, fsyncs);
}

#[test]
fn truncation_survives_reopening() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    append(&wal, entries(1, 0..10, b"old"));
    wait(|done| wal.truncate_after(Some(id(1, 4)), done)).unwrap();
    assert_eq!(wal.last(), Some(id(1, 4)));
    append(&wal, entries(2, 5..7, b"new"));
    let expected = [entries(1, 0..5, b"old"), entries(2, 5..7, b"new")].concat();
    assert_eq!(read_all(&wal), expected);
    wal.close().unwrap();
    let wal = open(&disk);
    assert_eq!((read_all(&wal), wal.last()), (expected, Some(id(2, 6))));
    wait(|done| wal.truncate_after(None, done)).unwrap();
    wal.close().unwrap();
    let wal = open(&disk);
    assert_eq!((read_all(&wal), wal.last()), (vec![], None));
    append(&wal, vec![entry(3, 0, b"again")]);
}

#[test]
fn pipelined_truncations_and_appends_keep_the_newest_entries() {
    let disk = FakeDisk::new();
    // Without a cache, reads use the locations that the writer has reported.
    let wal = open_without_cache(&disk);
    let term_entries = |term: u64| entries(term, 0..3, &term.to_le_bytes());
    for term in 1..200 {
        wal.truncate_after(None, Box::new(|outcome| outcome.unwrap()));
        wal.append(term_entries(term), Box::new(|outcome| outcome.unwrap()));
    }
    append(&wal, vec![]);
    assert_eq!(read_all(&wal), term_entries(199));
}

#[test]
fn late_write_of_a_truncated_entry_does_not_evict_its_replacement() {
    let mut state = WalState::new(
        LogMeta::default(),
        EntryTable::default(),
        BTreeMap::new(),
        crate::runtime::memory::Capacity::Fixed(0),
    );
    assert!(state.append(vec![entry(1, 0, b"old")]).is_ok());
    assert!(state.truncate_after(None).is_ok());
    assert!(state.append(vec![entry(2, 0, b"new")]).is_ok());
    // The writer reports the location of the old entry only after the truncation.
    let location = EntryLocation::new(1, 12288, 44, 0).unwrap();
    state.mark_written([(0, location)].into_iter());
    let (_, cached) = state.find(0..1, usize::MAX);
    assert_eq!(cached, [entry(2, 0, b"new")], "the entry was evicted before it was written");
}

#[test]
fn purge_beyond_the_end_advances_the_last_log_id() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    append(&wal, entries(1, 0..5, b"x"));
    wait(|done| wal.purge_through(id(4, 100), done)).unwrap();
    assert_eq!(
        (wal.last(), wal.purged(), read_all(&wal)),
        (Some(id(4, 100)), Some(id(4, 100)), vec![])
    );
    append(&wal, vec![entry(5, 101, b"y")]);
    wal.close().unwrap();
    let wal = open(&disk);
    assert_eq!(
        (wal.last(), wal.purged(), read_all(&wal)),
        (Some(id(5, 101)), Some(id(4, 100)), vec![entry(5, 101, b"y")])
    );
}

#[test]
fn invalid_requests_are_rejected_and_change_nothing() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    append(&wal, entries(1, 0..5, b"x"));
    wait(|done| wal.purge_through(id(1, 2), done)).unwrap();
    let gap = wait(|done| wal.append(vec![entry(1, 6, b"x")], done)).unwrap_err();
    assert!(gap.to_string().contains("the next index is 5"), "{gap}");
    let inside = wait(|done| wal.append(vec![entry(1, 5, b"x"), entry(1, 5, b"x")], done)).unwrap_err();
    assert!(inside.to_string().contains("the next index is 6"), "{inside}");
    let truncated = wait(|done| wal.truncate_after(Some(id(1, 1)), done)).unwrap_err();
    assert!(truncated.to_string().contains("purged"), "{truncated}");
    assert_eq!(wal.last(), Some(id(1, 4)));
    assert!(!wal.is_poisoned());
    let wal = Wal::clone(&wal);
    wal.clone().close().unwrap();
    let closed = wait(|done| wal.save_vote(vote(1), done)).unwrap_err();
    assert!(closed.to_string().contains("closed"), "{closed}");
}

#[test]
fn callbacks_run_in_order() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    let order = Arc::new(Mutex::new(Vec::new()));
    let callback = |number: u64| -> WriteCallback {
        let order = Arc::clone(&order);
        Box::new(move |outcome| {
            outcome.unwrap();
            order.lock().unwrap().push(number);
        })
    };
    for number in 0..300 {
        match number % 3 {
            0 => wal.append(vec![entry(1, number / 3, b"x")], callback(number)),
            1 => wal.save_vote(vote(number), callback(number)),
            _ => wal.append(vec![], callback(number)),
        }
    }
    wal.close().unwrap();
    assert_eq!(*order.lock().unwrap(), (0..300).collect::<Vec<_>>());
}

#[test]
fn callback_can_drop_the_last_handle() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    let (sender, receiver) = mpsc::channel();
    let handle = wal.clone();
    wal.append(
        vec![entry(1, 0, b"x")],
        Box::new(move |outcome| {
            drop(handle);
            drop(sender.send(outcome));
        }),
    );
    drop(wal);
    receiver.recv().unwrap().unwrap();
}

#[test]
fn invalid_option_is_named_in_the_error() {
    let directory = tempfile::tempdir().unwrap();
    let options = WalOptions {
        segment_bytes: 1,
        ..small_options()
    };
    let error = Wal::open(directory.path(), options).map(drop).unwrap_err();
    let OpenError::InvalidOption { option, found, .. } = error else {
        panic!("{error}");
    };
    assert_eq!((option, found), ("segment_bytes", 1));
}
