//! Tests interrupted migrations. A kill at any step loses no data. Damage or a full disk stops the migration, reports the cause, and leaves
//! the old data unchanged.

use std::{fs, process::Command};

use bytes::Bytes;
use kvfleet_node_core::log::{Entry, LogId};
use kvfleet_node_state::storage::{FsSpace, Keyspace};

use super::{MigrationError, MigrationStep, TestDir, list_sorted, must_succeed, run_ok, small_volume};
use crate::{
    lifecycle::with_sources,
    migration::{self, entry},
};

fn assert_damaged(directory: &TestDir, cause: &str) {
    let before = (list_sorted(&directory.path("sm")), fs::read(directory.path("sm/CURRENT")).unwrap());
    let error = directory.migrate().unwrap_err();
    let message = with_sources(&error);
    assert!(
        matches!(error, MigrationError::Damaged { .. }) && message.contains(cause),
        "{message}"
    );
    assert!(!message.contains("other kvnode"), "no other process is involved: {message}");
    assert_eq!(
        (list_sorted(&directory.path("sm")), fs::read(directory.path("sm/CURRENT")).unwrap()),
        before
    );
}

fn assert_damaged_and_unchanged(directory: &TestDir, cause: &str) {
    let before = directory.old_contents();
    assert_damaged(directory, cause);
    assert!(directory.old_contents() == before);
}

#[test]
fn corrupt_value_does_not_get_a_valid_digest() {
    let directory = TestDir::release_0_1();
    directory.edit_rows(Keyspace::Records, |records| {
        let (key, value) = records.first_key_value().unwrap().into_inner().unwrap();
        records.insert(key, [value.as_ref(), b"!"].concat()).unwrap();
    });
    assert_damaged_and_unchanged(&directory, "the rows have digest");
}

#[test]
fn undecodable_row_is_reported() {
    let directory = TestDir::release_0_1();
    directory.edit_rows(Keyspace::Usage, |usage| usage.insert([0, 0, 0, 1], [1, 5]).unwrap());
    assert_damaged_and_unchanged(&directory, "keyspace usage");
}

#[test]
fn undecodable_entry_is_reported() {
    let directory = TestDir::release_0_1();
    let mut index = 0;
    directory.edit_log(|wal| {
        let last = wal.last().unwrap();
        index = last.index + 1;
        let id = LogId { index, ..last };
        let payload = Bytes::from_static(b"\x01\x05\x63");
        wal.append(vec![Entry { id, payload }], must_succeed());
    });
    assert_damaged_and_unchanged(&directory, &format!("log entry {index} cannot be decoded"));
}

#[test]
fn rows_behind_the_purge_point_are_rejected() {
    let directory = TestDir::release_0_1();
    directory.edit_log(|wal| wal.purge_through(wal.last().unwrap(), must_succeed()));
    assert_damaged_and_unchanged(&directory, "the rows end before it");
}

#[test]
fn missing_log_is_rejected() {
    let directory = TestDir::release_0_1();
    fs::remove_dir_all(directory.path("raft")).unwrap();
    fs::create_dir(directory.path("raft")).unwrap();
    assert_damaged_and_unchanged(&directory, "the log is empty");
}

#[test]
fn log_identifies_format_1_when_rows_are_unreadable() {
    for (file, cause) in [
        ("sm/CURRENT", "not a store directory"),
        ("sm/0/version", "cannot open the state store"),
    ] {
        let directory = TestDir::release_0_1();
        fs::write(directory.path(file), "damaged").unwrap();
        assert_damaged(&directory, cause);
    }
}

#[test]
fn damage_in_format_2_does_not_start_a_migration() {
    let directory = TestDir::release_0_1();
    directory.migrate().unwrap();
    fs::write(directory.path("sm/CURRENT"), "damaged").unwrap();
    assert_eq!(directory.migrate().unwrap(), []);
}

#[test]
fn lack_of_space_is_detected_before_any_write() {
    let directory = TestDir::release_0_1();
    let before = directory.old_contents();
    let total = 8 << 30;
    let free = 5 << 20;
    let error = migration::run(&directory.open(), |_| Ok(FsSpace { total, free }), |_| {}).unwrap_err();
    let message = with_sources(&error);
    assert!(matches!(error, MigrationError::DiskFull { .. }), "{message}");
    assert!(
        message.contains("enlarge the volume") && message.contains("MiB more than there is"),
        "{message}"
    );
    assert_eq!(list_sorted(&directory.path("sm")), ["0", "CURRENT"]);
    assert!(directory.old_contents() == before);
}

#[test]
fn log_on_another_file_system_is_rejected_before_commit() {
    let directory = TestDir::release_0_1();
    let is_in_memory = std::env::temp_dir().starts_with("/dev/shm");
    let other = tempfile::tempdir_in(if is_in_memory { "/var/tmp" } else { "/dev/shm" }).unwrap();
    run_ok(Command::new("mv").arg(directory.path("raft")).arg(other.path()));
    std::os::unix::fs::symlink(other.path().join("raft"), directory.path("raft")).unwrap();
    let error = directory.migrate().unwrap_err();
    assert!(matches!(error, MigrationError::Failed { .. }), "{error}");
    assert!(with_sources(&error).contains("different file systems"));
    assert_eq!(list_sorted(&directory.path("sm")), ["0", "CURRENT"]);
}

/// Migrates the directory, and returns a copy of it at each step.
fn copies_at_each_step(directory: &TestDir) -> Vec<(MigrationStep, TestDir)> {
    let mut copies = Vec::new();
    migration::run(&directory.open(), small_volume, |step| copies.push((step, directory.copy()))).unwrap();
    copies
}

fn killed_at(target: MigrationStep) -> TestDir {
    let copies = copies_at_each_step(&TestDir::release_0_1());
    copies.into_iter().find(|(step, _)| *step == target).unwrap().1
}

/// Appends an entry, as a running member would.
fn append(directory: &TestDir, payload: &'static [u8]) -> Entry {
    let mut appended = None;
    directory.edit_log(|wal| {
        let last = wal.last().unwrap();
        let id = LogId {
            index: last.index + 1,
            ..last
        };
        let payload = Bytes::from_static(payload);
        wal.append(vec![appended.insert(Entry { id, payload }).clone()], must_succeed());
    });
    appended.unwrap()
}

#[test]
fn restart_after_any_step_gives_the_same_result() {
    let directory = TestDir::release_0_1();
    let old = directory.old_contents();
    let copies = copies_at_each_step(&directory);
    let new = directory.new_contents();
    assert_eq!(copies.len(), 7);
    let mut is_committed = false;
    for (step, copy) in copies {
        is_committed |= step == MigrationStep::Committed;
        assert!(is_committed || copy.old_contents() == old, "{step:?} changed the old data");
        copy.migrate().unwrap();
        assert!(copy.new_contents() == new, "killed at {step:?}");
        assert_eq!(list_sorted(&copy.path("sm")).len(), 2, "{step:?}");
        assert_eq!(copy.migrate().unwrap(), [], "{step:?}");
    }
}

#[test]
fn kill_during_removal_of_the_old_log_is_harmless() {
    let directory = killed_at(MigrationStep::NewLogInstalled);
    fs::remove_dir_all(directory.path("sm/1/migration/old-raft")).unwrap();
    let before = directory.new_contents();
    directory.migrate().unwrap();
    assert!(directory.new_contents() == before);
    assert!(!directory.path("sm/1/migration").exists());
}

#[test]
fn empty_log_created_between_the_renames_is_replaced() {
    let directory = killed_at(MigrationStep::OldLogMoved);
    directory.edit_log(|_| {});
    directory.migrate().unwrap();
    assert!(directory.new_contents().entries.len() > 1_000);
}

#[test]
fn entries_that_another_release_appended_after_a_kill_are_kept() {
    // A sweep in format 1, and a blank entry.
    for (step, payload) in [
        (MigrationStep::LogWritten, b"\x01\x05\x03\x07".as_slice()),
        (MigrationStep::Committed, b""),
    ] {
        let directory = killed_at(step);
        let Entry { id, payload } = append(&directory, payload);
        directory.migrate().unwrap();
        let payload = entry::convert(&payload).unwrap();
        assert_eq!(directory.new_contents().entries.last(), Some(&Entry { id, payload }), "{step:?}");
    }
}
