//! Errors of the state store. A full disk, a held lock or an I/O error may clear after a restart. Rows that differ from what was written
//! are damage, and the member must be replaced.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use super::keyspace::Keyspace;
use crate::resources::descriptors;

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process holds the lock, the disk failed, or the files are damaged.
    #[error("cannot open the state store in {}{}", path.display(), lock_remedy(source))]
    Open { path: PathBuf, source: fjall::Error },
    #[error("cannot read keyspace {keyspace}")]
    Read { keyspace: &'static str, source: fjall::Error },
    #[error("cannot write a batch of {rows} rows to the state store")]
    Write { rows: usize, source: fjall::Error },
    /// An fsync failed.
    #[error("cannot make the state store durable")]
    Persist { source: fjall::Error },
    /// A row cannot be decoded or is inconsistent.
    #[error("keyspace {keyspace}: a row is damaged ({reason}); replace this member")]
    Damaged { keyspace: &'static str, reason: String },
    /// The keyspaces would recover to different batches.
    #[error("the state store in {} is damaged: {reason}", path.display())]
    Inconsistent { path: PathBuf, reason: String },
    /// The digest of the rows differs from the stored digest.
    #[error("the rows have digest {found}, but the stored digest is {expected}: the data on disk is corrupt; replace this member")]
    DigestMismatch { found: String, expected: String },
    /// The rows have an older format and were not migrated at startup.
    #[error("the state store has format {found} and was not migrated: keep the directory, and start the kvnode that wrote it")]
    OlderFormat { found: u64 },
    /// A newer release wrote the rows.
    #[error("the state store has format {found}, this program knows up to {supported}: start a newer kvnode")]
    NewerFormat { found: u64, supported: u64 },
    /// The data has a feature level that this release does not support.
    #[error(
        "this data is of feature level {found}, this program knows up to {supported}: run kvnode of a version that knows level {found}"
    )]
    NewerLevel { found: u32, supported: u32 },
    #[error("state store: cannot {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// `CURRENT` does not name an existing generation.
    #[error("state store: {} names `{found}`, which is not a store directory; restore it from the directories next to it", path.display())]
    BadCurrentFile {
        path: PathBuf,
        /// Contents of the file.
        found: String,
    },
    /// The rows that another member sent do not match the snapshot's metadata.
    #[error("the received rows are rejected: {reason}")]
    BadSnapshot { reason: String },
    /// The store has no `StoreManager`, so it cannot install a snapshot.
    #[error("this state store cannot be replaced by a snapshot")]
    NotReplaceable,
    /// The state machine has stopped and released its files.
    #[error("the state store is closed: this member is shutting down, try another member")]
    Closed,
    /// An earlier batch failed.
    #[error("the state store failed earlier: restart the member to recover")]
    Failed,
    /// The store is being reopened after the disk was full.
    #[error("the state store is being reopened after the disk was full: try again in a moment")]
    Reopening,
    /// The caller must read again where it may block.
    #[error("the row is not cached")]
    NotCached,
}

/// Whether the error or one of its sources means that disk space, the disk quota or file descriptors are exhausted.
pub fn is_full(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<io::Error>()
            && (matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) || descriptors::is_exhausted(error))
        {
            return true;
        }
        cause = error.source();
    }
    false
}

impl StoreError {
    pub fn damaged(keyspace: Keyspace, reason: impl ToString) -> Self {
        StoreError::Damaged {
            keyspace: keyspace.name(),
            reason: reason.to_string(),
        }
    }

    pub(super) fn read(keyspace: Keyspace) -> impl FnOnce(fjall::Error) -> Self {
        move |source| StoreError::Read {
            keyspace: keyspace.name(),
            source,
        }
    }

    pub(super) fn open(directory: &Path) -> impl Fn(fjall::Error) -> Self {
        move |source| StoreError::Open {
            path: directory.to_owned(),
            source,
        }
    }

    pub(super) fn inconsistent(directory: &Path) -> impl Fn(String) -> Self {
        move |reason| StoreError::Inconsistent {
            path: directory.to_owned(),
            reason,
        }
    }

    /// Whether the error reports exhausted disk space, quota or file descriptors. A poisoned engine hides the cause.
    pub fn is_full(&self) -> bool {
        is_full(self)
    }

    /// Whether the engine rejects operations after a background failure, whose cause it does not report.
    pub fn is_poisoned(&self) -> bool {
        let (StoreError::Write { source, .. } | StoreError::Persist { source } | StoreError::Open { source, .. }) = self else {
            return false;
        };
        matches!(source, fjall::Error::Poisoned)
    }

    /// Whether the database is still locked, possibly by a reader in this process.
    pub fn is_locked(&self) -> bool {
        matches!(
            self,
            StoreError::Open {
                source: fjall::Error::Locked,
                ..
            }
        )
    }

    /// Whether the stored rows are damaged.
    pub fn is_damage(&self) -> bool {
        match self {
            StoreError::Damaged { .. } | StoreError::DigestMismatch { .. } | StoreError::BadCurrentFile { .. } => true,
            StoreError::Inconsistent { .. } => true,
            StoreError::Open { source, .. } | StoreError::Read { source, .. } => is_engine_damage(source),
            // A failed write or fsync does not imply that existing data is damaged.
            _ => false,
        }
    }
}

/// Remedy for a directory that another process has locked; empty for any other cause.
fn lock_remedy(source: &fjall::Error) -> &'static str {
    match source {
        fjall::Error::Locked => ": stop the other kvnode that uses this directory",
        _ => "",
    }
}

fn is_engine_damage(error: &fjall::Error) -> bool {
    match error {
        fjall::Error::Storage(error) => match error {
            fjall::LsmError::Io(error) => is_file_damage(error),
            _ => true,
        },
        fjall::Error::Io(error) => is_file_damage(error),
        fjall::Error::JournalRecovery(_)
        | fjall::Error::InvalidVersion(_)
        | fjall::Error::Decompress(_)
        | fjall::Error::InvalidTrailer
        | fjall::Error::InvalidTag(_)
        | fjall::Error::Unrecoverable => true,
        _ => false,
    }
}

/// Whether the error means a missing, truncated or malformed file.
fn is_file_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidData | ErrorKind::InvalidInput
    )
}
