//! Dispatches the commands of transfers, and stages and drops transfers.

use kvfleet_api::backup::Transfer;

use super::{
    commit, load,
    table::{MAX_STAGED, StagedTransfer},
    types::{TransferCommand, TransferName, TransferRefusal},
};
use crate::state::batch::Batch;
use crate::state::entries::{refusal::ApplyError, response::Response};
use crate::state::tenants::TenantId;

pub(crate) fn apply(batch: &mut Batch, command: TransferCommand) -> Result<Response, ApplyError> {
    let transfers = match command {
        TransferCommand::Stage { name, .. } => vec![stage(batch, name)?],
        TransferCommand::Load { storage_id, entries } => {
            load::apply(batch, storage_id, entries)?;
            Vec::new()
        }
        TransferCommand::Commit(command) => vec![commit::apply(batch, *command)?],
        TransferCommand::Drop { id, tenant } => drop_selected(batch, &id, tenant.as_deref()),
        TransferCommand::DropIdle => {
            let idle: Vec<_> = batch.tables.transfers.idle(batch.tables.clock_ms).collect();
            idle.into_iter().for_each(|storage_id| drop_staged(batch, storage_id));
            Vec::new()
        }
    };
    Ok(Response::Transfers { transfers })
}

fn stage(batch: &mut Batch, name: TransferName) -> Result<Transfer, TransferRefusal> {
    if let Some(committed) = batch.tables.transfers.find_committed(&name) {
        return Ok(committed.clone());
    }
    // This frees a slot if it changes anything, so a refusal still changes nothing.
    drop_selected(batch, &name.id, Some(&name.tenant));
    if batch.tables.transfers.staged.len() >= MAX_STAGED {
        let limit = MAX_STAGED as u64;
        return Err(TransferRefusal::TooManyStaged { limit });
    }
    let staged = StagedTransfer {
        name,
        active_at_ms: batch.tables.clock_ms,
        newest_revision: 0,
    };
    let storage_id = batch.next_tenant_id();
    let transfer = staged.describe(storage_id);
    batch.set_staged(storage_id, Some(staged));
    Ok(transfer)
}

/// Drops the matching staged transfers. Returns all matching transfers as they were.
fn drop_selected(batch: &mut Batch, id: &str, tenant: Option<&str>) -> Vec<Transfer> {
    let selected = batch.tables.transfers.select(id, tenant);
    for staged in selected.iter().filter(|transfer| transfer.committed.is_none()) {
        drop_staged(batch, TenantId(staged.storage_id));
    }
    selected
}

fn drop_staged(batch: &mut Batch, storage_id: TenantId) {
    batch.set_staged(storage_id, None);
    batch.discard_rows(storage_id);
}
