//! Persists the last known group members in `members.json`, as peers to contact when the log and the state machine are unreadable. The file
//! also shows that the directory has belonged to a group. It is only a hint: the log decides who votes.

use std::path::{Path, PathBuf};

use kvfleet_api::admin::MemberAddress;

use super::{durable, error::DataDirError};

fn path(directory: &Path) -> PathBuf {
    directory.join("members.json")
}

/// Durably stores the members. Blocking.
pub fn save_members(directory: &Path, members: &[MemberAddress]) -> Result<(), DataDirError> {
    durable::write_json(&path(directory), members)
}

/// Returns an empty list if the file is missing or unreadable. Blocking.
pub fn load_members(directory: &Path) -> Vec<MemberAddress> {
    let text = std::fs::read(path(directory)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

/// Whether the member of this directory has ever been part of a group.
pub fn was_member(directory: &Path) -> bool {
    path(directory).exists()
}
