//! `rebuild.json`: this member is to become the only voter of a new group. Written first and removed last; every step in between may be
//! repeated, so a crash leaves the old member or the new one. Absent: the change of the log (`raft`).

use std::{
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use serde::{Deserialize, Serialize};

use super::{
    durable,
    error::{DataDirError, io_error},
    identity::MemberIdentity,
};

/// Two calls at once would share one temporary file.
static WRITE_LOCK: Mutex<()> = Mutex::new(());

/// A rebuild that is not finished. All functions block.
#[derive(Debug, Serialize, Deserialize)]
pub struct PendingRebuild {
    /// The first term of the new group.
    pub term: u64,
    /// The member's new id. The old group addresses the old one, so none of its frames is accepted any more.
    #[serde(with = "kvfleet_api::admin::id_string")]
    member: u64,
}

impl PendingRebuild {
    /// Leaves the order for the next start.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(directory: &Path, term: u64) -> Result<(), DataDirError> {
        let _guard = WRITE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        let member = MemberIdentity::new_member_id(directory)?;
        durable::write_json(&path(directory), &PendingRebuild { term, member })
    }

    /// The order, if there is one.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn read(directory: &Path) -> Result<Option<Self>, DataDirError> {
        let parsed = durable::read_file(&path(directory))?.map(|bytes| serde_json::from_slice(&bytes));
        parsed.transpose().map_err(|error| io_error("read", &path(directory))(error.into()))
    }

    /// Removes the order once it is carried out.
    ///
    /// # Errors
    /// When the file cannot be removed.
    pub fn remove(directory: &Path) -> Result<(), DataDirError> {
        std::fs::remove_file(path(directory)).map_err(io_error("remove", &path(directory)))?;
        durable::flush_directory(directory)
    }
}

/// The identity to start with: the ordered one, if there is an order.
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
