//! Errors of the data directory.

use std::path::{Path, PathBuf};

use kvfleet_identity::ClusterId;

/// Reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error("data directory: cannot {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// Another process holds the lock.
    #[error(
        "data directory {}: another process has used it for {waited_secs} s; stop that process, or give this member its own --data-dir",
        path.display()
    )]
    Locked { path: PathBuf, waited_secs: u64 },
    /// A newer release wrote the directory.
    #[error(
        "data directory {}: has format {found}, this version reads up to {supported}; start the newer version that wrote it, or one after that",
        path.display()
    )]
    NewerFormat { path: PathBuf, found: u32, supported: u32 },
    #[error(
        "data directory {}: belongs to cluster {found}, this member is configured for cluster {configured}; \
         give it the directory of its own cluster, or an empty one (as a new member)",
        path.display()
    )]
    ForeignCluster {
        path: PathBuf,
        found: ClusterId,
        configured: ClusterId,
    },
    #[error(
        "data directory {}: belongs to shard {found}, this member is configured for shard {configured}; give it the directory of its own shard",
        path.display()
    )]
    ForeignShard { path: PathBuf, found: u32, configured: u32 },
    #[error("data directory {}: identity.json is damaged ({problem}); restore the file, or replace this member while a majority of its group runs", path.display())]
    BadIdentity { path: PathBuf, problem: String },
    #[error(
        "data directory {}: holds `{subdir}` but no identity.json, so the owner of the data is unknown; restore identity.json, or \
         replace this member while a majority of its group runs",
        path.display()
    )]
    IdentityMissing { path: PathBuf, subdir: &'static str },
    #[error(
        "data directory {}: aside.json is damaged ({problem}), so an interrupted replacement cannot be finished; replace this member \
         while a majority of its group runs",
        path.display()
    )]
    BadAsideFile { path: PathBuf, problem: String },
    /// `quarantine.json` exists.
    #[error("data directory {}: is quarantined: {reason}", path.display())]
    Quarantined { path: PathBuf, reason: String },
    #[error("data directory {}: the system's random number generator failed to produce a member id", path.display())]
    NoRandomness { path: PathBuf },
}

pub(super) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> DataDirError {
    move |source| DataDirError::Io {
        action,
        path: path.to_owned(),
        source,
    }
}

impl DataDirError {
    /// Whether this member's own data is damaged. Other errors (another cluster's data, a newer format, an I/O error) need an
    /// administrator, and the data may be intact.
    pub fn is_damage(&self) -> bool {
        use DataDirError::{BadAsideFile, BadIdentity, IdentityMissing, Quarantined};
        matches!(
            self,
            BadIdentity { .. } | IdentityMissing { .. } | BadAsideFile { .. } | Quarantined { .. }
        )
    }
}
