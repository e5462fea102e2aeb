//! Requests that copy tenants, and the lines of their responses. Each request waits for a read barrier.
//!
//! A full copy and an increment are NDJSON streams:
//!
//! ```text
//! {"begin":…}                          once
//! {"tenant":…}                         starts the section of a tenant
//! {"key":"a","kind":…}                 a record, as an export envelope
//! {"key":"b","tombstone":{…}}          a tombstone
//! {"key":"c","deleted":true}           neither; only in an increment
//! {"fingerprint":…}                    after all sections
//! {"end":…}                            once; a stream without it is incomplete
//! ```
//!
//! The lines that begin with [`ENTRY_PREFIX`] are *entries*. Within a section they are in byte order of their keys, and no key repeats. An
//! entry shows the stored row, so it may be a record that has expired or that a [`RangeDelete`] hides.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::fingerprint::Fingerprint;
use crate::{
    access::{Permissions, TenantAccess},
    moves::Origin,
    tenant::{Access, TenantConfig, TenantOptions, TenantState, Weight},
    tolerant,
};

/// The first bytes of every entry, and of no other line.
pub const ENTRY_PREFIX: &str = "{\"key\":";
/// Maximum length of a line. JSON escapes can make a list of 8 MiB six times as long.
pub const MAX_LINE_BYTES: usize = 66 << 20;
/// Maximum of [`IncrementRequest::max_bytes`].
pub const MAX_INCREMENT_BYTES: u64 = 256 << 20;

/// A position in a shard's history. Both fields only grow. The time is needed because a tombstone can be created without a revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Position {
    /// The last revision.
    pub revision: u64,
    /// The shard time of the last log entry, in Unix milliseconds. It does not advance while the shard is idle.
    pub time_ms: u64,
}

/// Response of `POST /admin/copy/tenants`, whose body is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardListing {
    /// The shard's number.
    pub shard: u32,
    /// The position of the view that was read.
    pub view: Position,
    /// The shard time of the read, in Unix milliseconds.
    pub read_at_ms: u64,
    /// All tenants, including released ones, in name order.
    pub tenants: Vec<TenantSummary>,
    /// The tenants that have moved.
    #[serde(default)]
    pub moves: MovedTenants,
    /// The details of each served tenant, by name.
    #[serde(default)]
    pub details: BTreeMap<String, TenantDetails>,
}

/// The facts about a tenant that a restore needs in addition to its [`TenantSummary`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TenantDetails {
    /// The quota of [`TenantSummary::bytes`].
    pub quota_storage: u64,
    /// The quota of [`TenantSummary::keys`].
    pub quota_keys: u64,
    /// The time of the recovery point from which this storage id was restored, while the shard remembers the transfer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_point_ms: Option<u64>,
    /// The tenant's identity, also if it has never moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// Whether the tenant refuses writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
}

impl TenantDetails {
    /// Takes the quotas and the access from `config`.
    pub fn new(config: &TenantConfig, restored_point_ms: Option<u64>) -> Self {
        TenantDetails {
            quota_storage: config.limits.quota_storage,
            quota_keys: config.limits.quota_keys,
            restored_point_ms,
            origin: None,
            read_only: config.limits.access != Access::ReadWrite,
        }
    }
}

/// The tenants of a shard that have moved, by name. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct MovedTenants {
    /// The time at which each tenant left, until its move is finished. The listing and the increments of the whole shard omit these.
    pub left_ms: BTreeMap<String, u64>,
    /// The time at which each tenant arrived, unless it has been restored since.
    pub arrived_ms: BTreeMap<String, u64>,
    /// [`Origin::moves`] of each tenant that came from another shard, also if it has left.
    pub counts: BTreeMap<String, u64>,
    /// The revision at which the last move from this shard was finished, while the shard remembers it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub finished: BTreeMap<String, u64>,
    /// The revision at which the last move to this shard was committed, while the shard remembers it. The tenant may be deleted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub committed: BTreeMap<String, u64>,
}

/// A tenant of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantSummary {
    /// The storage id.
    pub id: u32,
    /// The name in URLs.
    pub name: String,
    /// [`TenantConfig::uid`].
    pub uid: String,
    /// [`TenantConfig::owner`].
    pub owner: String,
    /// Bytes of keys, values and metadata.
    pub bytes: u64,
    /// Number of records.
    pub keys: u64,
}

/// Body of `POST /admin/copy/full`, which returns one page of a tenant's records and tombstones: about 4 MiB, from the current view.
///
/// The response is 404 if no tenant has this storage id any longer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FullRequest {
    /// The storage id.
    pub tenant: u32,
    /// [`End::next`] of the previous page. The first page has none, and includes the tenant's settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// Body of `POST /admin/copy/increment`, which returns the state, in one view, of each key that changed after `from`.
///
/// The response is 409 `conflict` with the pointer [`FROM_POINTER`] if the shard has used the revisions up to `from` for other changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct IncrementRequest {
    /// The position that the caller has.
    pub from: Position,
    /// Whether `from` was the position of a view. A later revision with an earlier time is then a conflict too. The end of an increment
    /// that is no recovery point cannot be checked in this way, because its revision may be lower than the shard's was at its time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_is_view: bool,
    /// Restricts the increment to this storage id. That tenant is then never omitted for its size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<u32>,
    /// Storage ids to fingerprint. Ignored for omitted and unknown tenants, and unless the increment is a recovery point.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fingerprints: Vec<u32>,
    /// The approximate size of the entries at which the increment ends, up to [`MAX_INCREMENT_BYTES`], which is the default. An increment
    /// exceeds it if it could not advance from `from` otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
}

/// A query parameter of an increment. Its fingerprints omit the records that expire within this many milliseconds after the read.
pub const MARGIN_PARAMETER: &str = "marginMs";

/// The `pointer` of the conflict that reports a diverged history.
pub const FROM_POINTER: &str = "/from";

/// A line that is not an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ControlLine {
    /// The first line.
    Begin(Begin),
    /// The start of a tenant's section.
    Tenant(Section),
    /// The fingerprint of a tenant in the view, for the records that outlive [`Begin::read_at_ms`].
    Fingerprint(TenantFingerprint),
    /// The last line.
    End(End),
}

/// The extent of a page or an increment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Begin {
    /// The increment covers the changes after this position. In a page it equals `view`.
    pub from: Position,
    /// The increment covers the changes up to this position. It precedes `view` if there were too many for one increment.
    pub to: Position,
    /// The position of the view that the entries come from.
    pub view: Position,
    /// The index of the view's last log entry. Two views with the same position and index are equal.
    pub index: u64,
    /// The shard time of the read, in Unix milliseconds. It is not before `view.time_ms`.
    pub read_at_ms: u64,
    /// The storage ids of the view's tenants, ascending and including omitted ones. For a single tenant, at most that one.
    pub tenants: Vec<u32>,
    /// The tenants whose changes are not included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<Omitted>,
}

impl Begin {
    /// Whether the increment is a recovery point: with an earlier full copy and the increments in between, it gives exactly the view.
    pub fn is_point(&self) -> bool {
        self.to == self.view
    }
}

/// A tenant that an increment does not cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omitted {
    /// The storage id.
    pub id: u32,
    /// The reason.
    pub reason: OmissionReason,
}

/// The reason why an increment does not cover a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum OmissionReason {
    /// Its entries exceed 64 MiB, and would delay the other tenants. Request its increments separately.
    Size,
    /// This member lacks part of its history, or a restore has replaced its records. Another member may have the history; if none does,
    /// the tenant needs a new full copy.
    History,
}

/// The start of a tenant's section. A covered tenant has no section if it has no entries and all optional fields would be absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Section {
    /// The storage id.
    pub id: u32,
    /// The name in URLs.
    pub name: String,
    /// The settings in the view. An increment has them if they may have changed after `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<Box<TenantSettings>>,
    /// All range deletes that are pending in the view.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<RangeDelete>,
    /// The oldest tombstone in the view. All that precede it have been removed. Absent if the tenant has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_tombstone: Option<TombstoneAge>,
    /// The bits of `notify-keyspace-events` in the view, if any is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notifications: Option<u32>,
    /// The tenant's options. They belong to [`Section::settings`], and are absent if those are.
    #[serde(
        default,
        skip_serializing_if = "TenantOptions::is_default",
        deserialize_with = "tolerant::deserialize"
    )]
    pub options: TenantOptions,
}

/// Everything that recreates a tenant, except its records. It has no token and no session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantSettings {
    /// Whether the tenant is active or released.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub state: TenantState,
    /// The configuration.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub config: TenantConfig,
    /// The declared credentials. A copy omits the grants that have a password.
    #[serde(default, deserialize_with = "tolerant::deserialize")]
    pub access: TenantAccess,
    /// The weight.
    #[serde(default, skip_serializing_if = "Weight::is_default")]
    pub weight: Weight,
    /// The users, in name order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<CopiedUser>,
}

/// A user of a tenant.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CopiedUser {
    /// The login name.
    pub name: String,
    /// The user's permissions.
    pub permissions: Permissions,
    /// The argon2id hash of the password, as a PHC string.
    pub password_hash: String,
    /// The creation time in Unix milliseconds.
    pub created_at_ms: u64,
}

impl std::fmt::Debug for CopiedUser {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("CopiedUser")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A range delete whose records have not all been removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RangeDelete {
    /// The prefix of the deleted keys.
    pub prefix: String,
    /// The revision of the range delete.
    pub revision: u64,
    /// Its shard time, in Unix milliseconds. A hidden record with a client timestamp leaves a tombstone with this timestamp.
    #[serde(default)]
    pub at_ms: u64,
}

impl RangeDelete {
    /// Whether the record with this key and revision is deleted.
    pub fn hides(&self, key: &str, revision: u64) -> bool {
        revision < self.revision && key.starts_with(&self.prefix)
    }
}

/// The place of a tombstone in the order in which they are removed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TombstoneAge {
    /// [`Tombstone::since_ms`].
    pub since_ms: u64,
    /// The key.
    pub key: String,
}

/// The `tombstone` field of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tombstone {
    /// Writes with an older client timestamp are rejected. Unix milliseconds.
    pub timestamp_ms: u64,
    /// The shard time of its creation, in Unix milliseconds.
    pub since_ms: u64,
}

/// The fingerprint of one tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantFingerprint {
    /// The storage id.
    pub id: u32,
    /// The fingerprint.
    pub value: Fingerprint,
}

/// The end of a page or an increment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// The number of entries in the stream.
    pub entries: u64,
    /// For a page, the `after` of the next one. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}
