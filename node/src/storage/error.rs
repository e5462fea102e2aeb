//! Why a store fails, and what of it passes: a full disk, a lock and a device that does not answer may be over after a restart; rows that
//! are not what was written are damage, and the member must be replaced.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use super::keyspace::Keyspace;
use crate::runtime::descriptors;

/// Why the rows cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process has it, the disk failed, or the files are damaged.
    #[error("cannot open the state store in {}{}", path.display(), lock_remedy(source))]
    Open {
        /// The directory.
        path: PathBuf,
        /// The engine's reason.
        source: fjall::Error,
    },
    /// A read failed.
    #[error("cannot read keyspace {keyspace}")]
    Read {
        /// Which.
        keyspace: &'static str,
        /// The engine's reason.
        source: fjall::Error,
    },
    /// A batch could not be written.
    #[error("cannot write a batch of {rows} rows to the state store")]
    Write {
        /// How many rows it had.
        rows: usize,
        /// The engine's reason.
        source: fjall::Error,
    },
    /// An fsync failed.
    #[error("cannot make the state store durable")]
    Persist {
        /// The engine's reason.
        source: fjall::Error,
    },
    /// A row is not what this program writes.
    #[error("keyspace {keyspace}: a row is damaged ({reason}); replace this member")]
    Damaged {
        /// Where.
        keyspace: &'static str,
        /// What is wrong with it.
        reason: String,
    },
    /// The rows are not those that were written.
    #[error("the rows have digest {found}, and {expected} was written with them: the disk has changed them; replace this member")]
    DigestMismatch {
        /// Of what is there.
        found: String,
        /// What was kept.
        expected: String,
    },
    /// The rows have an older format, and the start-up did not migrate them.
    #[error("the state store has format {found} and was not migrated: keep the directory, and start the kvnode that wrote it")]
    OlderFormat {
        /// What was found.
        found: u64,
    },
    /// The rows were written by a newer program.
    #[error("the state store has format {found}, this program knows up to {supported}: start a newer kvnode")]
    NewerFormat {
        /// What was found.
        found: u64,
        /// The newest known.
        supported: u64,
    },
    /// Its members use what this program does not know.
    #[error(
        "this data is of feature level {found}, this program knows up to {supported}: run kvnode of a version that knows level {found}"
    )]
    NewerLevel {
        /// What was found.
        found: u32,
        /// The newest known.
        supported: u32,
    },
    /// The file system refused.
    #[error("state store: cannot {action} {}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// On what.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// `CURRENT` names no directory.
    #[error("state store: {} names `{found}`, which is no directory of ours; restore it from the directories beside it", path.display())]
    BadCurrentFile {
        /// The pointer file.
        path: PathBuf,
        /// Its content.
        found: String,
    },
    /// Rows that another member sent are not what they were said to be.
    #[error("the received rows are refused: {reason}")]
    BadSnapshot {
        /// What was found.
        reason: String,
    },
    /// This store has no place for another one.
    #[error("the state store stands alone: nothing can take its place")]
    NotReplaceable,
    /// The state machine has stopped and let go of its files.
    #[error("the state store is closed: this member is shutting down, ask another")]
    Closed,
    /// An earlier batch failed.
    #[error("the state store failed earlier: restart the member to recover")]
    Failed,
    /// There was no disk space, and now there is.
    #[error("the state store is being opened again after the disk was full: try again in a moment")]
    Reopening,
}

/// Whether an error, or a cause of it, says that the volume, or this user's share of it, is full, or that no file can be opened at the moment.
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
    /// A row of this keyspace is not what this program writes.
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

    /// Whether the volume, or this user's share of it, is full, or no file can be opened, as far as the error itself says.
    pub fn is_full(&self) -> bool {
        is_full(self)
    }

    /// Whether the engine refuses because something failed in the background, and does not say what.
    pub fn is_poisoned(&self) -> bool {
        let (StoreError::Write { source, .. } | StoreError::Persist { source } | StoreError::Open { source, .. }) = self else {
            return false;
        };
        matches!(source, fjall::Error::Poisoned)
    }

    /// Whether another holder (a reader of our own, perhaps) still has the files.
    pub fn is_locked(&self) -> bool {
        matches!(
            self,
            StoreError::Open {
                source: fjall::Error::Locked,
                ..
            }
        )
    }

    /// Whether the rows cannot be trusted any more.
    pub fn is_damage(&self) -> bool {
        match self {
            StoreError::Damaged { .. } | StoreError::DigestMismatch { .. } | StoreError::BadCurrentFile { .. } => true,
            StoreError::Open { source, .. } | StoreError::Read { source, .. } => is_engine_damage(source),
            // A write or an fsync that failed says nothing about what was there.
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
        | fjall::Error::InvalidVersion(None)
        | fjall::Error::Decompress(_)
        | fjall::Error::InvalidTrailer
        | fjall::Error::InvalidTag(_)
        | fjall::Error::Unrecoverable => true,
        _ => false,
    }
}

/// A file that is gone, too short, or holds nonsense.
fn is_file_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidData | ErrorKind::InvalidInput
    )
}
