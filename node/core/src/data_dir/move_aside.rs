//! Moves a member's data into `damaged-<seconds>/` or `removed-<seconds>/`, and leaves a blank directory with a new member id. The caller
//! must have the leader's permission.
//!
//! `aside.json` is written first and removed last, and a start that finds it completes the move. A crash therefore leaves either the old
//! member or the new one, never parts of both under one identity.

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

/// Files and directories to move. `identity.json` comes last, so that the remaining data always has an identity.
const MEMBER_FILES: [&str; 7] = [
    "rebuild.json",
    "quarantine.json",
    "members.json",
    "history",
    "raft",
    "sm",
    "identity.json",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AsideReason {
    /// The data is damaged.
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

/// Strips the `damaged-` or `removed-` prefix from a directory name.
fn strip_reason(name: &str) -> Option<&str> {
    let reasons = [AsideReason::Damaged, AsideReason::Removed];
    reasons.into_iter().find_map(|reason| name.strip_prefix(reason.prefix()))
}

/// The new member that takes over the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Successor {
    pub cluster: ClusterId,
    pub shard: u32,
    /// The member to replace. With `None`, the new member stays blank until a group adds it.
    pub replaces: Option<u64>,
}

/// Contents of `aside.json`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AsideFile {
    into: String,
    cluster_id: String,
    shard: u32,
    #[serde(with = "kvfleet_api::admin::id_string")]
    member_id: u64,
    /// Member id, encoded as a string.
    replaces: Option<String>,
}

fn path(directory: &Path) -> PathBuf {
    directory.join("aside.json")
}

/// Moves the data of the locked directory aside, and returns the identity of the new member. Blocking.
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

/// Completes a move that a crash has interrupted. Blocking.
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
            .map_err(|_| bad_file(directory, "`clusterId` is not a UUID"))?,
        shard: aside.shard,
        member: aside.member_id,
        replaces: replaces.map_err(|_| bad_file(directory, "`replaces` is not a member id"))?,
    };
    // Once the new identity is written, all data in the directory belongs to the new member and must not be moved.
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

/// Keeps only the newest directory, because each can be as large as the data. A failed removal is only logged.
fn remove_older(directory: &Path, newest: &str) {
    let Ok(names) = fs::read_dir(directory) else { return };
    for name in names.flatten().filter_map(|item| item.file_name().into_string().ok()) {
        let is_archive = strip_reason(&name).is_some_and(|rest| !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit()));
        if is_archive
            && name != newest
            && let Err(error) = fs::remove_dir_all(directory.join(&name))
        {
            tracing::warn!(name, %error, "cannot remove data that was moved aside earlier");
        }
    }
}
