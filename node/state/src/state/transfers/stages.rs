//! Creates and drops the stages of restores and moves, and admits their loads.

use std::sync::Arc;

use kvfleet_api::backup::Transfer;

use super::{
    loaded_keys::LoadedKeys,
    queue,
    table::{Incoming, MAX_STAGED, StagedTransfer},
    types::{MoveRefusal, TransferName, TransferRefusal},
};
use crate::{
    state::{accounts, batch::Batch, tenants::TenantId},
    storage::StoreError,
};

pub(super) fn create(batch: &mut Batch, name: TransferName, incoming: Option<Incoming>) -> Result<Transfer, TransferRefusal> {
    if batch.tables.transfers.staged.len() - batch.tables.transfers.all_standby().count() >= MAX_STAGED {
        let limit = MAX_STAGED as u64;
        return Err(TransferRefusal::TooManyStaged { limit });
    }
    let staged = StagedTransfer {
        name,
        active_at_ms: batch.tables.clock_ms,
        newest_revision: 0,
        incoming,
        standby: None,
    };
    let storage_id = batch.next_tenant_id();
    let transfer = staged.describe(storage_id);
    batch.set_staged(storage_id, Some(staged));
    Arc::make_mut(&mut batch.tables.transfers.loaded_keys).insert(storage_id, LoadedKeys::default());
    Ok(transfer)
}

/// Returns the stage as the caller must store it after a load. Exactly the loads of a move and of a sealed stage have a round.
pub(super) fn for_load(batch: &Batch, storage_id: TenantId, round: Option<u64>) -> Result<StagedTransfer, TransferRefusal> {
    let mut staged = batch
        .tables
        .transfers
        .staged
        .get(&storage_id)
        .map(|staged| StagedTransfer::clone(staged))
        .ok_or(TransferRefusal::NotStaged)?;
    match (&mut staged.incoming, round) {
        (None, None) if staged.standby.is_none() => {}
        (None, Some(round)) => {
            let standby = staged.standby.as_mut().ok_or(TransferRefusal::NotStaged)?;
            if round < standby.round {
                return Err(TransferRefusal::Move(MoveRefusal::StaleRound));
            }
            standby.enter_round(round);
        }
        (Some(incoming), Some(round)) if round < incoming.round => return Err(TransferRefusal::Move(MoveRefusal::StaleRound)),
        (Some(incoming), Some(round)) => {
            incoming.round = round;
            incoming.seal = None;
        }
        _ => return Err(TransferRefusal::NotStaged),
    }
    staged.active_at_ms = batch.tables.clock_ms;
    Ok(staged)
}

/// Records a numbered load. Refuses it if a load that is at least `window` numbers earlier is missing. `window` is at most 64.
pub(super) fn count_load(staged: &mut StagedTransfer, number: Option<u64>, window: u64) -> Result<(), MoveRefusal> {
    // A retry may repeat a number.
    let new = staged
        .incoming
        .as_mut()
        .zip(number)
        .filter(|(incoming, number)| *number > incoming.loaded);
    let Some((incoming, number)) = new else { return Ok(()) };
    let overtaken = number - incoming.loaded - 1;
    if overtaken >= window {
        return Err(MoveRefusal::MissingLoad);
    }
    let ahead = incoming.loaded_ahead | (1 << overtaken);
    incoming.loaded += u64::from(ahead.trailing_ones());
    incoming.loaded_ahead = ahead.unbounded_shr(ahead.trailing_ones());
    Ok(())
}

pub(super) fn discard(batch: &mut Batch, storage_id: TenantId) -> Result<(), StoreError> {
    if batch.tables.transfers.is_move(storage_id) {
        accounts::moved::clear(batch, storage_id)?;
    }
    if let Some(queue) = batch.tables.transfers.standby(storage_id).map(|standby| standby.queue) {
        queue::discard(batch, queue);
        batch.set_staged_settings(storage_id, None)?;
    }
    batch.set_staged(storage_id, None);
    batch.discard_rows(storage_id);
    Ok(())
}
