//! The file `marks`, which records how each journal of a database begins. Without it, a journal that was emptied, cut between two batches
//! or deleted looks like an intact one.
//!
//! A mark stays true while its journal exists. So the file may lag behind, and an earlier release, which ignores it, cannot make it wrong.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use fjall::{AbstractTree as _, Database, OwnedWriteBatch, PersistMode};
use serde::{Deserialize, Serialize};

use super::journal::{self, Journal};
use crate::{
    locked::Locked,
    storage::{
        durable::{flush_directory, io_error},
        error::StoreError,
        keyspace::Keyspace,
        open_keyspaces::OpenKeyspaces,
    },
};

const FILE: &str = "marks";
const TEMP_FILE: &str = "marks.tmp";
const FORMAT: u32 = 1;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Marks {
    format: u32,
    /// Oldest first.
    pub(super) journals: Vec<JournalMark>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct JournalMark {
    pub(super) id: u64,
    pub(super) first_seqno: u64,
    /// The last batch of the previous journal has at least this number.
    pub(super) previous_seqno: u64,
    /// The keyspaces just before the first batch. Empty if that batch was not observed.
    pub(super) keyspaces: Vec<KeyspaceMark>,
    /// A flushed batch that the tables may no longer show, because a compaction drops deletions.
    pub(super) flushed_seqno: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KeyspaceMark {
    pub(super) id: u64,
    pub(super) version: u64,
    pub(super) has_unflushed_rows: bool,
}

impl Default for Marks {
    fn default() -> Self {
        Marks {
            format: FORMAT,
            journals: Vec::new(),
        }
    }
}

impl Marks {
    /// Returns no marks if the file is missing or damaged, because the rows do not depend on it.
    pub(super) fn read(directory: &Path) -> io::Result<Self> {
        let path = directory.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => Ok(Marks::decode(&bytes).unwrap_or_else(|| {
                tracing::warn!(file = %path.display(), "a file is damaged or has a newer format; the store is checked without it");
                Marks::default()
            })),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Marks::default()),
            Err(error) => Err(error),
        }
    }

    /// Atomically and durably replaces the file.
    pub(super) fn write(&self, directory: &Path) -> Result<(), StoreError> {
        let temporary = directory.join(TEMP_FILE);
        let mut file = File::create(&temporary).map_err(io_error("create", &temporary))?;
        file.write_all(self.encode().as_bytes()).map_err(io_error("write", &temporary))?;
        file.sync_all().map_err(io_error("flush", &temporary))?;
        fs::rename(&temporary, directory.join(FILE)).map_err(io_error("rename", &temporary))?;
        flush_directory(directory)
    }

    pub(super) fn get(&self, journal: u64) -> Option<&JournalMark> {
        self.journals.iter().find(|mark| mark.id == journal)
    }

    fn encode(&self) -> String {
        let json = serde_json::to_string(self).expect("numbers and booleans have a JSON form");
        format!("{:08x} {json}", crc32c::crc32c(json.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (checksum, json) = str::from_utf8(bytes).ok()?.split_once(' ')?;
        let is_intact = u32::from_str_radix(checksum, 16) == Ok(crc32c::crc32c(json.as_bytes()));
        let marks: Marks = serde_json::from_str(json).ok()?;
        (is_intact && marks.format == FORMAT).then_some(marks)
    }
}

/// Keeps the marks of an open database up to date.
pub(crate) struct MarkWriter {
    directory: PathBuf,
    /// Locked during a commit.
    position: Locked<Position>,
    /// Locked while the file is written.
    marks: Locked<Marks>,
}

struct Position {
    /// The journal whose first batch is marked next.
    next_journal: u64,
    /// The last batch has at least this number, and all earlier batches have a lower one.
    last_seqno: u64,
}

impl MarkWriter {
    pub(super) fn new(directory: &Path, marks: Marks, journals: &[Journal]) -> Self {
        let active = journals.last().map_or(0, |journal| journal.id);
        let position = Position {
            next_journal: active + u64::from(marks.get(active).is_some()),
            last_seqno: journals.iter().filter_map(|journal| journal.last_seqno).max().unwrap_or(0),
        };
        MarkWriter {
            directory: directory.to_owned(),
            position: Locked::new(position),
            marks: Locked::new(marks),
        }
    }

    /// Commits a batch, and marks the journal if the batch is its first. Returns whether it has marked one.
    pub(crate) fn commit(&self, batch: OwnedWriteBatch, database: &Database, keyspaces: &OpenKeyspaces) -> fjall::Result<bool> {
        if batch.is_empty() {
            return Ok(false);
        }
        let mut position = self.position.lock();
        let unmarked_journal = position.next_journal;
        let before = Keyspace::ALL.map(|keyspace| observe(keyspaces.get(keyspace)));
        // fjall does not report the number of a batch, and a flush or a compaction may take this one first.
        let lowest_seqno = database.seqno();
        batch.commit()?;
        let previous_seqno = std::mem::replace(&mut position.last_seqno, lowest_seqno);

        // After an error, such as a lack of file descriptors, the next commit reads the journal again.
        while let Ok(Some(first_seqno)) = journal::first_seqno(&self.directory, position.next_journal) {
            let mut mark = JournalMark {
                id: position.next_journal,
                first_seqno,
                previous_seqno: 0,
                keyspaces: Vec::new(),
                flushed_seqno: None,
            };
            if first_seqno >= lowest_seqno {
                mark.previous_seqno = previous_seqno;
                mark.keyspaces = before.to_vec();
            }
            position.next_journal += 1;

            // A power loss must not undo the batch that a mark names.
            database.persist(PersistMode::SyncAll)?;
            let mut marks = self.marks.lock();
            marks.journals.retain(|old| journal::path(&self.directory, old.id).exists());
            marks.journals.push(mark);
            self.save(&marks);
        }
        Ok(position.next_journal > unmarked_journal)
    }

    /// Returns a function that records the newest batch in the tables of a keyspace. Call it before a compaction that drops deletions
    /// replaces those tables. It does not keep the database open.
    pub(crate) fn flush_marker(self: &Arc<Self>, keyspaces: &Arc<OpenKeyspaces>) -> impl Fn(Keyspace) + Clone + Send + Sync + use<> {
        let writer = Arc::clone(self);
        let keyspaces = Arc::downgrade(keyspaces);
        move |keyspace| {
            if let Some(keyspaces) = keyspaces.upgrade() {
                writer.mark_flushed(keyspaces.get(keyspace));
            }
        }
    }

    fn mark_flushed(&self, keyspace: &fjall::Keyspace) {
        let flushed_seqno = keyspace.tree.get_highest_persisted_seqno();
        let mut marks = self.marks.lock();
        if let Some(newest) = marks.journals.last_mut().filter(|mark| mark.flushed_seqno < flushed_seqno) {
            newest.flushed_seqno = flushed_seqno;
            self.save(&marks);
        }
    }

    /// A failure must not stop a commit or a compaction, which may be needed to free disk space. The old file stays true.
    fn save(&self, marks: &Marks) {
        if let Err(error) = marks.write(&self.directory) {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "cannot mark the store's journal; the next start may detect less damage"
            );
        }
    }
}

fn observe(keyspace: &fjall::Keyspace) -> KeyspaceMark {
    // Read first: rows that are still unflushed afterwards need a later version.
    let version = keyspace.tree.current_version().id();
    KeyspaceMark {
        id: keyspace.id(),
        version,
        has_unflushed_rows: keyspace.tree.get_highest_memtable_seqno().is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_is_stable_and_detects_every_flipped_bit() {
        let golden = include_str!("golden/marks.txt").trim_end();
        let keyspace = KeyspaceMark {
            id: 4,
            version: 9,
            has_unflushed_rows: true,
        };
        let mark = JournalMark {
            id: 7,
            first_seqno: 120,
            previous_seqno: 117,
            keyspaces: vec![keyspace],
            flushed_seqno: Some(131),
        };
        let marks = Marks {
            format: 1,
            journals: vec![mark],
        };
        assert_eq!(marks.encode(), golden);
        assert_eq!(Marks::decode(golden.as_bytes()).as_ref(), Some(&marks));

        for bit in 0..8 * golden.len() {
            let mut bytes = golden.as_bytes().to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(Marks::decode(&bytes).is_none_or(|found| found == marks), "bit {bit}");
        }
    }
}
