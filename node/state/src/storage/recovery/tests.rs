//! Damages closed stores. Each must be refused, or open with the rows after exactly one batch.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
};

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::storage::{FjallStore, Keyspace, RowWrite, Store as _};

/// Each batch writes a row with its number to these keyspaces.
const KEYSPACES: [Keyspace; 3] = [Keyspace::Meta, Keyspace::Usage, Keyspace::Records];

struct Fixture {
    store: FjallStore,
    /// The offset in its journal after each batch.
    ends: Vec<u64>,
    directory: TempDir,
}

impl Fixture {
    fn with_batches(count: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut fixture = Fixture {
            store: FjallStore::open(&directory.path().join("original")).unwrap(),
            ends: Vec::new(),
            directory,
        };
        fixture.add_batches(count);
        fixture
    }

    fn add_batches(&mut self, count: usize) {
        for _ in 0..count {
            let number = self.ends.len() as u8;
            self.commit(KEYSPACES.map(|keyspace| row(keyspace, number, Some(1))).into());
            let directory = self.store.directory();
            let ids = journal::list(directory).unwrap();
            let journals = journal::read_all(directory, &ids[ids.len() - 1..], |_| ()).unwrap();
            self.ends.push(journals[0].readable_bytes);
        }
    }

    fn commit(&mut self, rows: Vec<RowWrite>) {
        self.store.write(rows);
        self.store.commit();
        self.store.reserve().unwrap();
    }

    fn flush(&self, keyspace: Keyspace) {
        self.store.tree(keyspace).unwrap().rotate_memtable_and_wait().unwrap();
    }

    /// Fills the first journal, ends it with two batches, and starts the second with two more. Returns the offset between the first two.
    fn start_second_journal(&mut self) -> u64 {
        // These rows stay below the limit of their memtable, so no flush starts the second journal early.
        for _ in 0..8 {
            self.flush(Keyspace::Values);
            self.commit(vec![row(Keyspace::Values, 0, Some(8_001_000))]);
        }
        self.add_batches(2);
        let boundary = self.ends[self.ends.len() - 2];
        self.flush(Keyspace::Values);
        self.add_batches(2);
        assert_eq!(journal::list(self.store.directory()).unwrap(), [0, 1]);
        boundary
    }

    fn close(self) -> ClosedStore {
        let ends = self.ends;
        drop(self.store);
        ClosedStore {
            ends,
            directory: self.directory,
        }
    }
}

fn row(keyspace: Keyspace, key: u8, length: Option<usize>) -> RowWrite {
    RowWrite {
        keyspace,
        key: vec![key],
        value: length.map(|length| Bytes::from(vec![1; length])),
    }
}

struct ClosedStore {
    ends: Vec<u64>,
    directory: TempDir,
}

impl ClosedStore {
    fn path(&self, name: &str) -> std::path::PathBuf {
        self.directory.path().join("original").join(name)
    }

    /// Opens a damaged copy. Returns the number of its batches, or the reason for refusing it.
    fn open_after(&self, damage: impl FnOnce(&Path)) -> Result<usize, String> {
        let copy = SalvageCopy::unchanged(&self.path(""), &self.directory.path().join("copy")).unwrap();
        damage(copy.directory());
        let store = FjallStore::open(copy.directory()).map_err(|error| {
            assert!(error.is_damage(), "{error:?}");
            assert!(FjallStore::open(copy.directory()).is_err(), "the second start accepts the damage");
            error.to_string()
        })?;

        let keys = |keyspace| Vec::from_iter(store.reader().scan(keyspace).map(|row| row.unwrap().0[0]));
        let expected: Vec<u8> = (0..keys(Keyspace::Meta).len() as u8).collect();
        for keyspace in KEYSPACES {
            assert_eq!(keys(keyspace), expected, "{keyspace:?} is at another batch");
        }
        Ok(expected.len())
    }

    /// Removes the preallocated zeros, which make each copy slow.
    fn shrink(self, journal: &str) -> Self {
        cut(&self.path(journal), *self.ends.last().unwrap());
        self
    }
}

fn cut(file: &Path, length: u64) {
    File::options().write(true).open(file).unwrap().set_len(length).unwrap();
}

fn flip(file: &Path, offset: u64, mask: u8) {
    let file = File::options().read(true).write(true).open(file).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ mask], offset).unwrap();
}

/// Offset of the sequence number in a batch.
const SEQNO_OFFSET: u64 = 5;

#[test]
fn journal_may_lose_only_batches_that_no_table_has() {
    for flushed in [Keyspace::Meta, Keyspace::Records] {
        let mut fixture = Fixture::with_batches(3);
        fixture.flush(flushed);
        fixture.add_batches(2);
        let store = fixture.close().shrink("0.jnl");
        assert_eq!(store.open_after(|_| ()), Ok(5));

        for (kept, start) in [0].iter().chain(&store.ends).take(5).enumerate() {
            // The tag of the batch, a length of a row, and a key.
            for offset in [0, 30, 34].map(|offset| start + offset) {
                let expected = Some(kept).filter(|kept| *kept >= 3);
                assert_eq!(store.open_after(|copy| cut(&copy.join("0.jnl"), offset)).ok(), expected, "{offset}");
                let flipped = store.open_after(|copy| flip(&copy.join("0.jnl"), offset, 0x80));
                assert_eq!(flipped.ok(), expected, "{offset}");
            }
        }
    }
}

#[test]
fn store_of_an_earlier_release_is_checked_without_marks() {
    let mut fixture = Fixture::with_batches(3);
    fixture.flush(Keyspace::Meta);
    fixture.add_batches(1);
    let store = fixture.close().shrink("0.jnl");
    fs::remove_file(store.path("marks")).unwrap();
    assert_eq!(store.open_after(|_| ()), Ok(4));
    assert_eq!(store.open_after(|copy| cut(&copy.join("0.jnl"), store.ends[2] + 20)), Ok(3));
    for length in [20, store.ends[1]] {
        assert!(store.open_after(|copy| cut(&copy.join("0.jnl"), length)).is_err(), "{length}");
    }

    // The first commit marks the journal that the earlier release has begun.
    let mut reopened = FjallStore::open(&store.path("")).unwrap();
    reopened.write(KEYSPACES.map(|keyspace| row(keyspace, 4, Some(1))).into());
    drop(reopened);
    assert_eq!(store.open_after(|_| ()), Ok(5));
    assert!(store.open_after(|copy| cut(&copy.join("0.jnl"), 0)).is_err());
}

#[test]
fn wrong_sequence_number_hides_no_loss() {
    let fixture = Fixture::with_batches(3);
    fixture.flush(Keyspace::Records);
    let store = fixture.close().shrink("0.jnl");
    for start in [0, store.ends[0], store.ends[1]] {
        for (byte, mask) in [(0, 1), (0, 8), (1, 1), (7, 0x80)] {
            let opened = store.open_after(|copy| flip(&copy.join("0.jnl"), start + SEQNO_OFFSET + byte, mask));
            assert!(matches!(opened, Ok(3) | Err(_)), "{start} {byte} {mask}");
        }
    }

    let raise_the_last = |copy: &Path| {
        cut(&copy.join("0.jnl"), store.ends[1]);
        flip(&copy.join("0.jnl"), store.ends[0] + SEQNO_OFFSET + 2, 1);
    };
    assert!(store.open_after(raise_the_last).is_err());
}

#[test]
fn first_batch_is_not_skipped_for_a_lowered_number() {
    let directory = tempfile::tempdir().unwrap();
    let store = FjallStore::open(&directory.path().join("original")).unwrap();
    let records = store.tree(Keyspace::Records).unwrap().clone();
    let mut ingestion = records.start_ingestion().unwrap();
    ingestion.write_tombstone([0xfe]).unwrap();
    ingestion.finish().unwrap();
    let ingested = fjall::AbstractTree::get_highest_persisted_seqno(&records.tree).unwrap();
    drop(records);
    let ends = Vec::new();
    let mut fixture = Fixture { store, ends, directory };
    fixture.add_batches(2);
    let store = fixture.close().shrink("0.jnl");

    assert_eq!(store.open_after(|_| ()), Ok(2));
    let lower = |copy: &Path| {
        let file = File::options().write(true).open(copy.join("0.jnl")).unwrap();
        file.write_all_at(&ingested.to_le_bytes(), SEQNO_OFFSET).unwrap();
    };
    assert!(store.open_after(lower).is_err());
}

#[test]
fn full_journal_must_be_complete() {
    let mut fixture = Fixture::with_batches(2);
    let boundary = fixture.start_second_journal();
    let store = fixture.close().shrink("1.jnl");
    assert_eq!(store.open_after(|_| ()), Ok(6));
    assert_eq!(store.open_after(|copy| cut(&copy.join("1.jnl"), 0)), Ok(4));

    assert!(store.open_after(|copy| cut(&copy.join("0.jnl"), boundary)).is_err());
    assert!(store.open_after(|copy| fs::remove_file(copy.join("0.jnl")).unwrap()).is_err());
    fs::remove_file(store.path("marks")).unwrap();
    assert!(store.open_after(|copy| flip(&copy.join("0.jnl"), boundary, 1)).is_err());
}

#[test]
fn flushed_journal_may_be_deleted() {
    let mut fixture = Fixture::with_batches(2);
    fixture.start_second_journal();
    KEYSPACES.into_iter().for_each(|keyspace| fixture.flush(keyspace));
    let store = fixture.close().shrink("1.jnl");
    assert_eq!(journal::list(&store.path("")).unwrap(), [1]);
    assert_eq!(store.open_after(|_| ()), Ok(6));
}

#[test]
fn compaction_does_not_hide_that_a_deletion_was_flushed() {
    let mut fixture = Fixture::with_batches(1);
    fixture.commit(vec![row(Keyspace::Ttl, 0, Some(1))]);
    fixture.add_batches(1);
    fixture.flush(Keyspace::Ttl);
    fixture.commit(vec![row(Keyspace::Ttl, 0, None)]);
    fixture.add_batches(1);
    fixture.flush(Keyspace::Ttl);
    let ttl = fixture.store.tree(Keyspace::Ttl).unwrap();
    fjall::AbstractTree::major_compact(&ttl.tree, u64::MAX, u64::MAX).unwrap();
    assert_eq!(fjall::AbstractTree::get_highest_persisted_seqno(&ttl.tree), None);

    let store = fixture.close().shrink("0.jnl");
    assert_eq!(store.open_after(|_| ()), Ok(3));
    assert!(store.open_after(|copy| cut(&copy.join("0.jnl"), store.ends[1])).is_err());
}

#[test]
fn damaged_manifest_and_missing_keyspace_are_refused() {
    let mut fixture = Fixture::with_batches(2);
    fixture.flush(Keyspace::Records);
    fixture.add_batches(1);
    let [records, usage] = [Keyspace::Records, Keyspace::Usage].map(|keyspace| fixture.store.tree(keyspace).unwrap().id());
    let store = fixture.close().shrink("0.jnl");
    assert_eq!(store.open_after(|_| ()), Ok(3));

    let version = trees::read(&store.path("")).unwrap()[&records].version;
    let manifest = format!("keyspaces/{records}/v{version}");
    for offset in 0..fs::metadata(store.path(&manifest)).unwrap().len() {
        assert!(store.open_after(|copy| flip(&copy.join(&manifest), offset, 1)).is_err(), "{offset}");
    }
    for id in [0, records, usage] {
        let remove = |copy: &Path| fs::remove_file(copy.join(format!("keyspaces/{id}/current"))).unwrap();
        assert!(store.open_after(remove).is_err(), "{id}");
    }
}

/// Returns the keys of `records` in a salvage copy.
fn salvaged_keys(store: &ClosedStore) -> Vec<u8> {
    let copy = SalvageCopy::create(&store.path(""), &store.directory.path().join("copy")).unwrap();
    let opened = FjallStore::open_salvage_copy(&copy).unwrap();
    opened.reader().scan(Keyspace::Records).map(|row| row.unwrap().0[0]).collect()
}

#[test]
fn salvage_skips_only_the_damaged_batch_even_after_a_start() {
    let store = Fixture::with_batches(4).close().shrink("0.jnl");
    flip(&store.path("0.jnl"), store.ends[0] + 34, 1);
    assert_eq!(salvaged_keys(&store), [0, 2, 3]);

    drop(FjallStore::open(&store.path("")).unwrap());
    assert_eq!(store.open_after(|_| ()), Ok(1));
    assert_eq!(salvaged_keys(&store), [0, 2, 3]);
    remove_damaged_journals(&store.path("")).unwrap();
    assert_eq!(salvaged_keys(&store), [0]);
}

#[test]
fn salvage_takes_no_value_for_a_batch() {
    let other = Fixture::with_batches(3).close();
    let imitation = fs::read(other.path("0.jnl")).unwrap()[other.ends[1] as usize - 4..other.ends[2] as usize].to_vec();
    let mut fixture = Fixture::with_batches(1);
    fixture.commit(vec![RowWrite {
        value: Some(imitation.into()),
        ..row(Keyspace::Values, 0, None)
    }]);
    fixture.add_batches(1);
    let store = fixture.close().shrink("0.jnl");
    flip(&store.path("0.jnl"), store.ends[0], 0x80);
    assert_eq!(salvaged_keys(&store), [0, 1]);
}
