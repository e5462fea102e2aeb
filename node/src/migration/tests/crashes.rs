//! Tests that a migration loses no data if it is killed at any step.

use std::fs;

use bytes::Bytes;

use super::{MigrationStep, TestDir, list_sorted, must_succeed, small_volume};
use crate::{
    log::{Entry, LogId},
    migration::{self, entry},
};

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
