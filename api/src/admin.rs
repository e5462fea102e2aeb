//! The admin port: members, formation, settings.
//!
//! Calls (all mTLS; writes only for the identity `kvfleet://<clusterId>/operator`):
//! `GET /admin/members` → [`MemberReport`]; `POST /admin/membership/initialize` [`Initialize`] → 204;
//! `POST /admin/members` [`NewMember`], `POST /admin/members/{id}/promote`, `POST /admin/members/{id}/replace` [`NewMember`],
//! `DELETE /admin/members/{id}` → [`MembersChanged`], 200 when done, 202 while it goes on
//! (a learner that was added catches up: always 202);
//! `POST /admin/membership/rebuild` [`Rebuild`] → 204;
//! `GET /admin/tenants` → `[TenantStatus]`; `GET|PUT|DELETE /admin/tenants/{name}`; `GET|PUT /admin/settings` [`Settings`] → [`SettingsStatus`];
//! `POST /admin/leadership/transfer[?to=ID,ID]` → 204; `GET /admin/stats`, `GET /admin/metrics`.
//! A write to a follower is forwarded to the leader. Reads of tenants are linearizable; `GET /admin/members` speaks of the answering member only.

use serde::{Deserialize, Serialize};

use crate::tolerant;

/// In a call, the epoch of the operator that makes it; in the answer, the highest that the member has seen. A write below that is refused.
pub const EPOCH_HEADER: &str = "kv-epoch";

/// The shard that a call is meant for. A member of another refuses it.
pub const SHARD_HEADER: &str = "kv-shard";

/// Ids travel as decimal strings: JSON numbers lose bits above 2^53.
pub mod id_string {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    /// Writes the id.
    ///
    /// # Errors
    /// Only those of the serializer.
    pub fn serialize<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    /// Reads the id.
    ///
    /// # Errors
    /// When the text is no decimal u64.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse()
            .map_err(|_| D::Error::custom(format!("`{text}` is not a member id (a decimal number up to 2^64-1)")))
    }
}

/// An id that may be missing, as [`id_string`] otherwise.
pub mod optional_id_string {
    use serde::{Deserialize, Deserializer, Serializer};

    /// Writes the id, or null.
    ///
    /// # Errors
    /// Only those of the serializer.
    #[allow(clippy::ref_option)]
    pub fn serialize<S: Serializer>(id: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
        match id {
            Some(id) => serializer.collect_str(id),
            None => serializer.serialize_none(),
        }
    }

    /// Reads the id.
    ///
    /// # Errors
    /// When there is a text that is no decimal u64.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
        #[derive(Deserialize)]
        struct Id(#[serde(with = "super::id_string")] u64);
        Ok(Option::<Id>::deserialize(deserializer)?.map(|Id(id)| id))
    }
}

/// Where a member stands in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// Its data directory has never been part of a group.
    Blank,
    /// It takes part in its group.
    Member,
    /// It was removed from its group. In a moment it has set its data aside and is blank, under a new id.
    Removed,
    /// It is closing down.
    Draining,
    /// It cannot vouch for its data: it takes no part, and never votes again. Only a replacement helps.
    Quarantined,
}

/// A member's place in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The Raft leader.
    Primary,
    /// A voter that follows, or stands for election.
    Follower,
    /// Receives the log, does not vote.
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
    /// `host:port` of its peer port.
    pub peer: String,
    /// Whether it votes.
    pub voter: bool,
}

/// One member as the answering one knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberInfo {
    /// The member's id.
    #[serde(with = "id_string")]
    pub id: u64,
    /// The pod's name, or `--name`.
    pub name: String,
    /// `host:port` of its peer port.
    pub peer: String,
    /// Whether it votes.
    pub voter: bool,
    /// Its role.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub role: Role,
    /// Entries of the leader's log that it is not known to have stored. Only the leader tells.
    pub lag: Option<u64>,
    /// About how many bytes those entries are on the leader's disk, those that the leader itself has dropped not counted. Only the leader
    /// tells.
    #[serde(default)]
    pub lag_bytes: Option<u64>,
    /// Whether the leader, by entries, by bytes and by when it last heard it, takes it for caught up: a learner may vote then. Only the
    /// leader tells; of any other member, and of one too old to know, the answer is false.
    #[serde(default)]
    pub caught_up: bool,
    /// How long ago the leader heard it, milliseconds. Only the leader tells, and not of itself.
    pub heard_ms: Option<u64>,
    /// How far its clock is ahead of the median of the voters' clocks, milliseconds. Only the leader tells, of voters that it hears.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_skew_ms: Option<i64>,
}

/// What a change of the members is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// A learner is added.
    AddLearner,
    /// A learner gets a vote.
    Promote,
    /// A member is taken out.
    Remove,
    /// A new member takes the place of a voter.
    Replace,
}

/// How far a change is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeStage {
    /// The new learner is being made known.
    Adding,
    /// The new learner is sent what it lacks.
    CatchingUp,
    /// The voters are being changed.
    Committing,
}

/// A change of the members that runs on the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MembershipChange {
    /// What it is about.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub kind: ChangeKind,
    /// The member that comes, or goes.
    #[serde(with = "id_string")]
    pub id: u64,
    /// The member whose place it takes.
    #[serde(with = "optional_id_string", default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// When it began, Unix milliseconds.
    pub since_ms: u64,
    /// How far it is.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub stage: ChangeStage,
    /// While catching up: entries that the new member lacks.
    pub entries_behind: Option<u64>,
    /// While catching up: about how many bytes those entries are.
    #[serde(default)]
    pub bytes_behind: Option<u64>,
}

/// `GET /admin/members`: what the answering member knows of itself and its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberReport {
    /// The cluster that its data directory belongs to.
    pub cluster_id: String,
    /// The shard's index.
    pub shard: u32,
    /// The answering member's id, made with its data directory.
    #[serde(with = "id_string")]
    pub id: u64,
    /// Its name.
    pub name: String,
    /// The version of the program.
    pub version: String,
    /// The format version of its data directory.
    pub format: u32,
    /// Where it stands.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub state: MemberState,
    /// Why it is quarantined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Its role, none while blank.
    #[serde(default, deserialize_with = "tolerant::deserialize")]
    pub role: Option<Role>,
    /// Whether `/readyz` answers 200.
    pub ready: bool,
    /// See [`Fenced`]; none from a member that cannot be fenced: it is quarantined, or its program is older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fenced: Option<bool>,
    /// The current term.
    pub term: u64,
    /// The leader that it knows.
    pub leader: Option<MemberAddress>,
    /// The last log index on its disk.
    pub last_log_index: Option<u64>,
    /// The term of that entry. A program that does not report it cannot [`Rebuild`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_log_term: Option<u64>,
    /// The TLS files that new connections use. An older program does not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<Trust>,
    /// The last applied log index.
    pub applied_index: Option<u64>,
    /// The last applied revision.
    pub applied_revision: u64,
    /// The members that its log names.
    pub members: Vec<MemberInfo>,
    /// The change of the members that runs, if the answering member leads and one does.
    #[serde(default)]
    pub change: Option<MembershipChange>,
    /// The feature level of the group, as far as this member has applied it; none while it is blank or quarantined.
    #[serde(default)]
    pub level: Option<u32>,
    /// On a leader that would raise the level: who or what holds it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub level_held_by: Vec<String>,
    /// The feature levels that its program knows; 0 to 0 if it [predates them](MemberReport::predates_feature_levels).
    #[serde(default)]
    pub supported_levels: LevelRange,
    /// Bytes of its data directory.
    pub storage_used: u64,
    /// Its file system; none from a quarantined member, and from versions that do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskStats>,
    /// How many tenants it serves (released ones not counted).
    pub tenants: u64,
}

impl MemberReport {
    /// Whether the member runs release 0.1.0, which reports no feature levels and cannot be in one group with a later release.
    pub fn predates_feature_levels(&self) -> bool {
        self.supported_levels.highest == 0
    }
}

/// The file system of a member's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStats {
    /// Its size, bytes.
    pub size: u64,
    /// Bytes free above the member's reserve; at 0 writes that add data are refused.
    pub room: u64,
}

/// A member on a smaller file system accepts no data, unless `--disk-reserve` is set: the storage engine's journal alone takes 64 MB.
pub const MIN_FILE_SYSTEM_BYTES: u64 = 96 << 20;

/// From this feature level on, every member of a group forwards the requests of tenants of other shards.
pub const LEVEL_SHARDS: u32 = 4;

/// `PUT /admin/fenced` → 204.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fenced {
    /// While true, also after a restart, the member is not ready and hands leadership on. It still replicates and votes.
    pub fenced: bool,
}

/// The feature levels that a program knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelRange {
    /// The lowest level of a group that it can be part of.
    pub lowest: u32,
    /// The highest one.
    pub highest: u32,
}

/// The answer of `POST /admin/release`: the quarantined member has put its data aside and starts as this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Released {
    /// The new member's id.
    #[serde(with = "id_string")]
    pub id: u64,
}

/// `POST /admin/membership/initialize`: form the group, on the named bootstrap member only, while it is blank.
/// Answers 204 also when this very formation is done already; 409 `conflict` when it has another one.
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

/// The TLS files that a member has loaded, each as its SHA-256 in hex.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    /// Of `ca.crt`.
    pub bundle: String,
    /// Of `tls.crt`.
    pub certificate: String,
}

/// `POST /admin/membership/rebuild`: the receiver exits, and starts again under a new id as the only voter of a new group, with everything
/// in its log. Answers 204 also when that is done already; 409 `conflict` while its group has a quorum.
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
    /// More elections than a group ever holds, so a term tells which side of a rebuild a member is on.
    pub const TERM_STEP: u64 = 1_000_000_000;

    /// The name of a shard's fence file in the members' TLS directory.
    pub fn fence_file(shard: u32) -> String {
        format!("fence-s{shard}.json")
    }
}

/// `POST /admin/members`, and the successor of `POST /admin/members/{id}/replace`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewMember {
    /// Its id, as it says itself.
    #[serde(with = "id_string")]
    pub id: u64,
    /// Its name.
    pub name: String,
    /// `host:port` of its peer port.
    pub peer: String,
}

/// The answer to a change of the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MembersChanged {
    /// Whether the change holds; otherwise it goes on.
    pub done: bool,
    /// How many members vote, as the answering member knows it.
    pub voters: u32,
    /// What a person should know: how far it is, or that an even number of voters bears no more losses than one less.
    pub note: Option<String>,
}

/// What travels through the log for all members of a shard and is in force without a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Settings {
    /// The KvCluster's generation; may not go down (409).
    pub generation: u64,
    /// `trace`, `debug`, `info`, `warn` or `error`.
    pub log_level: String,
    /// The sweep's longest delay, milliseconds.
    pub sweep_interval_ms: u64,
    /// Default page of a scan, items (ceiling 1,000).
    pub scan_items: u32,
    /// Largest page of a scan, bytes (ceiling 8 MiB).
    pub scan_bytes: u64,
    /// Deadline of a request that names none, milliseconds.
    pub request_timeout_ms: u64,
    /// The longest deadline that a request may name, milliseconds.
    pub max_request_timeout_ms: u64,
    /// Whether the feature level stays as it is, so that the members' program can still be rolled back.
    #[serde(default)]
    pub hold_level: bool,
    /// How long a request with an `Idempotency-Key` is remembered, milliseconds (ceiling 24 h).
    #[serde(
        default = "default_to::<{ Settings::IDEMPOTENCY_RETENTION_MS }>",
        skip_serializing_if = "is_default::<{ Settings::IDEMPOTENCY_RETENTION_MS }>"
    )]
    pub idempotency_retention_ms: u64,
    /// How long the tombstone of a record with a client's timestamp is kept, milliseconds (ceiling 7 days).
    #[serde(
        default = "default_to::<{ Settings::TOMBSTONE_RETENTION_MS }>",
        skip_serializing_if = "is_default::<{ Settings::TOMBSTONE_RETENTION_MS }>"
    )]
    pub tombstone_retention_ms: u64,
    /// How long changes of records are kept for those who follow them, milliseconds (ceiling 7 days).
    #[serde(
        default = "default_to::<{ Settings::HISTORY_RETENTION_MS }>",
        skip_serializing_if = "is_default::<{ Settings::HISTORY_RETENTION_MS }>"
    )]
    pub history_retention_ms: u64,
    /// How long an answer waits for a change at most, and unless asked for less, milliseconds (ceiling 5 minutes).
    #[serde(
        default = "default_to::<{ Settings::LONG_POLL_MS }>",
        skip_serializing_if = "is_default::<{ Settings::LONG_POLL_MS }>"
    )]
    pub long_poll_ms: u64,
}

/// What holds unless it is said. A field with such a value is not sent: older members do not know it.
impl Settings {
    /// Changes are kept for 24 hours.
    pub const HISTORY_RETENTION_MS: u64 = 24 * 3_600_000;
    /// An answer waits for a change for 30 seconds.
    pub const LONG_POLL_MS: u64 = 30_000;
    /// Requests are remembered for 10 minutes.
    pub const IDEMPOTENCY_RETENTION_MS: u64 = 600_000;
    /// Tombstones are kept for 24 hours.
    pub const TOMBSTONE_RETENTION_MS: u64 = 24 * 3_600_000;
    /// The longest that they may be kept: 7 days.
    pub const TOMBSTONE_RETENTION_MAX_MS: u64 = 7 * 24 * 3_600_000;
}

fn default_to<const VALUE: u64>() -> u64 {
    VALUE
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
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

/// The answer of `GET` and `PUT /admin/settings`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SettingsStatus {
    /// The revision that these settings took.
    pub revision: u64,
    /// The settings in force.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub settings: Settings,
}
