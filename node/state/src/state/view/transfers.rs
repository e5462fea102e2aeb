//! Queries about staged and committed transfers. None needs I/O.

use std::collections::BTreeMap;

use kvfleet_api::{
    backup::{MovedTenants, Promotion, Seal, SealedStage, StandbyListing, Transfer},
    moves::{Arrival, MoveState},
};

use super::View;
use crate::state::tenants::TenantId;
use crate::state::transfers::{LoadEntry, TransferName};

impl View {
    /// Returns the committed and then the staged transfers with this id, or only the one to `tenant`.
    pub fn transfers(&self, id: &str, tenant: Option<&str>) -> Vec<Transfer> {
        self.tables.transfers.select(id, tenant)
    }

    /// Returns all sealed stages, and the committed ones that are still a tenant's records.
    pub fn standby(&self) -> StandbyListing {
        let mut listing = StandbyListing::default();
        for (storage_id, staged, standby) in self.tables.transfers.all_standby() {
            let (bytes, keys) = self.stored_size(storage_id);
            listing.stages.push(SealedStage {
                id: staged.name.id.clone(),
                tenant: staged.name.tenant.clone(),
                storage_id: storage_id.0,
                round: standby.round,
                seal: standby.seal.clone(),
                bytes,
                keys,
            });
        }
        for commit in self.tables.transfers.committed.values() {
            let is_listed = self.tables.tenants.by_id(TenantId(commit.transfer.storage_id)).is_some();
            if !is_listed {
                continue;
            }
            let Some(note) = commit.note.clone() else {
                continue;
            };
            listing.promoted.push(Promotion {
                tenant: commit.transfer.tenant.clone(),
                summary: commit.transfer.committed.unwrap_or_default(),
                warning: commit.warning.clone(),
                note,
            });
        }
        listing
    }

    /// Returns the seal of a standby's stage, if the stage has applied its round and received no later one.
    pub fn complete_seal(&self, storage_id: TenantId) -> Option<&Seal> {
        let standby = self.tables.transfers.standby(storage_id)?;
        (standby.is_complete() && !standby.has_sealed_load()).then_some(&standby.seal)
    }

    /// Whether a standby's stage applies the loads of a round only after its seal.
    pub fn has_queue(&self, storage_id: TenantId) -> bool {
        self.tables
            .transfers
            .standby(storage_id)
            .is_some_and(|standby| standby.queue.is_some())
    }

    /// Whether a standby's stage awaits `ApplyQueued`.
    pub fn has_sealed_load(&self, storage_id: TenantId) -> bool {
        self.tables
            .transfers
            .standby(storage_id)
            .is_some_and(|standby| standby.has_sealed_load())
    }

    /// Whether a load of `entries` would read no previous rows.
    pub fn is_new_in_stage(&self, storage_id: TenantId, entries: &[LoadEntry]) -> bool {
        self.tables
            .transfers
            .are_new(storage_id, entries.iter().map(|entry| entry.key.as_str()))
    }

    /// Returns the time of the recovery point of each remembered commit, by storage id. A move has none.
    pub fn restored_points(&self) -> BTreeMap<u32, u64> {
        let committed = self.tables.transfers.all_committed();
        committed
            .filter_map(|transfer| Some((transfer.storage_id, transfer.committed?.point_ms)))
            .filter(|(_, point_ms)| *point_ms > 0)
            .collect()
    }

    /// Returns the remembered moves, in `finished` and `committed`.
    pub fn past_moves(&self) -> MovedTenants {
        let mut moves = MovedTenants::default();
        for (revision, commit) in self.tables.transfers.committed.iter() {
            let revisions = match commit.transfer.committed {
                None => &mut moves.finished,
                Some(summary) if summary.point_ms == 0 => &mut moves.committed,
                Some(_) => continue,
            };
            revisions.insert(commit.transfer.tenant.clone(), *revision);
        }
        moves
    }

    /// Describes the move of this tenant to the shard, while it is staged.
    pub fn arrival(&self, name: &str) -> Option<Arrival> {
        self.tables.transfers.arrival(name)
    }

    pub fn move_state(&self, name: &TransferName) -> MoveState {
        self.tables.move_state(name)
    }

    /// Returns all departures and arrivals.
    pub fn moves(&self) -> Vec<MoveState> {
        let departures = self.tables.tenants.iter().filter_map(|tenant| {
            let id = tenant.departure.as_ref()?.id.clone();
            let tenant = tenant.name.clone();
            Some(TransferName { id, tenant })
        });
        let arrivals = self.tables.transfers.all_incoming().map(|(_, staged, _)| staged.name.clone());
        departures.chain(arrivals).map(|name| self.move_state(&name)).collect()
    }

    /// Returns the text of a note of the transfer `id`.
    pub fn restore_note(&self, id: &str, name: &str) -> Option<&str> {
        self.tables.transfers.note(id, name)
    }

    /// Whether the shard remembers a commit of this transfer.
    pub fn is_committed(&self, name: &TransferName) -> bool {
        self.tables.transfers.find_committed(name).is_some()
    }

    /// Whether an abandoned transfer awaits `DropIdle`.
    pub fn drop_idle_transfers_due(&self, now_ms: u64) -> bool {
        self.tables.transfers.idle(self.effective_time(now_ms)).next().is_some()
    }
}
