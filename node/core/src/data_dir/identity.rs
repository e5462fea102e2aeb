//! Cluster, shard and member id of a data directory, stored in `identity.json`. A member id is random and never reused.

use std::path::Path;

use kvfleet_identity::ClusterId;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};

use super::{durable, error::DataDirError};

/// Data directory format that this release writes.
pub const FORMAT: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// Format of the data directory.
    pub format: u32,
    pub cluster: ClusterId,
    pub shard: u32,
    /// Member id, never zero.
    pub member: u64,
    /// The member that this one is replacing. Cleared once this member is a voter.
    pub replaces: Option<u64>,
}

/// Contents of `identity.json`. Unknown fields are ignored, because a newer release may add fields without raising the format.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct IdentityFile {
    format: u32,
    cluster_id: String,
    shard: u32,
    #[serde(with = "kvfleet_api::admin::id_string")]
    member_id: u64,
    /// Member id, encoded as a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
    /// Covers the fields above, because a corrupted digit is still valid JSON. Absent in files of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    checksum: Option<String>,
}

impl IdentityFile {
    fn expected_checksum(&self) -> String {
        let IdentityFile {
            format,
            cluster_id,
            shard,
            member_id,
            replaces,
            checksum: _,
        } = self;
        let replaces = replaces.as_deref().unwrap_or_default();
        let text = format!("{format}/{cluster_id}/{shard}/{member_id}/{replaces}");
        format!("{:08x}", crc32c::crc32c(text.as_bytes()))
    }
}

/// Parsed first, to distinguish a newer format from a damaged file.
#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

impl MemberIdentity {
    /// Reads `identity.json`, if it exists.
    pub(super) fn read(directory: &Path) -> Result<Option<MemberIdentity>, DataDirError> {
        let Some(text) = durable::read_file(&directory.join("identity.json"))? else {
            return Ok(None);
        };
        let damaged = |problem: String| DataDirError::BadIdentity {
            path: directory.to_owned(),
            problem,
        };
        let FormatOnly { format } = serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
        if format > FORMAT {
            return Err(DataDirError::NewerFormat {
                path: directory.to_owned(),
                found: format,
                supported: FORMAT,
            });
        }
        let file: IdentityFile = serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
        if file.checksum.as_ref().is_some_and(|found| *found != file.expected_checksum()) {
            return Err(damaged("checksum mismatch".to_owned()));
        }
        let cluster = file
            .cluster_id
            .parse()
            .map_err(|_| damaged(format!("clusterId `{}` is not a UUID", file.cluster_id)))?;
        if file.member_id == 0 {
            return Err(damaged("memberId is 0".to_owned()));
        }
        let replaces = file.replaces.as_deref().map(str::parse).transpose();
        Ok(Some(MemberIdentity {
            format: file.format,
            cluster,
            shard: file.shard,
            member: file.member_id,
            replaces: replaces.map_err(|_| damaged("replaces is not a member id".to_owned()))?,
        }))
    }

    /// Returns this identity if it matches the configured cluster and shard.
    pub(super) fn check_owner(self, directory: &Path, cluster: Option<ClusterId>, shard: u32) -> Result<MemberIdentity, DataDirError> {
        let path = directory.to_owned();
        match cluster {
            Some(configured) if configured != self.cluster => Err(DataDirError::ForeignCluster {
                path,
                found: self.cluster,
                configured,
            }),
            _ if shard != self.shard => Err(DataDirError::ForeignShard {
                path,
                found: self.shard,
                configured: shard,
            }),
            _ => Ok(self),
        }
    }

    /// Generates and stores the identity of a new member.
    pub(super) fn create(directory: &Path, cluster: Option<ClusterId>, shard: u32) -> Result<MemberIdentity, DataDirError> {
        let cluster = match cluster {
            Some(cluster) => cluster,
            None => new_cluster_id().map_err(|_| DataDirError::NoRandomness {
                path: directory.to_owned(),
            })?,
        };
        let identity = MemberIdentity {
            format: FORMAT,
            cluster,
            shard,
            member: Self::new_member_id(directory)?,
            replaces: None,
        };
        identity.write(directory)?;
        Ok(identity)
    }

    /// Generates a random member id.
    pub(super) fn new_member_id(directory: &Path) -> Result<u64, DataDirError> {
        let mut bytes = [0; 8];
        SystemRandom::new().fill(&mut bytes).map_err(|_| DataDirError::NoRandomness {
            path: directory.to_owned(),
        })?;
        // Zero means "no member" in some places, so it is mapped to 1.
        Ok(u64::from_be_bytes(bytes).max(1))
    }

    /// Atomically writes `identity.json`.
    pub(super) fn write(&self, directory: &Path) -> Result<(), DataDirError> {
        let mut file = IdentityFile {
            format: FORMAT,
            cluster_id: self.cluster.to_string(),
            shard: self.shard,
            member_id: self.member,
            replaces: self.replaces.map(|member| member.to_string()),
            checksum: None,
        };
        file.checksum = Some(file.expected_checksum());
        durable::write_json(&directory.join("identity.json"), &file)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the system's random number generator failed")]
pub struct NoRandomness;

/// Generates a random cluster id (UUID version 4, RFC 9562).
pub fn new_cluster_id() -> Result<ClusterId, NoRandomness> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_| NoRandomness)?;
    let number = u128::from_be_bytes(bytes) & !(0xf << 76) | (0x4 << 76);
    let number = number & !(0b11 << 62) | (0b10 << 62);
    Ok(ClusterId::from_bytes(number.to_be_bytes()))
}
