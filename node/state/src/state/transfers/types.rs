//! The commands of transfers, their refusals and their field numbers.

use bytes::Bytes;
use kvfleet_api::{
    backup::{REVISION_GAP, Seal, Transfer, TransferSummary},
    moves::{Arrival, MoveState, MoveStep},
    tenant::{TenantConfig, Weight},
};
use kvfleet_collections::event::EventFlags;

use super::{carried::CarriedRows, note::RestoreNote};
use crate::state::access::TenantAccess;
use crate::state::accounts::User;
use crate::state::codec::numbered::{choice, message};
use crate::state::maintenance::WorkLimit;
use crate::state::rows::record::Header;
use crate::state::tenants::TenantId;

pub use super::name::TransferName;

/// The highest revision that a transfer accepts from its source. After the commit, 2^32 revisions remain below 2^53, above which JSON
/// clients lose precision.
pub const MAX_SOURCE_REVISION: u64 = (1 << 53) - 2 * REVISION_GAP;

message!(Transfer { 1 = id, 2 = tenant, 3 = storage_id, 4 = committed });

message!(TransferSummary { 1 = point_ms, 2 = records, 3 = expired });

/// A step of a transfer. Each is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferCommand {
    /// Allocates a storage id, and drops an earlier stage of the same transfer. Returns a committed transfer unchanged.
    Stage {
        name: TransferName,
        /// The estimated size, which the leader compares with the voters' free space.
        bytes: u64,
    },
    /// Adds the entries whose keys have neither a record nor a tombstone. The proposer bounds their number and size.
    Load {
        storage_id: TenantId,
        entries: Vec<LoadEntry>,
    },
    Commit(Box<Commit>),
    /// Drops the staged transfers with this id, or only the one to `tenant`.
    Drop {
        id: String,
        tenant: Option<String>,
    },
    /// Drops the staged transfers that have had no load for an hour. Proposed by the leader.
    DropIdle,
    /// Stores the note, unless the transfer has one of that name.
    Note(RestoreNote),
    Move {
        name: TransferName,
        step: MoveStep,
    },
    /// Like `Load`, for a move or a sealed stage: it replaces what the keys have.
    Replace {
        storage_id: TenantId,
        round: u64,
        entries: Vec<LoadEntry>,
        /// A shard that has lost log entries may have given the storage id to the stage of another tenant.
        tenant: String,
        /// The number of the load that this entry completes.
        number: Option<u64>,
    },
    LoadRows {
        storage_id: TenantId,
        round: u64,
        rows: Box<CarriedRows>,
        number: Option<u64>,
    },
    /// Seals stages of a standby, and returns those whose seals were accepted.
    Seal {
        id: String,
        seals: Vec<StageSeal>,
    },
    /// See [`kvfleet_api::backup::StandbyStep::Commit`].
    CommitSealed {
        name: TransferName,
        storage_id: TenantId,
        round: u64,
        warning: String,
    },
    DropSealed {
        tenant: String,
        storage_id: TenantId,
    },
    /// Applies the oldest sealed load of each of these stages, until the limit is reached.
    ApplyQueued {
        stages: Vec<TenantId>,
        limit: WorkLimit,
    },
}

impl TransferCommand {
    pub fn is_load(&self) -> bool {
        matches!(self, Self::Load { .. } | Self::Replace { .. } | Self::LoadRows { .. })
    }

    /// Returns the name and the estimated size, if the command creates a stage.
    pub fn as_stage(&self) -> Option<(&TransferName, u64)> {
        match self {
            Self::Stage { name, bytes }
            | Self::Move {
                name,
                step: MoveStep::Stage { bytes, .. },
            } => Some((name, *bytes)),
            _ => None,
        }
    }

    /// Returns the configurations of the tenants that this command creates, or stores for a promotion.
    pub(crate) fn new_tenants(&self) -> Vec<&TenantConfig> {
        match self {
            Self::Commit(commit) if let Target::Missing(tenant) = &commit.target => vec![&tenant.config],
            Self::Seal { seals, .. } => seals.iter().flat_map(|seal| &seal.settings).map(|tenant| &tenant.config).collect(),
            _ => Vec::new(),
        }
    }
}

choice!("transfer command", TransferCommand {
    1 = Stage { 1 = name, 2 = bytes },
    2 = Load { 1 = storage_id, 2 = entries },
    3 = Commit(commit),
    4 = Drop { 1 = id, 2 = tenant },
    5 = DropIdle,
    6 = Move { 1 = name, 2 = step },
    7 = Replace { 1 = storage_id, 2 = round, 3 = entries, 4 = tenant, 5 = number },
    8 = LoadRows { 1 = storage_id, 2 = round, 3 = rows, 4 = number },
    9 = Seal { 1 = id, 2 = seals },
    10 = CommitSealed { 1 = name, 2 = storage_id, 3 = round, 4 = warning },
    11 = DropSealed { 1 = tenant, 2 = storage_id },
    12 = ApplyQueued { 1 = stages, 2 = limit },
    15 = Note(note),
});

/// See [`kvfleet_api::backup::SealRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageSeal {
    pub tenant: String,
    pub storage_id: TenantId,
    pub continues: Option<u64>,
    pub entries: u64,
    pub seal: Seal,
    pub settings: Option<Box<NewTenant>>,
}

message!(StageSeal { 1 = tenant, 2 = storage_id, 3 = continues, 4 = entries, 5 = seal, 6 = settings });

choice!("step of a move", MoveStep {
    1 = Read,
    2 = Begin { 1 = to },
    3 = Freeze { 1 = storage_id, 2 = duration_ms },
    4 = Thaw,
    5 = Leave { 1 = freeze },
    6 = Cancel,
    7 = Finish,
    8 = Stage { 1 = from, 2 = bytes },
    9 = Commit(left),
    10 = Drop,
});

message!(MoveState { 1 = id, 2 = tenant, 3 = storage_id, 4 = bytes, 5 = keys, 6 = departure, 7 = arrival, 8 = committed });

message!(Arrival { 1 = from, 2 = sealed });

/// A key and its state in the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadEntry {
    pub key: String,
    pub row: LoadedRow,
}

message!(LoadEntry { 1 = key, 2 = row });

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadedRow {
    Record {
        header: Header,
        /// The value, unless the header includes it.
        separate: Bytes,
    },
    List {
        /// Apply replaces its `value`.
        header: Header,
        /// Parsed by the proposer, so that apply cannot meet invalid JSON.
        elements: Vec<String>,
    },
    Tombstone {
        timestamp_ms: u64,
        since_ms: u64,
    },
    /// Only in `Replace`.
    Absent,
}

choice!("loaded row", LoadedRow {
    1 = Record { 1 = header, 2 = separate },
    2 = List { 1 = header, 2 = elements },
    3 = Tombstone { 1 = timestamp_ms, 2 = since_ms },
    4 = Absent,
});

impl LoadEntry {
    /// Estimates the cost of applying the entry, in bytes.
    pub fn cost(&self) -> u64 {
        /// The cost of pushing a list element, in addition to its text.
        const ELEMENT_BYTES: u64 = 64;
        match &self.row {
            LoadedRow::Record { header, .. } => header.own_bytes(&self.key),
            LoadedRow::List { header, elements } => {
                header.charge(&self.key) + elements.iter().map(|element| element.len() as u64 + ELEMENT_BYTES).sum::<u64>()
            }
            LoadedRow::Tombstone { .. } | LoadedRow::Absent => 2 * self.key.len() as u64,
        }
    }
}

/// Makes the staged rows those of the tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    pub name: TransferName,
    pub storage_id: TenantId,
    /// The highest revision that the backup has of the source shard.
    pub newest_revision: u64,
    pub target: Target,
    pub summary: TransferSummary,
    /// For a tenant that has none of its own.
    pub notifications: EventFlags,
}

message!(Commit { 1 = name, 2 = storage_id, 3 = newest_revision, 4 = target, 5 = summary, 6 = notifications or EventFlags::NONE });

/// The tenant that a commit expects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Existing {
        uid: String,
        /// Whether the tenant may have records.
        replace: bool,
    },
    Missing(Box<NewTenant>),
}

choice!("commit target", Target { 1 = Existing { 1 = uid, 2 = replace }, 2 = Missing(tenant) });

/// The settings of a tenant that a commit creates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTenant {
    pub config: TenantConfig,
    pub access: TenantAccess,
    /// No name repeats.
    pub users: Vec<User>,
    pub weight: Weight,
}

message!(NewTenant { 1 = config, 2 = access, 3 = users, 4 = weight });

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferRefusal {
    /// The storage id is not staged, or belongs to another transfer.
    NotStaged,
    /// The tenant has records, and they must not be replaced.
    NotEmpty,
    /// The tenant is not the expected one.
    TargetChanged,
    TooManyStaged {
        limit: u64,
    },
    /// A revision of the source exceeds [`MAX_SOURCE_REVISION`].
    RevisionTooHigh,
    Move(MoveRefusal),
}

choice!("transfer refusal", TransferRefusal {
    1 = NotStaged,
    2 = NotEmpty,
    3 = TargetChanged,
    4 = TooManyStaged { 1 = limit },
    5 = RevisionTooHigh,
    6 = Move(refusal),
});

/// See [`kvfleet_api::moves::conflict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveRefusal {
    NotMoving,
    TenantBusy,
    WrongPhase,
    Restored,
    RangeDelete,
    Thawed,
    NotSealed,
    TooEarly,
    StaleRound,
    MissingLoad,
}

choice!("move refusal", MoveRefusal {
    1 = NotMoving,
    2 = TenantBusy,
    3 = WrongPhase,
    4 = Restored,
    5 = RangeDelete,
    6 = Thawed,
    7 = NotSealed,
    8 = TooEarly,
    9 = StaleRound,
    10 = MissingLoad,
});
