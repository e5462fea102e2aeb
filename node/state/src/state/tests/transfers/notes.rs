//! Tests of the notes of restores.

use super::*;
use crate::state::transfers::{RestoreNote, note::MAX_NOTES};

fn note(id: &str) -> Command {
    Command::Transfer(TransferCommand::Note(RestoreNote {
        id: id.to_owned(),
        name: "n".to_owned(),
        text: "x".to_owned(),
    }))
}

fn new_shard() -> TestShard {
    let mut shard = TestShard::new();
    shard.run_all((2..=Level::RESTORE_NOTES.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard
}

#[test]
fn note_matches_its_golden_file() {
    let mut shard = new_shard();
    let proposal = Proposal {
        time_ms: START,
        command: note("t"),
    };
    assert_eq!(proposal.command.level(), Level::RESTORE_NOTES);
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
    shard.run(note("t"));
    let (key, value) = shard.view().rows(Keyspace::Tenants).next().unwrap().unwrap();
    let samples = [("command", proposal.encode()), ("key", key), ("value", value)];
    crate::fixtures::assert_golden_file("src/state/tests/golden/notes.txt", samples.into_iter());
}

#[test]
fn full_table_drops_its_oldest_note() {
    let mut shard = new_shard();
    shard.run_all((0..=MAX_NOTES).map(|number| note(&number.to_string())));
    shard.run(note("2"));
    let view = shard.view();
    assert_eq!(["0", "1"].map(|id| view.restore_note(id, "n")), [None, Some("x")]);
    assert_eq!(view.rows(Keyspace::Tenants).count(), MAX_NOTES);
}
