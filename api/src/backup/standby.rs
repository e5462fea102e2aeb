//! The requests that keep a standby's stages.
//!
//! A *seal* records that a stage equals a recovery point. A sealed stage is never dropped for being idle, and only these requests list,
//! commit or drop it. A shard has at most one for each tenant. It takes loads with `&round=R&tenant=NAME`, which replace keys.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    copy::{RangeDelete, TenantSettings},
    fingerprint::{Fingerprint, FingerprintRequest},
    transfer::TransferSummary,
};

/// Maximum number of seals in a request.
pub const MAX_SEALS: usize = 128;
/// Maximum length of [`Seal::note`] and of [`Promotion::warning`].
pub const MAX_NOTE_BYTES: usize = 1_024;

/// Body of `POST /admin/transfers/standby`. Each is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StandbyRequest {
    /// The transfer id. A seal or a commit takes over the sealed stage of another transfer.
    pub id: String,
    /// The action.
    pub step: StandbyStep,
}

/// The action of a [`StandbyRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum StandbyStep {
    /// Returns the [`StandbyListing`].
    List,
    /// Returns a [`Transfer`](super::Transfer) for each seal that was accepted. The other stages are unchanged.
    Seal(Vec<SealRequest>),
    /// Returns the [`SealedFingerprint`], or `null` while the stage is incomplete.
    Fingerprint(FingerprintRequest),
    /// Makes a sealed stage the tenant, which must be missing, or empty and of the same owner. Returns a list of its transfer.
    Commit {
        /// The name of the tenant.
        tenant: String,
        /// [`SealedStage::storage_id`].
        storage_id: u32,
        /// [`SealedStage::round`]. The commit is refused if the stage has changed.
        round: u64,
        /// [`Promotion::warning`]. An incomplete stage needs one.
        warning: String,
    },
    /// Drops a sealed stage. Returns a list of its transfer, if it existed.
    Drop {
        /// The name of the tenant.
        tenant: String,
        /// [`SealedStage::storage_id`].
        storage_id: u32,
    },
}

/// Seals one stage. Its first seal drops the tenant's previous sealed stage, and is refused if that has a later recovery point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SealRequest {
    /// The name of the tenant.
    pub tenant: String,
    /// The storage id of the stage.
    pub storage_id: u32,
    /// The round of the seal from which the loaded changes start. The first seal has none.
    pub continues: Option<u64>,
    /// The number of entries that were loaded in the round of the new seal.
    pub entries: u64,
    /// The new seal.
    pub seal: Seal,
    /// Required in the first seal. A later one has them if they have changed.
    pub settings: Option<Box<TenantSettings>>,
}

/// The recovery point of a stage. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Seal {
    /// A number that grows with the position of the recovery point.
    pub round: u64,
    /// The time of the recovery point.
    pub point_ms: u64,
    /// The highest revision that the backup has of the source shard.
    pub newest_revision: u64,
    /// The range deletes that were pending.
    pub ranges: Vec<RangeDelete>,
    /// The source had no older tombstone.
    pub tombstones_from_ms: u64,
    /// [`Section::notifications`](super::Section::notifications).
    pub notifications: u32,
    /// Text from which `kvbackup` resumes. Members only store it.
    pub note: String,
}

/// Response of [`StandbyStep::List`]: the standby's part of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyListing {
    /// The sealed stages of all transfers.
    pub stages: Vec<SealedStage>,
    /// The committed ones, while a tenant has their storage id.
    pub promoted: Vec<Promotion>,
    /// The storage ids of the stages that apply a round only after its seal. The commit of such a stage gives exactly its sealed point,
    /// even if the stage is incomplete.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub atomic: BTreeSet<u32>,
}

/// A stage that has been sealed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SealedStage {
    /// The transfer id of its last seal.
    pub id: String,
    /// The name of the tenant.
    pub tenant: String,
    /// The storage id.
    pub storage_id: u32,
    /// The highest round of a load or a seal. If it exceeds that of `seal`, the stage is *incomplete*: it has received
    /// a part of later changes. See [`StandbyListing::atomic`].
    pub round: u64,
    /// The last seal.
    pub seal: Seal,
    /// Bytes of keys, values and metadata.
    pub bytes: u64,
    /// Number of records.
    pub keys: u64,
}

/// A committed tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// The name of the tenant.
    pub tenant: String,
    /// The recovery point and the number of records.
    pub summary: TransferSummary,
    /// Text that the shard remembers, so that a repeated promotion reports the same warnings.
    pub warning: String,
    /// [`Seal::note`].
    pub note: String,
}

/// The fingerprint of a stage, and the seal of the same view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedFingerprint {
    /// Omits the records that the seal's range deletes hide.
    pub value: Fingerprint,
    /// The seal.
    pub seal: Seal,
}
