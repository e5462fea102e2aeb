//! Requests that replace a tenant's records: stage, load, and then commit or drop. Each is safe to repeat.
//!
//! A transfer is identified by an id that the caller chooses and by the name of its target tenant. Its records are invisible until the
//! commit, which is one log entry. The shard remembers committed transfers, also after the tenant is deleted.

use serde::{Deserialize, Serialize};

use super::copy::TenantSettings;

/// Maximum length of a transfer id, which consists of ASCII letters, digits and `-`.
pub const TRANSFER_ID_BYTES: usize = 64;
/// The size at which a caller ends the body of a load. A longer body must be a single line.
pub const LOAD_BYTES: usize = 512 << 10;
/// A commit raises the shard's revision this far above [`CommitRequest::newest_revision`]. The source may have used revisions that the
/// backup does not have, and none may be used twice.
pub const REVISION_GAP: u64 = 1 << 32;

/// A query parameter of a commit: the [`notifications`](super::Section::notifications) of a tenant that it creates.
pub const NOTIFICATIONS_PARAMETER: &str = "notifications";

/// The `pointer` of each 409 `conflict` of a transfer request.
pub mod conflict {
    /// The storage id is not staged: the transfer was dropped, staged again or abandoned for an hour.
    pub const NOT_STAGED: &str = "/storageId";
    /// The tenant has records, and `replace` is false.
    pub const NOT_EMPTY: &str = "/target/existing/replace";
    /// The tenant was created, deleted or adopted after the caller read it.
    pub const TARGET_CHANGED: &str = "/target";
}

/// Body of `POST /admin/transfers/stage`, which returns the [`Transfer`].
///
/// A committed transfer is returned unchanged. Otherwise the transfer gets a new storage id, and records loaded earlier are dropped. The
/// response is 507 if a voter lacks the disk space, and retryable if too many transfers are staged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StageRequest {
    /// The transfer id.
    pub id: String,
    /// The name of the target tenant, which need not exist.
    pub tenant: String,
    /// An estimate of the bytes to load.
    pub bytes: u64,
}

/// Response of `POST /admin/transfers/load?storageId=N`, whose body is entries of records and tombstones, one per line.
///
/// Records keep their revisions, times and expiry, and the tenant's limits do not apply. A key that is already loaded is skipped. Loads may
/// run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    /// The number of entries in the body.
    pub entries: u64,
}

/// Body of `POST /admin/transfers/commit`, which returns the [`Transfer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CommitRequest {
    /// The transfer id.
    pub id: String,
    /// The name of the target tenant.
    pub tenant: String,
    /// [`Transfer::storage_id`].
    pub storage_id: u32,
    /// The highest revision that the backup has of the source shard.
    pub newest_revision: u64,
    /// The expected state of the tenant.
    pub target: CommitTarget,
    /// The result that the shard remembers.
    pub summary: TransferSummary,
}

/// The tenant that a commit expects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum CommitTarget {
    /// The tenant exists, and keeps its configuration, tokens and users.
    Existing {
        /// Its uid.
        uid: String,
        /// Whether its records may be replaced.
        replace: bool,
    },
    /// The tenant does not exist. It is created as released, with these settings, and keeps the users when its owner adopts it.
    Missing(Box<TenantSettings>),
}

/// The result of a committed transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TransferSummary {
    /// The time of the recovery point, in Unix milliseconds.
    pub point_ms: u64,
    /// The number of loaded records.
    pub records: u64,
    /// The number of records that were left out because they had expired.
    pub expired: u64,
}

/// Body of `POST /admin/transfers/drop`, which drops staged transfers, and of `POST /admin/transfers/list`. Both return the matching
/// [`Transfer`]s as they were before the request. A committed transfer is never dropped.
///
/// The list also has the commits on earlier shards that a moved tenant's audit trail shows. Their summary is all zeros.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TransferSelector {
    /// The transfer id.
    pub id: String,
    /// Selects only the transfer to this tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// A staged or committed transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Transfer {
    /// The transfer id.
    pub id: String,
    /// The name of the target tenant.
    pub tenant: String,
    /// The storage id of the loaded records.
    pub storage_id: u32,
    /// The result, once the transfer is committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed: Option<TransferSummary>,
}
