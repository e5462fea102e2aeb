//! Start-up migration of a data directory of release 0.1.0 (format 1) to format 2. No other module reads format 1.
//!
//! Members stop at different entries and compare digests afterwards. So each row and each log entry is converted by a pure function, and
//! applying a converted entry to converted rows gives the conversion of the rows that 0.1.0 would have written.
//!
//! The new rows and the new log are written next to the old ones. The update of `sm/CURRENT` is the commit point. Before it, 0.1.0 can use
//! the directory, and the next migration starts over. After it, 0.1.0 rejects the directory, and the next start finishes the migration. See
//! `docs/internals/formats.md` and ADR 46.

mod decoder;
mod entry;
mod error;
mod new_log;
mod new_rows;
mod old_rows;
mod row;
mod step;
#[cfg(test)]
mod tests;

use std::{io, path::Path, time::Instant};

use bytes::Bytes;
use kvfleet_node_core::{
    data_dir::{self, DataDir},
    log::{LogInspection, ReadOnlyLog},
};
use kvfleet_node_state::storage::{FjallStoreManager, FsSpace, StoreManager as _, VolumeBudget};

use self::{error::MigrationCause, new_log::StagedLog, new_rows::RowScan, old_rows::OldRows};
use crate::panics;

pub use error::MigrationError;
pub use step::MigrationStep;

/// Migrates the directory if it has format 1, or finishes an interrupted migration. `space` measures the file system. Blocks.
///
/// # Errors
/// The [`MigrationError`] states whether 0.1.0 can still use the directory.
pub fn run(
    data_dir: &DataDir,
    space: impl Fn(&Path) -> io::Result<FsSpace>,
    mut report: impl FnMut(MigrationStep),
) -> Result<(), MigrationError> {
    let directory = data_dir.path();
    let started = Instant::now();
    let mut report = |step| {
        report(step);
        match step {
            MigrationStep::Started => tracing::warn!(directory = %directory.display(), "migrating the data of release 0.1.0"),
            _ => tracing::info!(?step, "migration step done"),
        }
    };
    let stopped = |cause| MigrationError::before_commit(directory, cause);
    let unfinished = |cause| MigrationError::after_commit(directory, cause);
    let budget = VolumeBudget::new(space(directory).ok().map(|space| space.total));

    let staged = if let Some(staged) = StagedLog::find_interrupted(data_dir) {
        report(MigrationStep::Started);
        staged.refresh(budget).map_err(unfinished)?;
        staged
    } else {
        // Damaged files can make the engine panic. A release build then exits right after `on_panic`.
        let path = directory.to_owned();
        let on_panic = move |reason: &str| {
            let error = MigrationError::before_commit(&path, MigrationCause::Panic(reason.to_owned()));
            tracing::error!(reason, "{error}");
        };
        let prepared = panics::catch_panic(on_panic, || prepare(data_dir, budget, &space, &mut report));
        let prepared = prepared
            .unwrap_or_else(|reason| Err(MigrationCause::Panic(reason)))
            .map_err(stopped)?;
        let Some(Prepared { manager, generation, log }) = prepared else {
            return Ok(());
        };
        manager.make_current(generation).map_err(|error| unfinished(error.into()))?;
        report(MigrationStep::Committed);
        log
    };
    staged.install(&mut report).map_err(unfinished)?;
    let seconds = started.elapsed().as_secs_f64();
    tracing::warn!(seconds, "the data is migrated; release 0.1.0 cannot open it any more");
    Ok(())
}

/// Converts a log entry to format 2 for display. An entry that cannot be converted is returned unchanged.
pub fn readable_entry(payload: Bytes) -> Bytes {
    entry::convert(&payload).unwrap_or(payload)
}

/// New rows and a new log that are complete and not in use yet.
struct Prepared {
    manager: FjallStoreManager,
    generation: u64,
    log: StagedLog,
}

/// Does everything before the commit point. Returns `None` if the directory does not have format 1.
fn prepare(
    data_dir: &DataDir,
    budget: VolumeBudget,
    space: &impl Fn(&Path) -> io::Result<FsSpace>,
    report: &mut impl FnMut(MigrationStep),
) -> Result<Option<Prepared>, MigrationCause> {
    let folder = data_dir.state_dir();
    if old_rows::has_later_layout(&folder) {
        return Ok(None);
    }
    let old = match OldRows::open(&folder) {
        Ok(old) if old.format() == Some(old_rows::FORMAT) => old,
        Ok(old) if old.format().is_some() => return Ok(None),
        // The rows are missing or unreadable, so only the log shows which release wrote the directory.
        opened if has_old_entry(&data_dir.log_dir()) => opened?,
        _ => return Ok(None),
    };
    report(MigrationStep::Started);

    let old_log = ReadOnlyLog::open(&data_dir.log_dir())?;
    check_complete(data_dir.path(), &old_log, old.applied_index()?)?;
    new_log::check_same_file_system(data_dir)?;
    let scan = RowScan::of(&old)?;
    // Also removes the leftovers of an interrupted attempt, which must not count as used space.
    let manager = FjallStoreManager::without_opening(&folder)?;
    let needed = scan.disk_bytes() + new_log::disk_bytes(&old_log, budget);
    let free = space(&folder)
        .map_err(MigrationCause::io("measure the free space of", &folder))?
        .free;
    if free < needed {
        return Err(MigrationCause::NoSpace { needed, free });
    }
    tracing::info!(records = scan.records, needed, free, "the old data is intact");
    report(MigrationStep::Checked);

    let generation = new_rows::write(old, &scan, &manager)?;
    let log = StagedLog::new(data_dir, &manager.directory(generation));
    let written = new_rows::verify(&manager, generation).and_then(|()| {
        report(MigrationStep::RowsWritten);
        log.write(&old_log, budget)
    });
    written.inspect_err(|_| manager.discard(generation))?;
    report(MigrationStep::LogWritten);
    Ok(Some(Prepared { manager, generation, log }))
}

/// Whether a log, damaged or not, has an entry of format 1.
fn has_old_entry(log: &Path) -> bool {
    LogInspection::open(log).is_ok_and(|log| log.entries(0..=u64::MAX).flatten().any(|found| entry::is_old(&found.entry.payload)))
}

/// Checks that the rows and the log together hold the whole state, by the same rules as a normal start.
fn check_complete(directory: &Path, log: &ReadOnlyLog, applied: Option<u64>) -> Result<(), MigrationCause> {
    if log.vote().is_none() && log.last().is_none() && (applied.is_some() || data_dir::was_member(directory)) {
        return Err(MigrationCause::LogLost);
    }
    match log.purged() {
        Some(purged) if applied < Some(purged.index) => Err(MigrationCause::RowsBehind { purged: purged.index }),
        _ => Ok(()),
    }
}
