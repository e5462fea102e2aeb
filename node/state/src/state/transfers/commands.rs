//! Dispatches the commands of transfers, and stages and drops transfers.

use kvfleet_api::backup::Transfer;

use super::{
    commit,
    load::{apply_queued, load},
    moves, stages, standby,
    types::{TransferCommand, TransferName, TransferRefusal},
};
use crate::{
    state::{
        batch::Batch,
        entries::{refusal::ApplyError, response::Response},
        tenants::TenantId,
    },
    storage::StoreError,
};

pub(crate) fn apply(batch: &mut Batch, command: TransferCommand) -> Result<Response, ApplyError> {
    let transfers = match command {
        TransferCommand::Stage { name, .. } => vec![stage(batch, name)?],
        TransferCommand::Load { storage_id, entries } => {
            load(batch, storage_id, None, None, entries)?;
            Vec::new()
        }

        TransferCommand::Replace {
            storage_id,
            round,
            entries,
            tenant,
            number,
        } => {
            let staged = batch.tables.transfers.staged.get(&storage_id);
            if staged.is_none_or(|staged| staged.name.tenant != tenant) {
                return Err(TransferRefusal::NotStaged.into());
            }
            load(batch, storage_id, Some(round), number, entries)?;
            Vec::new()
        }
        TransferCommand::LoadRows {
            storage_id,
            round,
            rows,
            number,
        } => {
            let name = rows.name.clone();
            moves::load_rows(batch, storage_id, round, number, *rows)?;
            return Ok(Response::Move(Box::new(batch.tables.move_state(&name))));
        }
        TransferCommand::Move { name, step } => {
            moves::apply(batch, &name, step)?;
            return Ok(Response::Move(Box::new(batch.tables.move_state(&name))));
        }

        TransferCommand::Commit(command) => vec![commit::apply(batch, *command)?],
        TransferCommand::Drop { id, tenant } => drop_selected(batch, &id, tenant.as_deref())?,

        TransferCommand::Seal { id, seals } => standby::seal_all(batch, &id, seals)?,
        TransferCommand::CommitSealed {
            name,
            storage_id,
            round,
            warning,
        } => vec![standby::commit(batch, name, storage_id, round, warning)?],
        TransferCommand::DropSealed { tenant, storage_id } => Vec::from_iter(standby::drop_stage(batch, &tenant, storage_id)?),
        TransferCommand::ApplyQueued { stages, limit } => {
            apply_queued(batch, stages, limit)?;
            Vec::new()
        }
        TransferCommand::Note(note) => {
            batch.remember_note(note);
            Vec::new()
        }

        TransferCommand::DropIdle => {
            let idle: Vec<_> = batch.tables.transfers.idle(batch.tables.clock_ms).collect();
            idle.into_iter().try_for_each(|storage_id| stages::discard(batch, storage_id))?;
            Vec::new()
        }
    };

    Ok(Response::Transfers { transfers })
}

fn stage(batch: &mut Batch, name: TransferName) -> Result<Transfer, ApplyError> {
    if let Some(committed) = batch.tables.transfers.find_committed(&name) {
        return Ok(committed.clone());
    }
    // This frees a slot if it changes anything, so a refusal still changes nothing.
    drop_selected(batch, &name.id, Some(&name.tenant))?;
    Ok(stages::create(batch, name, None)?)
}

/// Drops the matching stages of restores. Returns all matching transfers as they were.
fn drop_selected(batch: &mut Batch, id: &str, tenant: Option<&str>) -> Result<Vec<Transfer>, StoreError> {
    let selected = batch.tables.transfers.select(id, tenant);
    for staged in selected.iter().filter(|transfer| transfer.committed.is_none()) {
        stages::discard(batch, TenantId(staged.storage_id))?;
    }
    Ok(selected)
}
