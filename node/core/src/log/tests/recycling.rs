//! Tests of segment recycling: purged segments are reused, their number is bounded, and their stale contents are ignored.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::log::disk::Disk;

fn files(disk: &FakeDisk, suffix: &str) -> Vec<String> {
    disk.list().unwrap().into_iter().filter(|name| name.ends_with(suffix)).collect()
}

#[test]
fn purged_segments_are_reused() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    for index in 0..2000_u64 {
        append(&wal, vec![entry(1, index, &index.to_le_bytes().repeat(40))]);
        if index % 50 == 49 {
            wait(|done| wal.purge_through(id(1, index - 20), done)).unwrap();
        }
    }
    assert!(wal.metrics().segments > 100, "{:?}", wal.metrics());
    let expected = read_all(&wal);
    assert_eq!(expected.len(), 20);
    wal.close().unwrap();
    assert!(files(&disk, ".seg").len() <= 20, "{:?}", files(&disk, ""));
    assert!(files(&disk, ".spare").len() <= 3, "{:?}", files(&disk, ""));
    let wal = open(&disk);
    assert_eq!(read_all(&wal), expected);
    assert!(files(&disk, ".spare").len() <= small_options().spare_segments);
}

#[test]
fn spares_of_another_segment_size_are_deleted() {
    let disk = FakeDisk::new();
    let large = WalOptions {
        segment_bytes: 64 * 1024,
        first_segment_bytes: 64 * 1024,
        ..small_options()
    };
    let wal = open_with(&disk, large);
    let written = entries(1, 0..600, &[0x5A; 500]);
    written.iter().take(400).for_each(|entry| append(&wal, vec![entry.clone()]));
    wait(|done| wal.purge_through(id(1, 199), done)).unwrap();
    wal.close().unwrap();
    assert!(!files(&disk, ".spare").is_empty(), "{:?}", files(&disk, ""));

    let wal = open(&disk);
    written.iter().skip(400).for_each(|entry| append(&wal, vec![entry.clone()]));
    wal.close().unwrap();
    assert!(files(&disk, ".spare").iter().all(|name| disk.bytes(name).len() == 16 * 1024));
    assert_eq!(read_all(&open(&disk)), written[200..]);
}

#[test]
fn stale_records_in_a_reused_segment_are_ignored() {
    let disk = FakeDisk::new();
    let options = WalOptions {
        spare_segments: 3,
        ..small_options()
    };
    let wal = open_with(&disk, options);
    for entry in entries(1, 0..100, &[0x5A; 100]) {
        append(&wal, vec![entry]);
    }
    wait(|done| wal.save_vote(vote(5), done)).unwrap();
    wait(|done| wal.purge_through(id(1, 99), done)).unwrap();
    wal.close().unwrap();
    assert!(!files(&disk, ".spare").is_empty(), "{:?}", files(&disk, ""));

    // Write records of the same length into a reused segment, so that the stale records align with the new ones.
    let wal = open(&disk);
    let has_stale_data = |name: &String| disk.bytes(name).windows(50).any(|window| window == [0x5A; 50]);
    let mut next = 100;
    while next < 110 || !files(&disk, ".seg").last().is_some_and(has_stale_data) {
        assert!(next < 400, "no segment is reused: {:?}", files(&disk, ""));
        append(&wal, vec![entry(2, next, &[0xA5; 100])]);
        next += 1;
    }
    wal.close().unwrap();
    let wal = open(&disk);
    assert_eq!(
        (wal.vote(), wal.purged(), wal.last()),
        (Some(vote(5)), Some(id(1, 99)), Some(id(2, next - 1)))
    );
    assert_eq!(read_all(&wal), entries(2, 100..next, &[0xA5; 100]));
}

#[test]
fn oversized_entry_gets_a_larger_segment() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    let large = entry(1, 1, &vec![3; 100_000]);
    append(&wal, vec![entry(1, 0, b"small"), large.clone(), entry(1, 2, b"small")]);
    wal.close().unwrap();
    assert_eq!(read_all(&open(&disk))[1], large);
}

#[test]
fn request_larger_than_a_group_is_split() {
    let disk = FakeDisk::new();
    let options = WalOptions {
        group_bytes: 1000,
        ..small_options()
    };
    let wal = open_with(&disk, options);
    append(&wal, entries(1, 0..100, &[9; 200]));
    assert!(wal.metrics().groups >= 20, "{:?}", wal.metrics());
    wal.close().unwrap();
    assert_eq!(read_all(&open(&disk)), entries(1, 0..100, &[9; 200]));
}

#[test]
fn reads_during_purges_return_valid_entries() {
    let disk = FakeDisk::new();
    let wal = open_without_cache(&disk);
    let has_ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _ended = kvfleet_harness::wait::SetOnDrop(&has_ended);
        let reader = scope.spawn({
            let wal = wal.clone();
            let has_ended = &has_ended;
            move || {
                let mut count = 0;
                while !has_ended.load(Ordering::Relaxed) && wal.last().is_none_or(|last| last.index < 1999) {
                    for entry in wal.read(0..u64::MAX, 4000).unwrap() {
                        assert_eq!(entry.payload, entry.id.index.to_le_bytes().repeat(20));
                        count += 1;
                    }
                }
                count
            }
        });
        for index in 0..2000_u64 {
            append(&wal, vec![entry(1, index, &index.to_le_bytes().repeat(20))]);
            if index % 20 == 19 {
                wait(|done| wal.purge_through(id(1, index - 5), done)).unwrap();
            }
        }
        assert!(reader.join().unwrap() > 0);
    });
}
