//! Putting a member's data aside: what it holds is renamed into `damaged-<seconds>/` or `removed-<seconds>/`, and the directory becomes a new
//! member's. In: the permission of a leader, which the caller holds. Out: a blank directory with a new id. Absent: the decision.
//!
//! `aside.json` is written first and removed last; a start that finds it finishes what was begun. So a crash leaves the old member whole,
//! or the new one, and never parts of both under one identity.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use kvfleet_identity::ClusterId;
use serde::{Deserialize, Serialize};

use super::{
    durable,
    error::{DataDirError, io_error},
    identity::{FORMAT, MemberIdentity},
    lock::DirLock,
};

/// What makes up a member. `identity.json` last: as long as it is there, the rest is still known to be a member's.
const MEMBER_FILES: [&str; 7] = [
    "rebuild.json",
    "quarantine.json",
    "members.json",
    "history",
    "raft",
    "sm",
    "identity.json",
];

/// Why a member's data is put aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AsideReason {
    /// It cannot be vouched for.
    Damaged,
    /// The member has left its group.
    Removed,
}

impl AsideReason {
    const fn prefix(self) -> &'static str {
        match self {
            AsideReason::Damaged => "damaged-",
            AsideReason::Removed => "removed-",
        }
    }
}

/// What follows the cause in the name of a directory that data was put into.
fn strip_reason(name: &str) -> Option<&str> {
    let reasons = [AsideReason::Damaged, AsideReason::Removed];
    reasons.into_iter().find_map(|reason| name.strip_prefix(reason.prefix()))
}

/// Who the directory becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Successor {
    /// The cluster.
    pub cluster: ClusterId,
    /// The shard.
    pub shard: u32,
    /// The member whose place the new one asks for; none to wait, blank, until a group takes it in.
    pub replaces: Option<u64>,
}

/// What is under way.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AsideFile {
    into: String,
    cluster_id: String,
    shard: u32,
    #[serde(with = "kvfleet_api::admin::id_string")]
    member_id: u64,
    /// As text, as every member id.
    replaces: Option<String>,
}

fn path(directory: &Path) -> PathBuf {
    directory.join("aside.json")
}

/// Puts the data of the locked directory aside and makes it a new member's. Blocking.
///
/// # Errors
/// When the directory cannot be written, or there is no randomness for an id.
pub fn move_aside(lock: &DirLock, reason: AsideReason, successor: Successor) -> Result<MemberIdentity, DataDirError> {
    let directory = lock.directory();
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let Successor { cluster, shard, replaces } = successor;
    let aside = AsideFile {
        into: format!("{}{seconds}", reason.prefix()),
        cluster_id: cluster.to_string(),
        shard,
        member_id: MemberIdentity::new_member_id(directory)?,
        replaces: replaces.map(|member| member.to_string()),
    };
    durable::write_json(&path(directory), &aside)?;
    finish(directory, &aside)
}

/// Finishes what a crash has interrupted. Blocking.
pub(super) fn resume(directory: &Path) -> Result<(), DataDirError> {
    let Some(bytes) = durable::read_file(&path(directory))? else {
        return Ok(());
    };
    let aside: AsideFile = serde_json::from_slice(&bytes).map_err(|error| bad_file(directory, error))?;
    finish(directory, &aside).map(drop)
}

fn bad_file(directory: &Path, problem: impl ToString) -> DataDirError {
    DataDirError::BadAsideFile {
        path: directory.to_owned(),
        problem: problem.to_string(),
    }
}

fn finish(directory: &Path, aside: &AsideFile) -> Result<MemberIdentity, DataDirError> {
    if strip_reason(&aside.into).is_none() || aside.into.contains('/') {
        return Err(bad_file(directory, format!("`into` is `{}`", aside.into)));
    }
    let replaces = aside.replaces.as_deref().map(str::parse).transpose();
    let identity = MemberIdentity {
        format: FORMAT,
        cluster: aside
            .cluster_id
            .parse()
            .map_err(|_| bad_file(directory, "`clusterId` is no UUID"))?,
        shard: aside.shard,
        member: aside.member_id,
        replaces: replaces.map_err(|_| bad_file(directory, "`replaces` is no member id"))?,
    };
    // Once the new identity stands, everything under its name is the new member's.
    if MemberIdentity::read(directory).ok().flatten() != Some(identity) {
        let target = directory.join(&aside.into);
        durable::create_directory(&target)?;
        for part in MEMBER_FILES {
            match fs::rename(directory.join(part), target.join(part)) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(io_error("rename", &directory.join(part))(error)),
            }
        }
        durable::flush_directory(&target)?;
        durable::flush_directory(directory)?;
        identity.write(directory)?;
    }
    fs::remove_file(path(directory)).map_err(io_error("remove", &path(directory)))?;
    durable::flush_directory(directory)?;
    remove_older(directory, &aside.into);
    Ok(identity)
}

/// Only the newest is kept: each may be as large as the data. One that cannot be removed is left for a person.
fn remove_older(directory: &Path, newest: &str) {
    let Ok(names) = fs::read_dir(directory) else { return };
    for name in names.flatten().filter_map(|item| item.file_name().into_string().ok()) {
        let is_archive = strip_reason(&name).is_some_and(|rest| !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit()));
        if is_archive
            && name != newest
            && let Err(error) = fs::remove_dir_all(directory.join(&name))
        {
            tracing::warn!(name, %error, "data that was put aside earlier cannot be removed");
        }
    }
}
