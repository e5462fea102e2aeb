//! Checks that the files of a closed database hold the rows after exactly one batch (docs/internals/adr/0071). It reads the journals and
//! the metadata of the tables, but no rows of a table.
//!
//! fjall writes each batch to a journal with a sequence number, and flushes each keyspace to tables at its own time. At a start it replays
//! the journals over the tables, and takes the first unreadable byte of each journal for its end:
//!
//! ```text
//! journal    1  2  3  4  X  6  7  8     batch 5 is damaged, so fjall drops 5 to 8
//! meta       ------------------>        flushed after batch 7
//! records    --->                       flushed after batch 2, and replayed up to 4
//! ```
//!
//! Here `meta` says that batch 7 is applied, and `records` lacks 5 to 7. So the check requires:
//!
//! 1. The list of each keyspace's tables matches its checksum ([`trees`]).
//! 2. The readable batches have no gap. Only the end of the last journal with batches may be lost ([`journal`], [`marks`]).
//! 3. The newest batch in each keyspace's tables is readable, or older than the journals.
//!
//! Then every keyspace recovers to the last readable batch, and the Raft log supplies the rest.

mod journal;
mod lock;
mod marks;
mod salvage;
#[cfg(test)]
mod tests;
mod trees;

use std::{collections::BTreeSet, path::Path};

pub(super) use self::marks::MarkWriter;
pub use self::salvage::{SalvageCopy, remove_damaged_journals};
use self::{
    journal::Journal,
    lock::DatabaseLock,
    marks::{JournalMark, Marks},
    trees::Trees,
};
use super::error::StoreError;

/// The handling of a database whose keyspaces would recover to different batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnInconsistency {
    Refuse,
    /// Only for a [`SalvageCopy`].
    Open,
}

/// Checks the database in `directory`, and truncates its journals after their last readable batch. A database that is refused keeps its
/// journals. Blocks.
///
/// # Errors
/// [`StoreError::Inconsistent`] if the check fails, and [`StoreError::Open`] if the database is open or a file cannot be read.
pub(super) fn prepare(directory: &Path, on_inconsistency: OnInconsistency) -> Result<MarkWriter, StoreError> {
    let failed = |error: std::io::Error| StoreError::open(directory)(error.into());
    // fjall writes this file before any keyspace, and creates a database if it is missing.
    if !directory.join("version").try_exists().map_err(failed)? {
        return Ok(MarkWriter::new(directory, Marks::default(), &[]));
    }
    let _lock = DatabaseLock::acquire(directory)?;

    let trees = trees::read(directory)?;
    let mut marks = Marks::read(directory).map_err(failed)?;
    let ids = journal::list(directory).map_err(failed)?;
    marks.journals.retain(|mark| ids.first().is_some_and(|oldest| mark.id >= *oldest));
    let in_tables = trees.values().filter_map(|tree| tree.flushed_seqno);
    let mut unmatched: BTreeSet<u64> = in_tables
        .chain(marks.journals.iter().filter_map(|mark| mark.flushed_seqno))
        .collect();
    let journals = journal::read_all(directory, &ids, |seqno| {
        unmatched.remove(&seqno);
    });
    let journals = journals.map_err(failed)?;

    if on_inconsistency == OnInconsistency::Refuse {
        check_keyspaces(&journals, &marks, &trees)
            .and_then(|()| check_numbers(&journals, &marks))
            .and_then(|()| check_no_gap(&journals, &marks, &trees))
            .and_then(|()| check_flushed_batches(&journals, &marks, &unmatched))
            .map_err(StoreError::inconsistent(directory))?;
    }

    // An emptied journal gets another first batch.
    let count = marks.journals.len();
    let has_batches = |id| journals.iter().any(|journal| journal.id == id && journal.last_seqno.is_some());
    marks.journals.retain(|mark| has_batches(mark.id));
    if marks.journals.len() < count {
        marks.write(directory)?;
    }
    for journal in &journals {
        if journal.has_unreadable_rest {
            salvage::keep_damaged_journal(directory, journal);
        }
        journal.truncate(directory).map_err(failed)?;
    }
    Ok(MarkWriter::new(directory, marks, &journals))
}

/// fjall skips the batches of a keyspace whose files are missing, and the store would create it again without rows.
fn check_keyspaces(journals: &[Journal], marks: &Marks, trees: &Trees) -> Result<(), String> {
    let written = journals.iter().flat_map(|journal| &journal.keyspaces);
    let marked = marks.journals.iter().flat_map(|mark| &mark.keyspaces).map(|keyspace| &keyspace.id);
    match written.chain(marked).find(|id| !trees.contains_key(id)) {
        Some(id) => Err(format!("keyspaces/{id} is missing")),
        None => Ok(()),
    }
}

/// Checks that no batch is lost before a readable one.
fn check_no_gap(journals: &[Journal], marks: &Marks, trees: &Trees) -> Result<(), String> {
    let oldest = journals.first().ok_or("there is no journal")?;
    if let Some(mark) = marks.get(oldest.id) {
        check_deleted_journal(mark, trees)?;
    }

    let used = journals.iter().rposition(|journal| journal.last_seqno.is_some());
    for (earlier, later) in journals.iter().zip(journals.iter().skip(1)).take(used.unwrap_or(0)) {
        if earlier.id + 1 != later.id {
            return Err(format!("{}.jnl is missing", earlier.id + 1));
        }
        let expected = marks.get(later.id).map_or(0, |mark| mark.previous_seqno);
        if earlier.has_unreadable_rest || earlier.last_seqno < Some(expected) {
            return Err(format!("{}, but {}.jnl has later batches", earlier.describe_end(), later.id));
        }
    }
    Ok(())
}

/// No checksum covers a sequence number, and fjall skips a batch whose number is too low.
fn check_numbers(journals: &[Journal], marks: &Marks) -> Result<(), String> {
    for journal in journals {
        let is_marked_otherwise = marks
            .get(journal.id)
            .is_some_and(|mark| journal.first_seqno != Some(mark.first_seqno));
        if journal.is_misnumbered || (journal.last_seqno.is_some() && is_marked_otherwise) {
            return Err(format!("a batch of {}.jnl has a wrong number", journal.id));
        }
    }
    Ok(())
}

/// fjall deletes a journal only after it has flushed every keyspace with rows in it, and a flush raises the keyspace's version.
fn check_deleted_journal(next: &JournalMark, trees: &Trees) -> Result<(), String> {
    let mut unflushed = next.keyspaces.iter().filter(|keyspace| keyspace.has_unflushed_rows);
    if unflushed.any(|keyspace| trees.get(&keyspace.id).is_some_and(|tree| tree.version <= keyspace.version)) {
        return Err(format!("the journal before {}.jnl is missing", next.id));
    }
    Ok(())
}

/// Checks that no table is ahead of the journals. `unmatched` has the flushed batches that were not found in them.
fn check_flushed_batches(journals: &[Journal], marks: &Marks, unmatched: &BTreeSet<u64>) -> Result<(), String> {
    let Some(oldest) = journals.first() else { return Ok(()) };
    // Without a first batch, the tables come from a snapshot or from journals that were flushed completely.
    let first = marks.get(oldest.id).map(|mark| mark.first_seqno).or(oldest.first_seqno);
    match first.and_then(|first| unmatched.range(first..).next()) {
        Some(seqno) => {
            let newest = journals.last().unwrap_or(oldest);
            Err(format!("{}, but a keyspace was flushed after batch {seqno}", newest.describe_end()))
        }
        None => Ok(()),
    }
}
