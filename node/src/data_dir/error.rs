//! Why a data directory cannot be used.

use std::path::{Path, PathBuf};

use kvfleet_identity::ClusterId;

/// A data directory that this process must not or cannot use.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The file system refused.
    #[error("data directory: cannot {action} {}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// On what.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// Another process holds the lock.
    #[error(
        "data directory {}: another process has used it for {waited_secs} s; stop that process, or give this member its own --data-dir",
        path.display()
    )]
    Locked {
        /// The directory.
        path: PathBuf,
        /// Seconds waited.
        waited_secs: u64,
    },
    /// It was written by a newer version.
    #[error(
        "data directory {}: has format {found}, this version reads up to {supported}; start the newer version that wrote it, or one after that",
        path.display()
    )]
    NewerFormat {
        /// The directory.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest that this program knows.
        supported: u32,
    },
    /// It belongs to another cluster.
    #[error(
        "data directory {}: belongs to cluster {found}, this member is configured for cluster {configured}; \
         give it the directory of its own cluster, or an empty one (as a new member)",
        path.display()
    )]
    ForeignCluster {
        /// The directory.
        path: PathBuf,
        /// Whose it is.
        found: ClusterId,
        /// Whose it should be.
        configured: ClusterId,
    },
    /// It belongs to another shard of the cluster.
    #[error(
        "data directory {}: belongs to shard {found}, this member is configured for shard {configured}; give it the directory of its own shard",
        path.display()
    )]
    ForeignShard {
        /// The directory.
        path: PathBuf,
        /// Whose it is.
        found: u32,
        /// Whose it should be.
        configured: u32,
    },
    /// `identity.json` cannot be understood.
    #[error("data directory {}: identity.json is damaged ({problem}); restore the file, or replace this member while a majority of its group runs", path.display())]
    BadIdentity {
        /// The directory.
        path: PathBuf,
        /// What is wrong.
        problem: String,
    },
    /// There is data, and no identity.
    #[error(
        "data directory {}: holds `{subdir}` but no identity.json, so it cannot be told whose data it is; restore identity.json, \
         or replace this member while a majority of its group runs",
        path.display()
    )]
    IdentityMissing {
        /// The directory.
        path: PathBuf,
        /// What was found.
        subdir: &'static str,
    },
    /// `aside.json` cannot be understood.
    #[error(
        "data directory {}: aside.json is damaged ({problem}), so a replacement that was under way cannot be finished; replace this \
         member while a majority of its group runs",
        path.display()
    )]
    BadAsideFile {
        /// The directory.
        path: PathBuf,
        /// What is wrong.
        problem: String,
    },
    /// `quarantine.json` is there.
    #[error("data directory {}: is quarantined: {reason}", path.display())]
    Quarantined {
        /// The directory.
        path: PathBuf,
        /// What the member found when it wrote the file.
        reason: String,
    },
    /// The system gave no random number.
    #[error("data directory {}: the operating system gave no randomness for a member id", path.display())]
    NoRandomness {
        /// The directory.
        path: PathBuf,
    },
}

/// What the file system's refusal becomes.
pub(super) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> DataDirError {
    move |source| DataDirError::Io {
        action,
        path: path.to_owned(),
        source,
    }
}

impl DataDirError {
    /// Whether the data is this member's own and cannot be vouched for. Anything else (another cluster's data, a newer format, a disk that
    /// does not answer) is for a person, and the data may be whole.
    pub fn is_damage(&self) -> bool {
        use DataDirError::{BadAsideFile, BadIdentity, IdentityMissing, Quarantined};
        matches!(
            self,
            BadIdentity { .. } | IdentityMissing { .. } | BadAsideFile { .. } | Quarantined { .. }
        )
    }
}
