//! Tests of the log on full and failing disks.

use std::{io::ErrorKind, sync::Mutex};

use super::*;
use crate::{fixtures::wait_until, log::disk::fake::FlushMode};

/// Opens a log with one entry, and returns it with the errors that were passed to `on_fatal`.
fn open_recording_fatal(disk: &FakeDisk) -> (Wal, Arc<Mutex<Vec<String>>>) {
    let fatal = Arc::new(Mutex::new(Vec::new()));
    let reasons = Arc::clone(&fatal);
    let on_fatal = Arc::new(move |error: io::Error| reasons.lock().unwrap().push(error.to_string()));
    let wal = open_with(
        disk,
        WalOptions {
            on_fatal,
            ..small_options()
        },
    );
    append(&wal, vec![entry(1, 0, b"before")]);
    (wal, fatal)
}

fn fill(wal: &Wal, from: u64) -> mpsc::Receiver<io::Result<()>> {
    let (sender, receiver) = mpsc::channel();
    for entry in entries(1, from..from + 20, &[1; 1000]) {
        let sender = sender.clone();
        wal.append(vec![entry], Box::new(move |outcome| drop(sender.send(outcome))));
    }
    receiver
}

#[test]
fn full_disk_pauses_writes_until_space_is_freed() {
    let disk = FakeDisk::new();
    let wal = open(&disk);
    append(&wal, vec![entry(1, 0, b"before")]);
    disk.set_capacity(disk.used_bytes() + 8 * 1024);
    let results = fill(&wal, 1);
    wait_until("the log waits for space", || wal.metrics().waiting_for_space);
    assert!(!wal.is_poisoned());
    let acked_while_full = results.try_iter().inspect(|outcome| assert!(outcome.is_ok())).count();
    assert!(acked_while_full < 20);
    assert_eq!(read_all(&wal).len(), 21, "reads still work");
    disk.set_capacity(u64::MAX);
    for _ in acked_while_full..20 {
        let result = results.recv_timeout(Duration::from_secs(20));
        result.expect("acknowledged once there is space").unwrap();
    }
    assert!(!wal.metrics().waiting_for_space);
    wal.close().unwrap();
    assert_eq!(read_all(&open(&disk)).len(), 21);
}

/// Connections can use up all file descriptors. The log then waits, as it does for disk space.
#[test]
fn rollover_waits_for_a_file_descriptor() {
    let disk = FakeDisk::new();
    let (wal, fatal) = open_recording_fatal(&disk);
    disk.set_has_descriptors(false);
    // Far more than one segment holds.
    let results = fill(&wal, 1);
    let more = fill(&wal, 21);
    wait_until("the log waits for a descriptor", || {
        wal.metrics().waiting_for_space || wal.is_poisoned()
    });
    assert!(!wal.is_poisoned(), "{:?}", fatal.lock().unwrap());
    disk.set_has_descriptors(true);
    for results in [results, more] {
        for _ in 0..20 {
            let result = results.recv_timeout(Duration::from_secs(20));
            result.expect("acknowledged once there is a descriptor").unwrap();
        }
    }
    wal.close().unwrap();
    assert!(fatal.lock().unwrap().is_empty());
    assert_eq!(read_all(&open(&disk)).len(), 41);
}

#[test]
fn close_on_a_full_disk_fails_and_keeps_acknowledged_writes() {
    let disk = FakeDisk::new();
    let (wal, fatal) = open_recording_fatal(&disk);
    disk.set_capacity(disk.used_bytes());
    let results = fill(&wal, 1);
    wait_until("the log waits for space", || wal.metrics().waiting_for_space);
    let error = wal.close().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    let outcomes: Vec<_> = results.try_iter().collect();
    assert_eq!(outcomes.len(), 20, "every callback is called");
    let acked = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    assert!(fatal.lock().unwrap().is_empty(), "a full disk is not fatal");
    disk.set_capacity(u64::MAX);
    let kept = read_all(&open(&disk)).len();
    assert!(kept > acked, "{kept} entries kept, {acked} acknowledged after the first");
}

#[test]
fn failed_flush_is_fatal_and_never_retried() {
    let disk = FakeDisk::new();
    let (wal, fatal) = open_recording_fatal(&disk);
    // Wait for the segment thread's last flush, of the directory, so that the injected failure hits the writer.
    wait_until("the next segment is prepared", || {
        disk.durable_names().iter().any(|name| name.ends_with(".spare"))
    });
    disk.set_flush(FlushMode::Fails);
    let error = wait(|done| wal.append(vec![entry(1, 1, b"lost")], done)).unwrap_err();
    assert!(error.to_string().contains("input/output error"), "{error}");
    // The disk works again, but the contents of the page cache are unknown.
    disk.set_flush(FlushMode::Normal);
    let fsyncs = wal.metrics().fsyncs;
    let rejected = wait(|done| wal.save_vote(vote(9), done)).unwrap_err();
    assert!(rejected.to_string().contains("restart the process"), "{rejected}");
    wait_until("the log reports the failure", || !fatal.lock().unwrap().is_empty());
    assert!(wal.is_poisoned());
    assert_eq!(wal.metrics().fsyncs, fsyncs);
    assert!(wal.close().is_err());
    assert_eq!(fatal.lock().unwrap().len(), 1, "reported once");
    assert_eq!(open(&disk).vote(), None);
}

#[test]
fn reading_a_corrupt_entry_reports_its_location() {
    let disk = FakeDisk::new();
    let wal = open_without_cache(&disk);
    append(&wal, vec![entry(1, 0, b"zero"), entry(1, 1, b"one")]);
    let name = "00000000000000000001.seg";
    let mut bytes = disk.bytes(name);
    let offset = bytes.windows(4).position(|window| window == b"zero").unwrap();
    bytes[offset] ^= 1;
    disk.set_bytes(name, &bytes);
    let error = wal.read(0..2, usize::MAX).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidData);
    let expected = "entry 0 is unreadable in fake/00000000000000000001.seg at byte 12288";
    assert!(error.to_string().contains(expected), "{error}");
    assert_eq!(wal.read(1..2, usize::MAX).unwrap(), [entry(1, 1, b"one")]);
}
