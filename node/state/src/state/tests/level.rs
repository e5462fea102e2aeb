//! Tests of the feature level: it rises in single steps, and a member refuses data above the level that it supports.

use super::*;
use crate::state::snapshot::{SnapshotError, SnapshotReceiver, SnapshotStream};

const NEWER_LEVEL_ERROR: &str = "this data is of feature level 2, this program knows up to 1: run kvnode of a version that knows level 2";

fn raise(level: u32) -> Command {
    Command::RaiseLevel { level: Level(level) }
}

/// Opens a state machine that supports feature levels up to `level`.
fn open_up_to(directory: &Path, level: Level) -> Result<(Machine<FjallStore>, Views), StoreError> {
    Machine::open_with_max_level(FjallStore::open(directory).unwrap(), level)
}

#[test]
fn level_starts_at_first_and_rises_in_single_steps() {
    let mut shard = TestShard::new();
    assert_eq!(shard.view().level(), Level::FIRST);
    assert_eq!(shard.run(raise(3)), refused(Refusal::LevelSkipped { level: Level(1) }));
    assert_eq!(shard.run(raise(1)), Response::Level(Level(1)));
    assert_eq!(shard.run(raise(2)), Response::Level(Level(2)));
    assert_eq!(shard.run(raise(1)), Response::Level(Level(2)), "it never falls");
    assert_eq!(shard.run(raise(2)), Response::Level(Level(2)));
    assert_eq!(shard.view().level(), Level(2));
    assert_eq!(shard.view().revision(), 0, "raising the level takes no revision");
    assert_eq!(shard.reopen().view().level(), Level(2));
}

#[test]
fn rows_of_a_higher_level_are_refused_and_left_unmodified() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("k", "v");
    shard.run(raise(2));
    let directory = shard.close();
    let before = dump(directory.path());
    for _ in 0..2 {
        let error = open_up_to(directory.path(), Level::FIRST).err().unwrap();
        assert_eq!(error.to_string(), NEWER_LEVEL_ERROR);
        assert!(!error.is_damage(), "a newer release can read it");
        assert_eq!(dump(directory.path()), before);
    }
    let (_machine, views) = open_up_to(directory.path(), Level::NEWEST).unwrap();
    assert_eq!(views.latest().level(), Level(2));
}

#[test]
fn raise_to_an_unsupported_level_is_not_applied() {
    let directory = tempfile::tempdir().unwrap();
    let (mut machine, views) = open_up_to(directory.path(), Level::FIRST).unwrap();
    let first = entry(1, START, put_tenant("acme", TenantLimits::default()));
    machine.apply(vec![first]).unwrap();
    drop((machine, views));
    let before = dump(directory.path());
    let entries = || {
        vec![
            entry(2, START, put("k", "v")),
            entry(3, START, raise(2)),
            entry(4, START, put("l", "v")),
        ]
    };
    // The result is the same after a restart.
    for _ in 0..2 {
        let (mut machine, views) = open_up_to(directory.path(), Level::FIRST).unwrap();
        assert_eq!(machine.apply(entries()).unwrap_err().to_string(), NEWER_LEVEL_ERROR);
        assert_eq!(views.latest().applied().unwrap().index, 1);
        assert!(machine.apply(entries()).is_err(), "the machine has stopped");
        drop((machine, views));
        assert_eq!(dump(directory.path()), before);
    }
    let (mut machine, views) = open_up_to(directory.path(), Level::NEWEST).unwrap();
    machine.apply(entries()).unwrap();
    assert_eq!((views.latest().level(), views.latest().revision()), (Level(2), 3));
}

#[test]
fn snapshot_of_a_higher_level_is_refused_at_its_header() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(raise(2));
    let header = SnapshotStream::new(shard.view(), ORIGIN).unwrap().next().unwrap().unwrap();
    let begin = |max_level| {
        let mut created = false;
        let create = || {
            created = true;
            Err(StoreError::NotReplaceable)
        };
        let result = SnapshotReceiver::begin(&header, ORIGIN, max_level, create, Arc::new(|_| ()));
        (result.err().unwrap(), created)
    };
    let (error, created) = begin(Level::FIRST);
    assert_eq!(error.to_string(), NEWER_LEVEL_ERROR);
    assert!(!created, "no store was created for its rows");
    assert!(matches!(
        begin(Level::NEWEST),
        (SnapshotError::Store(StoreError::NotReplaceable), true)
    ));
}

#[test]
fn rebuild_skips_revisions_only_from_its_level() {
    use crate::state::rebuild::SKIPPED_REVISIONS;

    for (level, skipped) in [(10, 0), (11, SKIPPED_REVISIONS)] {
        let mut shard = TestShard::with_tenant(TenantLimits::default());
        shard.run_all((2..=level).map(raise));
        let last = shard.view().revision();
        for term in [2, 1_000_000_000, 1_000_000_001] {
            shard.index += 1;
            let id = EntryId { term, index: shard.index };
            let body = EntryBody::Blank;
            shard.machine.apply(vec![CommittedEntry { id, body }]).unwrap();
        }
        let view = shard.reopen().view();
        let next = last + skipped;
        assert_eq!(view.revision(), next);
        let lost = [last, last + 1, next].map(|revision| view.revision_after_loss(revision));
        assert_eq!(lost, [None, (skipped > 0).then_some(next), None]);
    }
}
