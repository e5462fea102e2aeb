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
    shard.run_all((2..=9).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard
}

#[test]
fn note_matches_its_golden_file() {
    let mut shard = new_shard();
    let proposal = Proposal {
        time_ms: START,
        command: note("t"),
    };
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
    shard.run(note("t"));
    let (key, value) = shard.view().rows(Keyspace::Tenants).next().unwrap().unwrap();
    let samples = [("command", proposal.encode()), ("key", key), ("value", value)];
    crate::fixtures::assert_golden_file("src/state/tests/golden/notes.txt", samples.into_iter());
}

#[test]
fn full_table_drops_its_oldest_note() {
    let mut shard = new_shard();
    shard.run_all([note("oldest"), note("second")]);
    let mut batch = shard.new_batch();
    // Each command searches the table, so it is filled directly.
    let notes = std::sync::Arc::make_mut(&mut batch.tables.transfers.notes);
    let filler = notes.values().last().unwrap().clone();
    notes.extend((2..MAX_NOTES as u64 - 1).map(|number| (number, filler.clone())));
    for (id, oldest) in [("last", Some("x")), ("beyond", None)] {
        batch.remember_note(RestoreNote {
            id: id.to_owned(),
            ..RestoreNote::clone(&filler)
        });
        assert_eq!(batch.tables.transfers.note("oldest", "n"), oldest);
        assert_eq!(batch.tables.transfers.notes.len(), MAX_NOTES);
    }
    assert_eq!(batch.rows.range(Keyspace::Tenants, KeyRange::ALL).count(), 3);
}
