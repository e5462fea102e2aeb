//! Damage at every byte of a small log. Durable data is never lost silently, and a torn tail never prevents a start.

use super::*;
use crate::log::OpenError;
use crate::log::disk::Disk;
use crate::log::record::{Frame, Salt};
use crate::log::recovery::{RecoveredLog, recover};
use crate::log::segment::{self, DATA_OFFSET, FORMAT, LogMeta, SegmentHeader};

/// A log of twelve groups in one segment: entries, votes, a truncation, a purge.
struct SmallLog {
    disk: FakeDisk,
    bytes: Vec<u8>,
    /// Offset of the first record, followed by the end offset of each group.
    ends: Vec<usize>,
    header: SegmentHeader,
}

const FILE: &str = "00000000000000000001.seg";

/// Position of the mark: at the last group, as after an idle flush, or one group earlier, as after a power loss right after the last
/// group's flush.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MarkAt {
    LastGroup,
    GroupBefore,
}

fn small_log(mark: MarkAt) -> SmallLog {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    for index in 0..8 {
        append(&wal, vec![entry(1, index, &vec![0xA0 + index as u8; 5 + index as usize])]);
    }
    wait(|done| wal.save_vote(vote(2), done)).unwrap();
    wait(|done| wal.truncate_after(Some(id(1, 5)), done)).unwrap();
    wait(|done| wal.purge_through(id(1, 1), done)).unwrap();
    let before = disk.bytes(FILE);
    append(&wal, vec![entry(2, 6, b"the last group"), entry(2, 7, b"has two entries")]);
    let after = disk.bytes(FILE);
    wal.close().unwrap();
    let mut bytes = after;
    if mark == MarkAt::GroupBefore {
        bytes[4096..DATA_OFFSET as usize].copy_from_slice(&before[4096..DATA_OFFSET as usize]);
    }
    disk.set_bytes(FILE, &bytes);
    let header = SegmentHeader::read(&bytes).unwrap();
    let mut ends = vec![DATA_OFFSET as usize];
    let mut offset = DATA_OFFSET as usize;
    while let Some(frame) = Frame::read(&bytes[offset..], &header.salt) {
        offset += frame.length;
        if frame.is_last {
            ends.push(offset);
        }
    }
    assert_eq!(ends.len(), 13);
    SmallLog { disk, bytes, ends, header }
}

fn recover_bytes(bytes: &[u8]) -> Result<RecoveredLog, OpenError> {
    let disk = FakeDisk::new();
    disk.create(FILE).unwrap();
    disk.set_bytes(FILE, bytes);
    disk.flush_dir().unwrap();
    recover(&disk).map(|found| found.expect("the segment is there"))
}

/// Applies `damage` at every offset of the records. Recovery must reject the log, except if the mark is one group earlier and only the last
/// group is affected, which is a torn tail.
fn damage_every_offset(name: &str, damage: impl Fn(&mut Vec<u8>, usize)) {
    for mark in [MarkAt::LastGroup, MarkAt::GroupBefore] {
        let small = small_log(mark);
        let last_end = *small.ends.last().unwrap();
        let last_start = small.ends[small.ends.len() - 2];
        for offset in DATA_OFFSET as usize..last_end {
            let mut bytes = small.bytes.clone();
            damage(&mut bytes, offset);
            if bytes.get(..last_end) == Some(&small.bytes[..last_end]) {
                continue;
            }
            let intact_before = bytes.get(..last_start) == Some(&small.bytes[..last_start]);
            let case = format!("{name} at {offset}, mark {mark:?}");
            let outcome = recover_bytes(&bytes);
            if mark == MarkAt::GroupBefore && intact_before {
                let found = outcome.unwrap_or_else(|error| panic!("{case}: a torn tail was rejected: {error}"));
                assert_eq!((found.replay.group, found.end), (11, last_start as u64), "{case}");
                let meta = found.replay.meta;
                assert_eq!((meta.last, meta.vote), (Some(id(1, 5)), Some(vote(2))), "{case}");
            } else {
                let error = outcome.map(drop).expect_err(&format!("{case}: accepted"));
                assert!(matches!(error, OpenError::Damaged { .. }), "{case}: {error}");
            }
        }
    }
}

#[test]
fn truncation_at_any_offset_is_detected() {
    damage_every_offset("cut", |bytes, offset| bytes.truncate(offset));
}

#[test]
fn zeroed_tail_at_any_offset_is_detected() {
    damage_every_offset("zeroed tail", |bytes, offset| bytes[offset..].fill(0));
}

#[test]
fn zeroed_hole_at_any_offset_is_detected() {
    damage_every_offset("hole", |bytes, offset| bytes[offset..offset + 8].fill(0));
}

#[test]
fn bit_flip_at_any_offset_is_detected() {
    for bit in [0x01, 0x80] {
        damage_every_offset("flip", |bytes, offset| bytes[offset] ^= bit);
    }
}

#[test]
fn overwritten_range_at_any_offset_is_detected() {
    damage_every_offset("smash", |bytes, offset| bytes[offset..offset + 64].fill(0xFF));
}

/// The mark would also reveal this damage, so the test resets it: a record of a later group must be enough.
#[test]
fn bit_flip_before_a_later_group_is_detected_without_the_mark() {
    let mut small = small_log(MarkAt::LastGroup);
    let oldest = LogMeta::default().mark(0).encode(&small.header.salt);
    small.bytes[4096..DATA_OFFSET as usize].fill(0);
    small.bytes[4096..4096 + oldest.len()].copy_from_slice(&oldest);
    let last_start = small.ends[11];
    for offset in DATA_OFFSET as usize..last_start {
        let mut bytes = small.bytes.clone();
        bytes[offset] ^= 0x04;
        let error = recover_bytes(&bytes).map(drop).expect_err(&format!("byte {offset}: accepted"));
        assert!(error.to_string().contains("follows it"), "byte {offset}: {error}");
    }
    // No group follows the last one, so damage there is a torn tail.
    let mut bytes = small.bytes.clone();
    bytes[last_start + 20] ^= 0x04;
    assert_eq!(recover_bytes(&bytes).unwrap().replay.group, 11);
}

#[test]
fn bit_flip_in_the_header_is_detected() {
    let small = small_log(MarkAt::LastGroup);
    for offset in 0..136 {
        let mut bytes = small.bytes.clone();
        bytes[offset] ^= 0x10;
        let error = recover_bytes(&bytes).map(drop).unwrap_err();
        assert!(matches!(error, OpenError::Damaged { offset: 0, .. }), "byte {offset}: {error}");
    }
}

#[test]
fn one_corrupt_mark_is_tolerated_but_two_are_not() {
    let small = small_log(MarkAt::LastGroup);
    for corrupt in [4096_usize, 8192] {
        let mut bytes = small.bytes.clone();
        bytes[corrupt] ^= 1;
        assert_eq!(recover_bytes(&bytes).unwrap().replay.group, 12);
    }
    let mut bytes = small.bytes.clone();
    bytes[4096..12288].fill(0);
    assert!(recover_bytes(&bytes).map(drop).unwrap_err().to_string().contains("neither mark"));
}

#[test]
fn torn_tail_is_zeroed_and_appends_continue() {
    let small = small_log(MarkAt::GroupBefore);
    let mut bytes = small.bytes.clone();
    // The first record of the last group never reached the disk, the second did.
    let last_start = small.ends[11];
    bytes[last_start..last_start + 30].fill(0);
    small.disk.set_bytes(FILE, &bytes);
    let wal = open(&small.disk);
    assert_eq!(wal.last(), Some(id(1, 5)));
    // If the second record stayed, it could be mistaken for part of the next group, which reuses the number.
    assert!(small.disk.bytes(FILE)[last_start..].iter().all(|byte| *byte == 0));
    append(&wal, vec![entry(3, 6, b"instead")]);
    wal.close().unwrap();
    let wal = open(&small.disk);
    assert_eq!(wal.last(), Some(id(3, 6)));
    assert_eq!(small.disk.bytes(FILE).len(), small.bytes.len());
}

#[test]
fn truncated_segment_is_restored_to_full_length() {
    let small = small_log(MarkAt::GroupBefore);
    small.disk.set_bytes(FILE, &small.bytes[..small.ends[11] + 3]);
    let wal = open(&small.disk);
    assert_eq!(wal.last(), Some(id(1, 5)));
    drop(wal);
    assert_eq!(small.disk.bytes(FILE).len(), small.bytes.len());
}

#[test]
fn open_advances_the_mark_to_the_recovered_end() {
    // The last group was only in the page cache when the process was killed. Once a member has started with it, it must not be lost.
    let small = small_log(MarkAt::GroupBefore);
    drop(open(&small.disk));
    let mut bytes = small.disk.bytes(FILE);
    bytes[small.ends[11]..].fill(0);
    assert!(matches!(recover_bytes(&bytes).map(drop), Err(OpenError::Damaged { .. })));
}

#[test]
fn newer_format_is_rejected_with_a_remedy() {
    let small = small_log(MarkAt::LastGroup);
    let mut bytes = small.bytes.clone();
    bytes[16..20].copy_from_slice(&(FORMAT + 1).to_le_bytes());
    let checksum = crc32c::crc32c(&bytes[12..136]);
    bytes[8..12].copy_from_slice(&checksum.to_le_bytes());
    let error = recover_bytes(&bytes).map(drop).unwrap_err();
    assert!(
        matches!(
            error,
            OpenError::NewerFormat {
                found: 2,
                supported: 1,
                ..
            }
        ),
        "{error}"
    );
    assert!(error.to_string().contains("start the version of kvnode that wrote it"), "{error}");
}

#[test]
fn records_with_another_salt_are_rejected() {
    let small = small_log(MarkAt::LastGroup);
    let other = Salt::new([9; 16]);
    assert!(Frame::read(&small.bytes[DATA_OFFSET as usize..], &small.header.salt).is_some());
    assert!(Frame::read(&small.bytes[DATA_OFFSET as usize..], &other).is_none());
}

#[test]
fn missing_foreign_or_corrupt_segment_is_rejected() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    for entry in entries(1, 0..60, &[7; 500]) {
        append(&wal, vec![entry]);
    }
    wal.close().unwrap();
    let count = disk.list().unwrap().iter().filter(|name| name.ends_with(".seg")).count() as u64;
    assert!(count >= 4, "{count} segments");
    assert!(recover(&disk).is_ok());
    type Damage = fn(&FakeDisk, &str);
    let damage: [(&str, Damage); 3] = [
        ("is missing", |disk, name| disk.remove(name).unwrap()),
        ("is foreign", |disk, name| {
            let mut header = SegmentHeader::read(&disk.bytes(name)).unwrap();
            header.salt = Salt::new([0x55; 16]);
            let mut bytes = small_log(MarkAt::LastGroup).bytes;
            bytes[..136].copy_from_slice(&header.encode());
            disk.set_bytes(name, &bytes);
        }),
        ("has a flipped bit", |disk, name| {
            let mut bytes = disk.bytes(name);
            bytes[DATA_OFFSET as usize + 100] ^= 1;
            disk.set_bytes(name, &bytes);
        }),
    ];
    for (what, damage) in damage {
        for number in 1..=count {
            let disk = disk.copy();
            damage(&disk, &segment::name(number));
            let outcome = recover(&disk).map(drop);
            assert!(
                matches!(outcome, Err(OpenError::Damaged { .. })),
                "segment {number} of {count} {what}"
            );
        }
    }
}
