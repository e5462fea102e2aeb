//! Errors of the migration.

use std::{
    io,
    path::{Path, PathBuf},
};

use kvfleet_node_core::log::OpenError;
use kvfleet_node_state::{
    state::DecodeError,
    storage::{self, StoreError},
};

/// A migration that did not finish. The source of each variant is the cause.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    #[error(
        "data directory {}: the data of release 0.1.0 is damaged and was not migrated, so kvnode 0.1.0 finds it as before; restore the \
         directory from a backup, or, if this is one of three or more members and a majority runs without it, move the directory aside \
         and start the member with --self-replace. Cause",
        path.display()
    )]
    Damaged { path: PathBuf, source: MigrationCause },
    /// The disk is too full for a second copy of the data.
    #[error(
        "data directory {}: the disk is too full to migrate the data of release 0.1.0, which kvnode 0.1.0 can still use; enlarge the \
         volume, then start this member again. Cause",
        path.display()
    )]
    DiskFull { path: PathBuf, source: MigrationCause },
    /// Any other failure before the commit point.
    #[error(
        "data directory {}: cannot migrate the data of release 0.1.0, which kvnode 0.1.0 can still use; correct the cause, then start \
         this member again. Cause",
        path.display()
    )]
    Failed { path: PathBuf, source: MigrationCause },
    /// A failure at or after the commit point.
    #[error(
        "data directory {}: the migration from release 0.1.0 is unfinished; correct the cause, then start this version again to finish \
         it. Cause",
        path.display()
    )]
    Unfinished { path: PathBuf, source: MigrationCause },
}

impl MigrationError {
    /// Classifies a failure before the commit point.
    pub(super) fn before_commit(directory: &Path, source: MigrationCause) -> Self {
        let path = directory.to_owned();
        if matches!(source, MigrationCause::NoSpace { .. }) || storage::is_full(&source) {
            MigrationError::DiskFull { path, source }
        } else if source.is_damage() {
            MigrationError::Damaged { path, source }
        } else {
            MigrationError::Failed { path, source }
        }
    }

    pub(super) fn after_commit(directory: &Path, source: MigrationCause) -> Self {
        let path = directory.to_owned();
        MigrationError::Unfinished { path, source }
    }
}

/// The failure that stopped a migration.
#[derive(Debug, thiserror::Error)]
pub enum MigrationCause {
    #[error(
        "the migration needs {} MiB of free space, {} MiB more than there is",
        needed.div_ceil(1 << 20),
        needed.saturating_sub(*free).div_ceil(1 << 20)
    )]
    NoSpace { needed: u64, free: u64 },
    #[error(transparent)]
    Rows(#[from] StoreError),
    #[error(transparent)]
    Log(#[from] OpenError),
    #[error("log entry {index} cannot be decoded")]
    Entry { index: u64, source: DecodeError },
    #[error("the log is empty, although the member has been part of a group")]
    LogLost,
    #[error("the log begins after entry {purged}, and the rows end before it")]
    RowsBehind { purged: u64 },
    #[error("`raft` and `sm` are on different file systems: move them to one")]
    CrossDevice,
    #[error("the files make the storage engine panic ({0})")]
    Panic(String),
    #[error("cannot {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl MigrationCause {
    pub(super) fn io(action: &'static str, path: &Path) -> impl Fn(io::Error) -> MigrationCause {
        move |source| MigrationCause::Io {
            action,
            path: path.to_owned(),
            source,
        }
    }

    fn is_damage(&self) -> bool {
        match self {
            MigrationCause::Rows(error) => error.is_damage(),
            MigrationCause::Log(error) => matches!(error, OpenError::Damaged { .. }),
            MigrationCause::Entry { .. } | MigrationCause::LogLost | MigrationCause::RowsBehind { .. } | MigrationCause::Panic(_) => true,
            MigrationCause::NoSpace { .. } | MigrationCause::CrossDevice | MigrationCause::Io { .. } => false,
        }
    }
}
