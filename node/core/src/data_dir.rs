//! Layout, locking and identity of a member's data directory.
//!
//! ```text
//! <dataDir>/lock             held by the running process
//!          /identity.json    format, cluster, shard and member id; written before anything else
//!          /raft/            write-ahead log: entries and vote
//!          /sm/              state machine (see `storage`)
//!          /history/         record changes for the change feed
//!          /members.json     last known group members, to contact if the log and the state machine are unreadable
//!          /fenced.json      whether the member is fenced
//!          /epoch.json       highest operator epoch received
//!          /election.json    election timeout of the last run
//!          /quarantine.json  reason why the member is quarantined
//!          /rebuild.json     rebuild to perform at the next start
//!          /aside.json       replacement in progress
//!          /salvage.tmp/     copy of the state store, while `kvnode salvage` runs
//!          /damaged-<s>/     data of a replaced member (s: Unix seconds); only the newest is kept
//!          /removed-<s>/     data of a member that was removed from its group
//! ```

mod durable;
mod error;
mod hints;
mod identity;
mod lock;
mod move_aside;
mod permissions;
mod quarantine;
mod rebuild;

use std::path::{Path, PathBuf};

pub use error::DataDirError;
pub use hints::{
    load_election_timeout, load_epoch, load_fenced, load_members, save_election_timeout, save_epoch, save_fenced, save_members, was_member,
};
pub use identity::{FORMAT, MemberIdentity, NoRandomness, new_cluster_id};
use kvfleet_identity::ClusterId;
pub use lock::{DirLock, acquire_lock};
pub use move_aside::{AsideReason, Successor, move_aside};
pub use permissions::create_files_private;
pub use quarantine::quarantine;
pub use rebuild::PendingRebuild;

/// An open data directory. Holds the directory's lock.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: MemberIdentity,
    lock: DirLock,
}

impl DataDir {
    /// Opens the locked directory, and creates a new member identity if it has none. Blocking.
    ///
    /// If `cluster` is `None` (standalone mode), the stored cluster id is accepted, or a new one is generated.
    ///
    /// # Errors
    /// Fails if the directory belongs to another cluster or shard, has a newer format, is damaged or quarantined, or on an I/O error.
    pub fn open(lock: DirLock, cluster: Option<ClusterId>, shard: u32) -> Result<DataDir, DataDirError> {
        let path = lock.directory().to_owned();
        move_aside::resume(&path)?;
        let identity = match MemberIdentity::read(&path)? {
            Some(found) => found.check_owner(&path, cluster, shard)?,
            None => {
                // Never overwrite data of an unknown owner: `identity.json` was deleted, or was left out of a restore.
                for subdir in ["raft", "sm"] {
                    if path.join(subdir).exists() {
                        return Err(DataDirError::IdentityMissing { path, subdir });
                    }
                }
                MemberIdentity::create(&path, cluster, shard)?
            }
        };
        quarantine::lift_unconfirmed(&path)?;
        if let Some(reason) = quarantine::reason(&path)? {
            return Err(DataDirError::Quarantined { path, reason });
        }
        for subdir in ["raft", "sm"] {
            durable::create_directory(&path.join(subdir))?;
        }
        let identity = rebuild::apply_new_id(&path, identity)?;
        Ok(DataDir { path, identity, lock })
    }

    pub fn identity(&self) -> MemberIdentity {
        self.identity
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Directory of the write-ahead log.
    pub fn log_dir(&self) -> PathBuf {
        self.path.join("raft")
    }

    /// Directory of the state store and its generations.
    pub fn state_dir(&self) -> PathBuf {
        self.path.join("sm")
    }

    /// Directory of the change history.
    pub fn history_dir(&self) -> PathBuf {
        self.path.join("history")
    }

    /// Writes `quarantine.json`, so that the next start does not trust this directory. Blocking.
    pub fn quarantine(&self, reason: &str) -> Result<(), DataDirError> {
        quarantine::quarantine(&self.path, reason)
    }

    /// Allocated bytes of all files under `path`. Blocking.
    pub fn used_bytes(path: &Path) -> u64 {
        use std::os::unix::fs::MetadataExt;
        let Ok(entries) = std::fs::read_dir(path) else { return 0 };
        // A file that is deleted during the walk counts as 0.
        entries.flatten().fold(0, |sum, entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => sum + Self::used_bytes(&entry.path()),
            Ok(metadata) => sum + metadata.blocks() * 512,
            Err(_) => sum,
        })
    }

    /// Records the member that this one replaces, or `None` once the replacement is complete. Blocking.
    pub fn set_replaces(path: &Path, identity: MemberIdentity, replaces: Option<u64>) -> Result<(), DataDirError> {
        MemberIdentity { replaces, ..identity }.write(path)
    }

    /// Reads the identity without opening the directory, for a quarantined member. Returns `None` if it is unreadable. Blocking.
    pub fn try_identity(path: &Path) -> Option<MemberIdentity> {
        MemberIdentity::read(path).ok().flatten()
    }

    /// Like `try_identity`, but fails if the directory belongs to another cluster or shard. Such data must not be replaced or moved aside.
    /// Blocking.
    pub fn try_identity_for(path: &Path, cluster: ClusterId, shard: u32) -> Result<Option<MemberIdentity>, DataDirError> {
        let found = Self::try_identity(path);
        found.map(|identity| identity.check_owner(path, Some(cluster), shard)).transpose()
    }

    /// Closes the directory and returns its lock. Another process can open the directory once the lock is dropped.
    pub fn close(self) -> DirLock {
        self.lock
    }
}

#[cfg(test)]
mod tests;
