//! A member's data directory: whose it is, who may use it, where the log and the data are.
//!
//! ```text
//! <dataDir>/lock             held by the running process
//!          /identity.json    format, cluster, shard, member id: written once, before anything else
//!          /raft/            the write-ahead log: entries and vote
//!          /sm/              the state machine (`storage` says what is in it)
//!          /history/         the changes of records, for those who follow them
//!          /members.json     the group's members as last known: whom to ask when the rest cannot be read
//!          /fenced.json      whether the member is fenced
//!          /epoch.json       the highest epoch that an operator has shown
//!          /quarantine.json  why the member must not take part any more
//!          /rebuild.json     a rebuild that the next start carries out
//!          /aside.json       a replacement under way
//!          /damaged-<s>/     what a member was before it was replaced (s: Unix seconds); only the newest is kept
//!          /removed-<s>/     what it was before it was removed from its group
//! ```
//!
//! In: a path and the cluster that the configuration names. Out: an open [`DataDir`], whose lock ends with it, or an error that says what was
//! found and what to do. Absent by design: what is inside `raft/` and `sm/`, and every decision to put data aside.

mod durable;
mod epoch;
mod error;
mod fenced;
mod identity;
mod lock;
mod members;
mod move_aside;
mod quarantine;
mod rebuild;

use std::path::{Path, PathBuf};

pub use epoch::{load_epoch, save_epoch};
pub use error::DataDirError;
pub use fenced::{load_fenced, save_fenced};
pub use identity::{FORMAT, MemberIdentity, NoRandomness, new_cluster_id};
pub use lock::{DirLock, acquire_lock};
pub use members::{load_members, save_members, was_member};
pub use move_aside::{AsideReason, Successor, move_aside};
pub use quarantine::quarantine;
pub use rebuild::PendingRebuild;

use kvfleet_identity::ClusterId;

/// An open data directory.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: MemberIdentity,
    lock: DirLock,
}

impl DataDir {
    /// Opens the directory whose lock this is; a directory without an identity becomes a new member's. Blocking.
    ///
    /// `cluster` none: the directory's own, or a new one (a member alone).
    ///
    /// # Errors
    /// When the directory is another cluster's or shard's, of a newer format, or cannot be read or written.
    pub fn open(lock: DirLock, cluster: Option<ClusterId>, shard: u32) -> Result<DataDir, DataDirError> {
        let path = lock.directory().to_owned();
        move_aside::resume(&path)?;
        let identity = match MemberIdentity::read(&path)? {
            Some(found) => found.check_owner(&path, cluster, shard)?,
            None => {
                // Data without an identity is not ours to overwrite: the one file was removed, or never restored.
                for subdir in ["raft", "sm"] {
                    if path.join(subdir).exists() {
                        return Err(DataDirError::IdentityMissing { path, subdir });
                    }
                }
                MemberIdentity::create(&path, cluster, shard)?
            }
        };
        if let Some(reason) = quarantine::reason(&path)? {
            return Err(DataDirError::Quarantined { path, reason });
        }
        for subdir in ["raft", "sm"] {
            durable::create_directory(&path.join(subdir))?;
        }
        let identity = rebuild::apply_new_id(&path, identity)?;
        Ok(DataDir { path, identity, lock })
    }

    /// Who this member is.
    pub fn identity(&self) -> MemberIdentity {
        self.identity
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The write-ahead log's directory.
    pub fn log_dir(&self) -> PathBuf {
        self.path.join("raft")
    }

    /// The folder of the state machine's sets of rows.
    pub fn state_dir(&self) -> PathBuf {
        self.path.join("sm")
    }

    /// The folder of the changes of records.
    pub fn history_dir(&self) -> PathBuf {
        self.path.join("history")
    }

    /// Notes that this directory must not be believed any more, and why: `quarantine.json`, which the next start reads. Blocking.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn quarantine(&self, reason: &str) -> Result<(), DataDirError> {
        quarantine::quarantine(&self.path, reason)
    }

    /// Bytes of all files in the directory, as the file system counts their blocks. Blocking.
    pub fn used_bytes(path: &Path) -> u64 {
        use std::os::unix::fs::MetadataExt;
        let Ok(entries) = std::fs::read_dir(path) else { return 0 };
        // A file may go while we look: it then counts nothing.
        entries.flatten().fold(0, |sum, entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => sum + Self::used_bytes(&entry.path()),
            Ok(metadata) => sum + metadata.blocks() * 512,
            Err(_) => sum,
        })
    }

    /// Remembers whose place this member takes, or that it has it. Blocking.
    ///
    /// # Errors
    /// When the identity cannot be written.
    pub fn set_replaces(path: &Path, identity: MemberIdentity, replaces: Option<u64>) -> Result<(), DataDirError> {
        MemberIdentity { replaces, ..identity }.write(path)
    }

    /// The identity in this directory as far as it can be read, for a member that must not take part. Blocking.
    pub fn try_identity(path: &Path) -> Option<MemberIdentity> {
        MemberIdentity::read(path).ok().flatten()
    }

    /// The same for a member of this cluster and shard: what another one has left behind is neither asked for nor put aside. Blocking.
    ///
    /// # Errors
    /// [`DataDirError::ForeignCluster`], [`DataDirError::ForeignShard`].
    pub fn try_identity_for(path: &Path, cluster: ClusterId, shard: u32) -> Result<Option<MemberIdentity>, DataDirError> {
        let found = Self::try_identity(path);
        found.map(|identity| identity.check_owner(path, Some(cluster), shard)).transpose()
    }

    /// Gives up the directory; another process may open it once the lock goes.
    pub fn close(self) -> DirLock {
        self.lock
    }
}

#[cfg(test)]
mod tests;
