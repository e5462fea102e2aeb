//! Small JSON files that outlast a restart. A member also starts if they are missing or unreadable.

use std::{path::Path, time::Duration};

use kvfleet_api::admin::MemberAddress;
use serde::de::DeserializeOwned;

use super::{durable, error::DataDirError};

/// The highest operator epoch that this member has received. The file stays when the data is moved aside.
const EPOCH_FILE: &str = "epoch.json";

/// Durably stores the epoch. Blocking.
pub fn save_epoch(directory: &Path, epoch: u64) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(EPOCH_FILE), &epoch)
}

/// Returns 0 if the file is missing or unreadable: the operator's next request carries the epoch again. Blocking.
pub fn load_epoch(directory: &Path) -> u64 {
    load(&directory.join(EPOCH_FILE))
}

/// Keeps a restart from returning a fenced member to service.
const FENCED_FILE: &str = "fenced.json";

/// Durably stores the flag. Blocking.
pub fn save_fenced(directory: &Path, fenced: bool) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(FENCED_FILE), &fenced)
}

/// Returns false if the file is missing or unreadable: the operator notices, and fences the member again. Blocking.
pub fn load_fenced(directory: &Path) -> bool {
    load(&directory.join(FENCED_FILE))
}

/// The election timeout of the last run, in milliseconds. A leader's read lease may still rely on it.
const ELECTION_TIMEOUT_FILE: &str = "election.json";

/// Durably stores the timeout. Blocking.
pub fn save_election_timeout(directory: &Path, timeout: Duration) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(ELECTION_TIMEOUT_FILE), &timeout.as_millis())
}

/// Returns zero if the file is missing or unreadable. Blocking.
pub fn load_election_timeout(directory: &Path) -> Duration {
    // Every valid timeout fits in 16 bits, so a damaged number cannot delay a start for long.
    Duration::from_millis(load::<u16>(&directory.join(ELECTION_TIMEOUT_FILE)).into())
}

/// The last known group members, as peers to contact when the log and the state machine are unreadable. The file also shows that the
/// directory has belonged to a group. The log decides who votes.
const MEMBERS_FILE: &str = "members.json";

/// Durably stores the members. Blocking.
pub fn save_members(directory: &Path, members: &[MemberAddress]) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(MEMBERS_FILE), members)
}

/// Returns an empty list if the file is missing or unreadable. Blocking.
pub fn load_members(directory: &Path) -> Vec<MemberAddress> {
    load(&directory.join(MEMBERS_FILE))
}

/// Whether the member of this directory has ever been part of a group.
pub fn was_member(directory: &Path) -> bool {
    directory.join(MEMBERS_FILE).exists()
}

fn load<T: DeserializeOwned + Default>(path: &Path) -> T {
    serde_json::from_slice(&std::fs::read(path).unwrap_or_default()).unwrap_or_default()
}
