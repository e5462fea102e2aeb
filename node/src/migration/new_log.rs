//! Builds the converted log and installs it as `raft/`.
//!
//! The log is staged in `sm/<new generation>/migration/`. Every release removes generations that are not current, so a staged log cannot
//! outlive its rows, and this directory in the current generation marks an unfinished migration. `raft/` is the valid log until it is
//! renamed to `migration/old-raft`; after that, the staged log is.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

use kvfleet_node_core::{
    data_dir::DataDir,
    log::{self, Entry, ReadOnlyLog, Wal, WriteCallback},
};
use kvfleet_node_state::storage::{FjallStoreManager, VolumeBudget};

use super::{entry, error::MigrationCause, step::MigrationStep};

/// Target size of one append. The last entry of a batch may exceed it.
const BATCH_BYTES: usize = 1 << 20;
/// Interval at which a pending write is checked for a full disk.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn options(budget: VolumeBudget) -> log::WalOptions {
    let defaults = log::WalOptions::default();
    log::WalOptions {
        segment_bytes: budget.segment_bytes(),
        first_segment_bytes: defaults.first_segment_bytes.min(budget.segment_bytes()),
        cache_bytes: kvfleet_node_core::runtime::memory::Capacity::Fixed(0),
        ..defaults
    }
}

/// Estimate of the converted log's size on disk. Entries grow by a few bytes, and segments are allocated whole and ahead of their use.
pub(super) fn disk_bytes(old: &ReadOnlyLog, budget: VolumeBudget) -> u64 {
    let options = options(budget);
    let bytes = old.size().bytes + old.size().bytes / 4;
    if bytes < options.first_segment_bytes / 2 {
        options.first_segment_bytes
    } else {
        bytes + 2 * options.segment_bytes
    }
}

/// Checks that logs can be renamed between `raft/` and `sm/`. This must be known before the commit point.
pub(super) fn check_same_file_system(data_dir: &DataDir) -> Result<(), MigrationCause> {
    let device = |path: &Path| {
        fs::metadata(path)
            .map(|found| found.dev())
            .map_err(MigrationCause::io("look up", path))
    };
    if device(&data_dir.log_dir())? == device(&data_dir.state_dir())? {
        Ok(())
    } else {
        Err(MigrationCause::CrossDevice)
    }
}

/// The paths involved in replacing the log.
pub(super) struct StagedLog {
    /// `raft/`.
    live: PathBuf,
    folder: PathBuf,
    new: PathBuf,
    old: PathBuf,
}

impl StagedLog {
    /// Returns the staging area inside the store at `store_dir`.
    pub(super) fn new(data_dir: &DataDir, store_dir: &Path) -> Self {
        let folder = store_dir.join("migration");
        StagedLog {
            live: data_dir.log_dir(),
            new: folder.join("raft"),
            old: folder.join("old-raft"),
            folder,
        }
    }

    /// Returns the staging area of a migration that was interrupted after its commit point, if any.
    pub(super) fn find_interrupted(data_dir: &DataDir) -> Option<Self> {
        let current = FjallStoreManager::current(&data_dir.state_dir()).ok()??;
        Some(StagedLog::new(data_dir, &current)).filter(|staged| staged.folder.is_dir())
    }

    /// Rebuilds the staged log if `raft/` is still the valid one, because release 0.2.0 may have appended to it.
    pub(super) fn refresh(&self, budget: VolumeBudget) -> Result<(), MigrationCause> {
        if exists(&self.old)? {
            return Ok(());
        }
        remove(&self.new)?;
        self.write(&ReadOnlyLog::open(&self.live)?, budget)
    }

    /// Converts `old` and writes it durably, preserving the log ids, vote, commit index and purge point.
    pub(super) fn write(&self, old: &ReadOnlyLog, budget: VolumeBudget) -> Result<(), MigrationCause> {
        let failed = MigrationCause::io("write the log in", &self.new);
        let wal = Wal::open(&self.new, options(budget))?;
        if let Some(vote) = old.vote() {
            write_and_wait(&wal, |done| wal.save_vote(vote, done)).map_err(&failed)?;
        }
        if let Some(purged) = old.purged() {
            write_and_wait(&wal, |done| wal.purge_through(purged, done)).map_err(&failed)?;
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut entries = old.entries().peekable();
        while let Some(found) = entries.next() {
            let Entry { id, payload } = found.map_err(MigrationCause::io("read the log in", &self.live))?;
            let payload = entry::convert(&payload).map_err(|source| MigrationCause::Entry { index: id.index, source })?;
            bytes += payload.len() + size_of::<Entry>();
            batch.push(Entry { id, payload });
            if bytes >= BATCH_BYTES || entries.peek().is_none() {
                write_and_wait(&wal, |done| wal.append(std::mem::take(&mut batch), done)).map_err(&failed)?;
                bytes = 0;
            }
        }
        wal.save_committed(old.committed());
        wal.close().map_err(&failed)?;
        flush_parent(&self.folder)
    }

    /// Moves the staged log to `raft/` and removes the old one. Continues where an earlier call was interrupted.
    pub(super) fn install(&self, report: &mut impl FnMut(MigrationStep)) -> Result<(), MigrationCause> {
        if !exists(&self.old)? {
            rename(&self.live, &self.old)?;
            report(MigrationStep::OldLogMoved);
        }
        if exists(&self.new)? {
            // A start between the two renames creates an empty log.
            remove(&self.live)?;
            rename(&self.new, &self.live)?;
            report(MigrationStep::NewLogInstalled);
        }
        remove(&self.folder)?;
        flush_parent(&self.folder)
    }
}

/// Submits a write and waits until it is durable. Fails on a full disk, where the log itself would wait forever.
fn write_and_wait(wal: &Wal, write: impl FnOnce(WriteCallback)) -> io::Result<()> {
    let (done, outcome) = mpsc::channel();
    // The send fails only if the wait below has already returned an error.
    write(Box::new(move |result| drop(done.send(result))));
    loop {
        match outcome.recv_timeout(POLL_INTERVAL) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) if wal.metrics().waiting_for_space => return Err(ErrorKind::StorageFull.into()),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(ErrorKind::BrokenPipe.into()),
        }
    }
}

fn exists(path: &Path) -> Result<bool, MigrationCause> {
    path.try_exists().map_err(MigrationCause::io("look up", path))
}

fn remove(directory: &Path) -> Result<(), MigrationCause> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(MigrationCause::io("remove", directory)(error)),
        _ => Ok(()),
    }
}

fn rename(from: &Path, to: &Path) -> Result<(), MigrationCause> {
    fs::rename(from, to).map_err(MigrationCause::io("rename", from))?;
    flush_parent(to)?;
    flush_parent(from)
}

fn flush_parent(path: &Path) -> Result<(), MigrationCause> {
    let parent = path.parent().unwrap_or(path);
    File::open(parent)
        .and_then(|parent| parent.sync_all())
        .map_err(MigrationCause::io("flush", parent))
}
