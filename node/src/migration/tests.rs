//! Tests on the data directory that release 0.1.0 wrote for `tests/compat/0.1.0`.

mod conversion;
mod failures;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use kvfleet_node_core::{
    data_dir::{self, DataDir},
    log::{Entry, LogId, ReadOnlyLog, Vote},
};
use kvfleet_node_state::{
    state::Machine,
    storage::{FjallStoreManager, FsSpace, Keyspace, Row},
};

use super::{MigrationError, MigrationStep, old_rows::OldRows};

/// A data directory in a temporary folder.
struct TestDir(tempfile::TempDir);

/// All state that a member starts from.
#[derive(PartialEq)]
struct Contents {
    rows: Vec<(Keyspace, Row)>,
    entries: Vec<Entry>,
    log_meta: (Option<Vote>, Option<LogId>, Option<LogId>),
}

/// Reports a small volume, which keeps the log segments small.
fn small_volume(_: &Path) -> std::io::Result<FsSpace> {
    let total = 64 << 20;
    let free = 32 << 20;
    Ok(FsSpace { total, free })
}

fn run_ok(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}

impl TestDir {
    fn release_0_1() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/0.1.0/data.tar.gz");
        run_ok(Command::new("tar").args(["-xzf", archive]).current_dir(folder.path()));
        let directory = TestDir(folder);
        // Opening a log scans the zeros after its end, which is slow in a debug build.
        let segment = fs::File::options()
            .write(true)
            .open(directory.path("raft/00000000000000000001.seg"));
        segment.unwrap().set_len(256 << 10).unwrap();
        directory
    }

    /// Copies the directory, as if the process were killed at this point.
    fn copy(&self) -> Self {
        let folder = tempfile::tempdir().unwrap();
        run_ok(Command::new("cp").arg("-R").arg(self.path("")).arg(folder.path()));
        TestDir(folder)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("data").join(name)
    }

    fn open(&self) -> DataDir {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let lock = runtime.block_on(data_dir::acquire_lock(&self.path(""), Duration::from_secs(30)));
        DataDir::open(lock.unwrap(), None, 0).unwrap()
    }

    /// Runs the migration and returns the reported steps.
    fn migrate(&self) -> Result<Vec<MigrationStep>, MigrationError> {
        let mut steps = Vec::new();
        super::run(&self.open(), small_volume, |step| steps.push(step)).map(|()| steps)
    }

    fn contents(&self, rows: impl Fn(Keyspace) -> Vec<Row>) -> Contents {
        let log = ReadOnlyLog::open(&self.path("raft")).unwrap();
        let named = |keyspace| rows(keyspace).into_iter().map(move |row| (keyspace, row));
        Contents {
            rows: Keyspace::ALL.into_iter().flat_map(named).collect(),
            entries: log.entries().map(Result::unwrap).collect(),
            log_meta: (log.vote(), log.committed(), log.purged()),
        }
    }

    fn old_contents(&self) -> Contents {
        let old = OldRows::open(&self.path("sm")).unwrap();
        assert_eq!(old.format(), Some(1));
        self.contents(|keyspace| old.scan(keyspace).map(Result::unwrap).collect())
    }

    fn new_contents(&self) -> Contents {
        let (_machine, views) = Machine::open(FjallStoreManager::open(&self.path("sm")).unwrap()).unwrap();
        self.contents(|keyspace| views.latest().rows(keyspace).map(Result::unwrap).collect())
    }

    /// Changes a keyspace of the old rows through the engine, so that its checksums stay valid.
    fn edit_rows(&self, keyspace: Keyspace, edit: impl FnOnce(&fjall::Keyspace)) {
        let database = fjall::Database::builder(self.path("sm/0")).open().unwrap();
        edit(&database.keyspace(keyspace.name(), fjall::KeyspaceCreateOptions::default).unwrap());
        database.persist(fjall::PersistMode::SyncAll).unwrap();
    }

    /// Opens the log, applies `edit` and closes the log.
    fn edit_log(&self, edit: impl FnOnce(&kvfleet_node_core::log::Wal)) {
        let wal = kvfleet_node_core::log::Wal::open(&self.path("raft"), kvfleet_node_core::log::WalOptions::default()).unwrap();
        edit(&wal);
        wal.close().unwrap();
    }
}

fn must_succeed() -> kvfleet_node_core::log::WriteCallback {
    Box::new(Result::unwrap)
}

fn list_sorted(directory: &Path) -> Vec<String> {
    let mut list_sorted: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    list_sorted.sort();
    list_sorted
}
