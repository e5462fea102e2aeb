//! Request and response types of the admin port: membership, group formation and settings.
//!
//! All endpoints use mTLS, and only the identity `kvfleet://<clusterId>/operator` may write. A follower forwards writes to the leader.
//! Tenant reads are linearizable. `GET /admin/members` returns the local view of the responding member.
//!
//! | endpoint | request | response |
//! |---|---|---|
//! | `GET /admin/members` | | [`MemberReport`] |
//! | `POST /admin/members` | [`NewMember`] | [`MembersChanged`], always 202 because the new learner has to catch up |
//! | `POST /admin/members/{id}/replace` | [`NewMember`] | [`MembersChanged`], 200 if complete, 202 if in progress |
//! | `POST /admin/members/{id}/promote`, `DELETE /admin/members/{id}` | | [`MembersChanged`], 200 if complete, 202 if in progress |
//! | `POST /admin/membership/initialize` | [`Initialize`] | 204 |
//! | `POST /admin/membership/rebuild` | [`Rebuild`] | 204 |
//! | `POST /admin/leadership/transfer[?to=ID,ID]` | | 204 |
//! | `PUT /admin/fenced` | `Fenced` | 204 |
//! | `POST /admin/release` | | `Released` |
//! | `POST /admin/scrub` | | `Scrubbed` |
//! | `GET /admin/tenants` | | `[TenantReport]` |
//! | `GET`, `PUT`, `DELETE /admin/tenants/{name}` | `TenantRequest` for PUT | `TenantReport` for GET and PUT |
//! | `GET /admin/access` | | `AccessReport` |
//! | `GET`, `PUT /admin/settings` | [`Settings`] for PUT | [`SettingsStatus`] |
//! | `GET /admin/stats`, `GET /admin/metrics` | | statistics, Prometheus metrics |

use serde::{Deserialize, Serialize};

use crate::tolerant;

/// Header with the operator's epoch in a request, and with the highest epoch that the member has seen in a response. A write with a lower
/// epoch is rejected.
pub const EPOCH_HEADER: &str = "kv-epoch";

/// Header with the target shard of a request. A member of another shard rejects the request.
pub const SHARD_HEADER: &str = "kv-shard";

/// Serializes ids as decimal strings, because JSON numbers lose precision above 2^53.
pub mod id_string {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    /// Serializes the id.
    pub fn serialize<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    /// Deserializes the id. Fails unless the string is a decimal `u64`.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse()
            .map_err(|_| D::Error::custom(format!("`{text}` is not a member id (a decimal number up to 2^64-1)")))
    }
}

/// Like [`id_string`], for an optional id.
pub mod optional_id_string {
    use serde::{Deserialize, Deserializer, Serializer};

    /// Serializes the id, or null.
    #[allow(clippy::ref_option)]
    pub fn serialize<S: Serializer>(id: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
        match id {
            Some(id) => serializer.collect_str(id),
            None => serializer.serialize_none(),
        }
    }

    /// Deserializes the id. Fails unless the value is null or a string with a decimal `u64`.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
        #[derive(Deserialize)]
        struct Id(#[serde(with = "super::id_string")] u64);
        Ok(Option::<Id>::deserialize(deserializer)?.map(|Id(id)| id))
    }
}

/// The lifecycle state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// The data directory has never been part of a group.
    Blank,
    /// The member participates in its group.
    Member,
    /// The member was removed from its group. It will shortly move its data aside and become blank under a new id.
    Removed,
    /// The member is shutting down.
    Draining,
    /// The member's data cannot be trusted. It no longer participates, never votes again, and must be replaced.
    Quarantined,
}

/// A member's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The Raft leader.
    Primary,
    /// A voter that is a follower or a candidate.
    Follower,
    /// Receives the log but does not vote.
    Learner,
}

/// One member of the committed (or proposed) membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberAddress {
    /// The member's id.
    #[serde(with = "id_string")]
    pub id: u64,
    /// The pod's name, or `--name`.
    pub name: String,
    /// `host:port` of the peer port.
    pub peer: String,
    /// Whether the member votes.
    pub voter: bool,
}

/// The status of one group member, as known to the responding member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberInfo {
    /// The member's id.
    #[serde(with = "id_string")]
    pub id: u64,
    /// The pod's name, or `--name`.
    pub name: String,
    /// `host:port` of the peer port.
    pub peer: String,
    /// Whether the member votes.
    pub voter: bool,
    /// The member's role.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub role: Role,
    /// Number of entries in the leader's log that the member is not known to have stored. Reported only by the leader.
    pub lag: Option<u64>,
    /// Approximate size of those entries on the leader's disk, excluding entries that the leader has purged. Reported only by the leader.
    #[serde(default)]
    pub lag_bytes: Option<u64>,
    /// Whether the leader considers the member caught up, judging by entries, bytes and last contact. A learner can then be promoted.
    /// Always false if the responding member is not the leader.
    #[serde(default)]
    pub caught_up: bool,
    /// Milliseconds since the leader's last contact with the member. Reported only by the leader, and not for itself.
    pub heard_ms: Option<u64>,
    /// Milliseconds by which the member's clock is ahead of the median of the voters' clocks. Reported only by the leader, for reachable
    /// voters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_skew_ms: Option<i64>,
}

/// The kind of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// A learner is added.
    AddLearner,
    /// A learner becomes a voter.
    Promote,
    /// A member is removed.
    Remove,
    /// A new member replaces a voter.
    Replace,
}

/// The stage of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeStage {
    /// The new learner is being added to the group.
    Adding,
    /// The new learner is receiving the data that it is missing.
    CatchingUp,
    /// The voters are being changed.
    Committing,
}

/// A membership change in progress on the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MembershipChange {
    /// The kind of change.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub kind: ChangeKind,
    /// The member that is added, promoted or removed.
    #[serde(with = "id_string")]
    pub id: u64,
    /// The member that is replaced.
    #[serde(with = "optional_id_string", default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// Start time in Unix milliseconds.
    pub since_ms: u64,
    /// The current stage.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub stage: ChangeStage,
    /// Number of entries that the new member is missing. Set while it catches up.
    pub entries_behind: Option<u64>,
    /// Approximate size of the missing entries. Set while the new member catches up.
    #[serde(default)]
    pub bytes_behind: Option<u64>,
}

/// Response of `GET /admin/members`: the responding member's view of itself and its group.
///
/// The report of every release can be read, so that the operator can recognize a cluster below [`LEVEL_FLOOR`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberReport {
    /// The cluster that the data directory belongs to.
    pub cluster_id: String,
    /// The shard's index.
    pub shard: u32,
    /// The responding member's id, generated with its data directory.
    #[serde(with = "id_string")]
    pub id: u64,
    /// The member's name.
    pub name: String,
    /// The version of `kvnode`.
    pub version: String,
    /// The format version of the data directory.
    pub format: u32,
    /// The lifecycle state.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub state: MemberState,
    /// The reason for a quarantine. In other states, it is absent or [`MemberReport::MEMORY_LIMIT_LOWERED`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The Raft role. `None` while the member is blank.
    #[serde(default, deserialize_with = "tolerant::deserialize")]
    pub role: Option<Role>,
    /// Whether `/readyz` returns 200.
    pub ready: bool,
    /// See [`Fenced`]. `None` if the member cannot be fenced because it is quarantined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fenced: Option<bool>,
    /// The current term.
    pub term: u64,
    /// The current leader, if known.
    pub leader: Option<MemberAddress>,
    /// The index of the last log entry on disk.
    pub last_log_index: Option<u64>,
    /// The term of the last log entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_log_term: Option<u64>,
    /// The TLS files that new connections use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<Trust>,
    /// The last applied log index.
    pub applied_index: Option<u64>,
    /// The last applied revision.
    pub applied_revision: u64,
    /// The membership according to this member's log.
    pub members: Vec<MemberInfo>,
    /// The membership change in progress, if any. Reported only by the leader.
    #[serde(default)]
    pub change: Option<MembershipChange>,
    /// The group's feature level as applied by this member. `None` while it is blank or quarantined.
    #[serde(default)]
    pub level: Option<u32>,
    /// The members or settings that prevent the leader from raising the feature level. Reported only by the leader.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub level_held_by: Vec<String>,
    /// The feature levels that this version supports, or 0 to 0 for release 0.1.0, which has none.
    #[serde(default)]
    pub supported_levels: LevelRange,
    /// Size of the data directory in bytes.
    pub storage_used: u64,
    /// File system statistics. `None` for a quarantined member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskStats>,
    /// Number of tenants served, excluding released ones.
    pub tenants: u64,
}

impl MemberReport {
    /// A member that has not responded to the leader for longer than this is unreachable. Longer than the default election timeout.
    pub const MAX_SILENCE_MS: u64 = 2_000;
    /// The `reason` of a member that needs a restart, because its block cache does not fit its memory limit any more.
    pub const MEMORY_LIMIT_LOWERED: &str = "MemoryLimitLowered";

    /// Whether the leader that has sent this report is in contact with `member`, or is that member.
    pub fn hears(&self, member: &MemberInfo) -> bool {
        member.id == self.id || member.heard_ms.is_some_and(|age| age <= Self::MAX_SILENCE_MS)
    }

    /// Whether the member works, but asks for a restart.
    pub fn needs_restart(&self) -> bool {
        self.reason.as_deref() == Some(Self::MEMORY_LIMIT_LOWERED)
    }
}

/// Size and free space of the file system that holds a member's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStats {
    /// Total size in bytes.
    pub size: u64,
    /// Free bytes above the member's reserve. At 0, writes that add data are rejected.
    pub room: u64,
}

/// Minimum size of the file system. Below it a member accepts no data unless `--disk-reserve` is set, because the storage engine's journal
/// alone takes 64 MB.
pub const MIN_FILE_SYSTEM_BYTES: u64 = 96 << 20;

/// The lowest feature level at which a member serves requests. It is the level of the previous release.
pub const LEVEL_FLOOR: u32 = 10;
/// The first release that supports [`LEVEL_FLOOR`]. Its members can share a group with earlier ones, and with those of this release. Its
/// operator rolls members of 0.2.0 and later.
pub const FLOOR_RELEASE: &str = "0.7.0";

/// Body of `PUT /admin/fenced`, which returns 204.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fenced {
    /// While true, the member is not ready and transfers leadership away. It still replicates and votes. Persists across restarts.
    pub fenced: bool,
}

/// The range of feature levels that a version of `kvnode` supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelRange {
    /// The lowest supported level.
    pub lowest: u32,
    /// The highest supported level.
    pub highest: u32,
}

/// Response of `POST /admin/scrub`, which is sent when the member has read all its rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Scrubbed {
    /// Whether the rows match their digest.
    pub clean: bool,
    /// The time at which the shard last corrected a wrong digest, in Unix milliseconds, or 0.
    pub corrected_at_ms: u64,
}

/// Response of `POST /admin/release`: the quarantined member has moved its data aside and starts as a new member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Released {
    /// The new member's id.
    #[serde(with = "id_string")]
    pub id: u64,
}

/// Body of `POST /admin/membership/initialize`, which forms the group. Only the blank bootstrap member accepts it.
///
/// Returns 204, also if the same formation is already complete, and 409 `conflict` if the member belongs to a different formation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Initialize {
    /// Must be the receiver's cluster.
    pub cluster_id: String,
    /// Must be the receiver's id.
    #[serde(with = "id_string")]
    pub bootstrap: u64,
    /// All voters.
    pub members: Vec<MemberAddress>,
}

/// Fingerprints of the TLS files that a member has loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    /// SHA-256 of `ca.crt` in hex.
    pub bundle: String,
    /// SHA-256 of `tls.crt` in hex.
    pub certificate: String,
}

/// Body of `POST /admin/membership/rebuild`. The receiver exits and restarts under a new id as the only voter of a new group, keeping every
/// entry of its log. Returns 204, also if the rebuild is already complete, and 409 `conflict` while the group has a quorum.
///
/// The same JSON in the [fence file](Rebuild::fence_file) quarantines every other member of the old group when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Rebuild {
    /// Must be the receiver's cluster.
    pub cluster_id: String,
    /// Must be the receiver's id.
    #[serde(with = "id_string")]
    pub survivor: u64,
    /// The first term of the new group: a multiple of [`Rebuild::TERM_STEP`] above the receiver's term.
    pub term: u64,
}

impl Rebuild {
    /// The term increment of a rebuild. It exceeds the number of elections that a group ever holds, so a member's term shows whether it is
    /// from before or after a rebuild.
    pub const TERM_STEP: u64 = 1_000_000_000;

    /// The name of a shard's fence file in the members' TLS directory.
    pub fn fence_file(shard: u32) -> String {
        format!("fence-s{shard}.json")
    }
}

/// Body of `POST /admin/members` and of `POST /admin/members/{id}/replace`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewMember {
    /// The id that the new member reports for itself.
    #[serde(with = "id_string")]
    pub id: u64,
    /// The member's name.
    pub name: String,
    /// `host:port` of the peer port.
    pub peer: String,
}

/// Response to a membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MembersChanged {
    /// Whether the change is complete. If false, it is still in progress.
    pub done: bool,
    /// Number of voters, as known to the responding member.
    pub voters: u32,
    /// A human-readable note: the progress of the change, or a warning that an even number of voters tolerates no more failures than one
    /// voter fewer.
    pub note: Option<String>,
}

/// Shard-wide settings. They are replicated through the log and take effect without a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Settings {
    /// The KvCluster's generation. A lower one than the stored generation is rejected with 409.
    pub generation: u64,
    /// `trace`, `debug`, `info`, `warn` or `error`.
    pub log_level: String,
    /// Maximum delay of the expiry sweep in milliseconds.
    pub sweep_interval_ms: u64,
    /// Default number of items in a scan page (at most 1,000).
    pub scan_items: u32,
    /// Maximum size of a scan page in bytes (at most 8 MiB).
    pub scan_bytes: u64,
    /// Default request timeout in milliseconds.
    pub request_timeout_ms: u64,
    /// Maximum timeout that a request may specify, in milliseconds.
    pub max_request_timeout_ms: u64,
    /// Whether to hold the current feature level, so that the members can still be rolled back to the previous version.
    #[serde(default)]
    pub hold_level: bool,
    /// Retention of the result of a request with an `Idempotency-Key`, in milliseconds (at most 24 hours).
    #[serde(
        default = "default_to::<{ Settings::IDEMPOTENCY_RETENTION_MS }>",
        skip_serializing_if = "is_default::<{ Settings::IDEMPOTENCY_RETENTION_MS }>"
    )]
    pub idempotency_retention_ms: u64,
    /// Retention of the tombstone of a record with a client timestamp, in milliseconds (at most 7 days).
    #[serde(
        default = "default_to::<{ Settings::TOMBSTONE_RETENTION_MS }>",
        skip_serializing_if = "is_default::<{ Settings::TOMBSTONE_RETENTION_MS }>"
    )]
    pub tombstone_retention_ms: u64,
    /// Retention of the change history in milliseconds (at most 7 days).
    #[serde(
        default = "default_to::<{ Settings::HISTORY_RETENTION_MS }>",
        skip_serializing_if = "is_default::<{ Settings::HISTORY_RETENTION_MS }>"
    )]
    pub history_retention_ms: u64,
    /// Default and maximum time that a long poll waits for a change, in milliseconds (at most 5 minutes).
    #[serde(
        default = "default_to::<{ Settings::LONG_POLL_MS }>",
        skip_serializing_if = "is_default::<{ Settings::LONG_POLL_MS }>"
    )]
    pub long_poll_ms: u64,
}

/// Defaults and limits. A retention or long-poll timeout with its default value is not serialized.
impl Settings {
    /// Default history retention: 24 hours.
    pub const HISTORY_RETENTION_MS: u64 = 24 * 3_600_000;
    /// Default long-poll timeout: 30 seconds.
    pub const LONG_POLL_MS: u64 = 30_000;
    /// Default retention of idempotency keys: 10 minutes.
    pub const IDEMPOTENCY_RETENTION_MS: u64 = 600_000;
    /// Default tombstone retention: 24 hours.
    pub const TOMBSTONE_RETENTION_MS: u64 = 24 * 3_600_000;
    /// Maximum tombstone retention: 7 days.
    pub const TOMBSTONE_RETENTION_MAX_MS: u64 = 7 * 24 * 3_600_000;
}

fn default_to<const VALUE: u64>() -> u64 {
    VALUE
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_default<const VALUE: u64>(value: &u64) -> bool {
    *value == VALUE
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            generation: 0,
            log_level: "info".to_owned(),
            sweep_interval_ms: 1_000,
            scan_items: 100,
            scan_bytes: 1 << 20,
            request_timeout_ms: 5_000,
            max_request_timeout_ms: 60_000,
            hold_level: false,
            idempotency_retention_ms: Settings::IDEMPOTENCY_RETENTION_MS,
            tombstone_retention_ms: Settings::TOMBSTONE_RETENTION_MS,
            history_retention_ms: Settings::HISTORY_RETENTION_MS,
            long_poll_ms: Settings::LONG_POLL_MS,
        }
    }
}

/// Response of `GET` and `PUT /admin/settings`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SettingsStatus {
    /// The revision at which these settings were stored.
    pub revision: u64,
    /// The settings in effect.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub settings: Settings,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_of_0_1_0_has_no_feature_levels() {
        let report: MemberReport = serde_json::from_str(include_str!("admin/members-0.1.0.json")).unwrap();
        assert_eq!((report.level, report.supported_levels.highest), (None, 0));
    }
}
