//! The staged and committed transfers of a shard, as rows and in memory.

use std::{collections::BTreeMap, sync::Arc};

use kvfleet_api::{
    backup::{RangeDelete as SealedRange, Seal as StandbySeal, Transfer},
    moves::Arrival,
};

use super::{carried::Seal, loaded_keys::LoadedKeys, name::TransferName, note::RestoreNote};
use crate::state::codec::numbered::message;
use crate::state::rows::keys;
use crate::state::tenants::TenantId;

/// Maximum number of staged transfers, without those that a standby has sealed.
pub(crate) const MAX_STAGED: usize = 8;
/// Number of committed transfers that a shard remembers.
pub(crate) const MAX_COMMITTED: usize = 16_384;
/// A staged transfer is dropped after this long without a load.
pub(crate) const IDLE_TIMEOUT_MS: u64 = 3_600_000;

/// A transfer that accepts loads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StagedTransfer {
    pub(crate) name: TransferName,
    /// Shard time of the stage or the last load, in Unix milliseconds.
    pub(crate) active_at_ms: u64,
    /// The highest revision of a loaded record.
    pub(crate) newest_revision: u64,
    /// Set if the transfer is a move.
    pub(crate) incoming: Option<Incoming>,
    /// Set once a standby has sealed the stage.
    pub(crate) standby: Option<Standby>,
}

message!(StagedTransfer { 1 = name, 2 = active_at_ms, 3 = newest_revision, 4 = incoming, 5 = standby });

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Standby {
    /// The highest round of a load or a seal.
    pub(crate) round: u64,
    /// The number of entries that were loaded in that round, including repeated ones.
    pub(crate) entries: u64,
    pub(crate) seal: StandbySeal,
    /// Set from the first round that begins at `Level::QUEUED_ROUNDS`.
    pub(crate) queue: Option<LoadQueue>,
}

message!(Standby { 1 = round, 2 = entries, 3 = seal, 4 = queue });

/// The numbers of the loads that a stage has received but not applied. The module `queue` has an example.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoadQueue {
    /// The loads are stored under this id, which no tenant ever gets.
    pub(crate) storage_id: TenantId,
    pub(crate) first: u64,
    /// The loads below this number belong to sealed rounds.
    pub(crate) sealed: u64,
    pub(crate) end: u64,
}

message!(LoadQueue { 1 = storage_id, 2 = first, 3 = sealed, 4 = end });

impl LoadQueue {
    /// The collection id in the page keys of the loads.
    pub(crate) const COLLECTION: u64 = 0;

    pub(super) fn new(storage_id: TenantId) -> Self {
        LoadQueue {
            storage_id,
            first: 0,
            sealed: 0,
            end: 0,
        }
    }

    pub(crate) fn has_sealed_load(&self) -> bool {
        self.first < self.sealed
    }
}

message!(StandbySeal { 1 = round, 2 = point_ms, 3 = newest_revision, 4 = ranges, 5 = tombstones_from_ms, 6 = notifications, 7 = note });

message!(SealedRange { 1 = revision, 2 = prefix, 3 = at_ms });

impl Standby {
    /// Whether the stage has received no change that follows its seal.
    pub(crate) fn is_complete(&self) -> bool {
        self.round == self.seal.round
    }

    /// Whether the rows still lack changes that the seal includes.
    pub(crate) fn has_sealed_load(&self) -> bool {
        self.queue.is_some_and(|queue| queue.has_sealed_load())
    }

    /// Continues the current round, or begins a later one. A round has all changes since the seal, so it replaces an unsealed round.
    pub(super) fn enter_round(&mut self, round: u64) {
        if round != self.round
            && let Some(queue) = self.queue.as_mut()
        {
            queue.end = queue.sealed;
        }
        self.entries = self.entries_in(round);
        self.round = round;
    }

    pub(super) fn entries_in(&self, round: u64) -> u64 {
        if round == self.round { self.entries } else { 0 }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Incoming {
    /// The source shard.
    pub(crate) from: u32,
    /// The highest round of a load.
    pub(crate) round: u64,
    /// Set while the stage is a complete copy of the tenant.
    pub(crate) seal: Option<Box<Seal>>,
    /// The stage has every load up to this number.
    pub(crate) loaded: u64,
    /// Bit n is set if the stage has the load `loaded + 1 + n`.
    pub(crate) loaded_ahead: u64,
    /// Bytes of the loaded pages. They are not in the usage, so without this a long copy would show no progress.
    pub(crate) page_bytes: u64,
}

message!(Incoming { 1 = from, 2 = round, 3 = seal, 4 = loaded, 5 = loaded_ahead, 6 = page_bytes });

impl Incoming {
    pub(crate) fn describe(&self) -> Arrival {
        let sealed = self.seal.as_ref().map(|seal| seal.freeze);
        Arrival { from: self.from, sealed }
    }
}

impl StagedTransfer {
    pub(super) fn describe(&self, storage_id: TenantId) -> Transfer {
        Transfer {
            id: self.name.id.clone(),
            tenant: self.name.tenant.clone(),
            storage_id: storage_id.0,
            committed: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedTransfer {
    pub(crate) transfer: Transfer,
    /// The tenant's previous storage id, if it existed.
    pub(crate) replaced: Option<TenantId>,
    /// The caller's text, if the stage was a standby's.
    pub(crate) warning: String,
    /// The note of its seal.
    pub(crate) note: Option<String>,
}

message!(CommittedTransfer { 1 = transfer, 2 = replaced, 3 = warning, 4 = note });

impl CommittedTransfer {
    pub(super) fn new(transfer: Transfer, replaced: Option<TenantId>) -> Self {
        CommittedTransfer {
            transfer,
            replaced,
            warning: String::new(),
            note: None,
        }
    }
}

/// Cheap to clone. Lookups scan, because the maps are bounded and ordinary requests do not use them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transfers {
    /// By storage id.
    pub(crate) staged: Arc<BTreeMap<TenantId, Arc<StagedTransfer>>>,
    /// By the revision of the commit.
    pub(crate) committed: Arc<BTreeMap<u64, Arc<CommittedTransfer>>>,
    /// By a number that grows with each note.
    pub(crate) notes: Arc<BTreeMap<u64, Arc<RestoreNote>>>,
    /// By storage id. Not stored, so a stage may be missing.
    pub(crate) loaded_keys: Arc<BTreeMap<TenantId, LoadedKeys>>,
}

impl Transfers {
    /// Whether no key repeats, and the stage is known to have none of them.
    pub(crate) fn are_new<'k>(&self, storage_id: TenantId, keys: impl DoubleEndedIterator<Item = &'k str> + Clone) -> bool {
        self.loaded_keys.get(&storage_id).is_some_and(|loaded| loaded.are_new(keys))
    }

    pub(super) fn add_loaded<'k>(&mut self, storage_id: TenantId, keys: impl Iterator<Item = &'k str> + Clone) {
        if let Some(loaded) = Arc::make_mut(&mut self.loaded_keys).get_mut(&storage_id) {
            loaded.add(keys);
        }
    }

    /// Returns the committed and then the staged transfers with this id, or only the one to `tenant`. Omits moves and sealed stages.
    pub(crate) fn select(&self, id: &str, tenant: Option<&str>) -> Vec<Transfer> {
        let matches = |transfer: &Transfer| transfer.id == id && tenant.is_none_or(|tenant| transfer.tenant == tenant);
        let committed = self.all_committed();
        let staged = self
            .staged
            .iter()
            .filter(|(_, staged)| staged.incoming.is_none() && staged.standby.is_none());
        let staged = staged.map(|(storage_id, staged)| staged.describe(*storage_id));
        let committed = committed.filter(|transfer| matches(transfer)).cloned();
        committed.chain(staged.filter(matches)).collect()
    }

    /// Iterates over the stages that a standby has sealed.
    pub(crate) fn all_standby(&self) -> impl Iterator<Item = (TenantId, &StagedTransfer, &Standby)> {
        self.staged
            .iter()
            .filter_map(|(id, staged)| Some((*id, &**staged, staged.standby.as_ref()?)))
    }

    pub(crate) fn standby(&self, storage_id: TenantId) -> Option<&Standby> {
        self.staged.get(&storage_id)?.standby.as_ref()
    }

    /// Iterates over the stages of moves.
    pub(crate) fn all_incoming(&self) -> impl Iterator<Item = (TenantId, &StagedTransfer, &Incoming)> {
        self.staged
            .iter()
            .filter_map(|(id, staged)| Some((*id, &**staged, staged.incoming.as_ref()?)))
    }

    pub(crate) fn incoming(&self, name: &TransferName) -> Option<(TenantId, &StagedTransfer, &Incoming)> {
        self.all_incoming().find(|(_, staged, _)| staged.name == *name)
    }

    /// Describes the move of this tenant to the shard. The stage of a cancelled one may remain, so the newest seal is preferred.
    pub(crate) fn arrival(&self, tenant: &str) -> Option<Arrival> {
        let stages = self.all_incoming().filter(|(_, staged, _)| staged.name.tenant == tenant);
        stages
            .map(|(.., incoming)| incoming.describe())
            .max_by_key(|arrival| arrival.sealed)
    }

    /// Returns the revisions at which a tenant of this name moved away. Each has a commit without an id.
    pub(crate) fn moved_away(&self, tenant: &str) -> Vec<u64> {
        let found = self
            .committed
            .iter()
            .filter(|(_, commit)| commit.transfer.id.is_empty() && commit.transfer.tenant == tenant);
        found.map(|(revision, _)| *revision).collect()
    }

    /// Whether a row key of the keyspaces `records` and `values` belongs to a stage.
    pub(crate) fn is_staged_record(&self, row: &[u8]) -> bool {
        !self.staged.is_empty() && keys::parse_record(row).is_ok_and(|(storage_id, _)| self.staged.contains_key(&storage_id))
    }

    pub(crate) fn is_move(&self, storage_id: TenantId) -> bool {
        self.staged.get(&storage_id).is_some_and(|staged| staged.incoming.is_some())
    }

    /// Returns the transfer if it is committed.
    pub(crate) fn find_committed(&self, name: &TransferName) -> Option<&Transfer> {
        self.all_committed()
            .find(|transfer| transfer.id == name.id && transfer.tenant == name.tenant)
    }

    pub(crate) fn note(&self, id: &str, name: &str) -> Option<&str> {
        let found = self.notes.values().find(|note| note.id == id && note.name == name);
        found.map(|note| note.text.as_str())
    }

    /// Iterates over the remembered commits.
    pub(crate) fn all_committed(&self) -> impl Iterator<Item = &Transfer> {
        self.committed.values().map(|committed| &committed.transfer)
    }

    /// Whether a remembered commit moved a tenant away from this storage id.
    pub(crate) fn has_replaced(&self, storage_id: TenantId) -> bool {
        self.committed
            .values()
            .rev()
            .any(|committed| committed.replaced == Some(storage_id))
    }

    /// Returns the storage ids of the staged transfers that have timed out by `now_ms`.
    pub(crate) fn idle(&self, now_ms: u64) -> impl Iterator<Item = TenantId> {
        let is_sealed = |staged: &StagedTransfer| staged.incoming.as_ref().is_some_and(|incoming| incoming.seal.is_some());
        let is_idle = move |staged: &StagedTransfer| staged.active_at_ms.saturating_add(IDLE_TIMEOUT_MS) <= now_ms;
        self.staged
            .iter()
            .filter(|(_, staged)| staged.standby.is_none())
            .filter(move |(_, staged)| is_idle(staged) && !is_sealed(staged))
            .map(|(id, _)| *id)
    }
}
