//! Records in `rebuild.json` that this member must become the only voter of a new group; `raft` makes the change to the log. The file is
//! written first and removed last, and every step in between is idempotent, so a crash leaves either the old member or the new one.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{
    durable,
    error::{DataDirError, io_error},
    identity::MemberIdentity,
};
use crate::locked::Locked;

/// Serializes writers, which share one temporary file.
static WRITE_LOCK: Locked<()> = Locked::new(());

/// An unfinished rebuild. All methods block.
#[derive(Debug, Serialize, Deserialize)]
pub struct PendingRebuild {
    /// The first term of the new group.
    pub term: u64,
    /// The member's new id. The old group addresses the old id, so its frames are rejected.
    #[serde(with = "kvfleet_api::admin::id_string")]
    member: u64,
}

impl PendingRebuild {
    /// Schedules a rebuild for the next start.
    pub fn write(directory: &Path, term: u64) -> Result<(), DataDirError> {
        let _guard = WRITE_LOCK.lock();
        let member = MemberIdentity::new_member_id(directory)?;
        durable::write_json(&path(directory), &PendingRebuild { term, member })
    }

    /// Reads `rebuild.json`, if it exists.
    pub fn read(directory: &Path) -> Result<Option<Self>, DataDirError> {
        let parsed = durable::read_file(&path(directory))?.map(|bytes| serde_json::from_slice(&bytes));
        parsed.transpose().map_err(|error| io_error("read", &path(directory))(error.into()))
    }

    /// Removes `rebuild.json` after the rebuild has finished.
    pub fn remove(directory: &Path) -> Result<(), DataDirError> {
        std::fs::remove_file(path(directory)).map_err(io_error("remove", &path(directory)))?;
        durable::flush_directory(directory)
    }
}

/// Stores and returns the identity with the new member id if a rebuild is pending. Otherwise returns `identity`.
pub(super) fn apply_new_id(directory: &Path, identity: MemberIdentity) -> Result<MemberIdentity, DataDirError> {
    let Some(PendingRebuild { member, .. }) = PendingRebuild::read(directory)? else {
        return Ok(identity);
    };
    let renamed = MemberIdentity {
        member,
        replaces: None,
        ..identity
    };
    renamed.write(directory)?;
    Ok(renamed)
}

fn path(directory: &Path) -> PathBuf {
    directory.join("rebuild.json")
}
