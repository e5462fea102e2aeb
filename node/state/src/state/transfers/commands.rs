//! Dispatches the commands of transfers, and stages, loads and drops transfers.

use bytes::Bytes;
use kvfleet_api::{backup::Transfer, moves::LOAD_WINDOW};

use super::{
    commit, moves, stages, standby,
    types::{LoadEntry, LoadedRow, TransferCommand, TransferName, TransferRefusal},
};
use crate::{
    state::{
        batch::Batch,
        entries::{refusal::ApplyError, response::Response},
        rows::{
            list::{List, ListEnd},
            pages::parse_page_key,
            record::{Header, ValueLocation},
            tombstone::Tombstone,
        },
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

/// Writes loaded records and tombstones under a staged storage id. The tenant's limits do not apply, and no change event is emitted.
fn load(
    batch: &mut Batch,
    storage_id: TenantId,
    round: Option<u64>,
    number: Option<u64>,
    entries: Vec<LoadEntry>,
) -> Result<(), ApplyError> {
    let mut staged = stages::for_load(batch, storage_id, round)?;
    stages::count_load(&mut staged, number, LOAD_WINDOW)?;
    if let Some(standby) = &mut staged.standby {
        standby.entries += entries.len() as u64;
    }
    let keys = entries.iter().map(|entry| entry.key.as_str());
    let are_new = batch.tables.transfers.are_new(storage_id, keys.clone());
    batch.tables.transfers.add_loaded(storage_id, keys);
    for LoadEntry { key, row } in entries {
        if are_new {
            batch.touch(1, 0);
        } else if round.is_some() {
            batch.unload(storage_id, &key)?;
        } else if batch.raw_record(storage_id, &key)?.is_some() || batch.tombstone(storage_id, &key)?.is_some() {
            continue;
        }
        if let LoadedRow::Record { header, .. } | LoadedRow::List { header, .. } = &row {
            staged.newest_revision = staged.newest_revision.max(header.revision);
            if let Some(incoming) = staged.incoming.as_mut().filter(|_| parse_page_key(&key).is_some()) {
                incoming.page_bytes += header.value_length();
            }
        }
        load_row(batch, storage_id, &key, row)?;
    }
    batch.set_staged(storage_id, Some(staged));
    Ok(())
}

fn load_row(batch: &mut Batch, storage_id: TenantId, key: &str, row: LoadedRow) -> Result<(), StoreError> {
    let now_ms = batch.tables.clock_ms;
    match row {
        LoadedRow::Absent => {}
        // The sweep may have passed the record's expiry, and would never remove it. The effect is that of a sweep.
        LoadedRow::Record { header, .. } | LoadedRow::List { header, .. } if header.is_expired(now_ms) => {
            if let Some(timestamp_ms) = header.timestamp_ms {
                batch.put_tombstone(storage_id, key, None, timestamp_ms);
            }
        }
        LoadedRow::Record { header, separate } => batch.load_record(storage_id, key, &header, separate),
        LoadedRow::List { header, elements } => {
            let value = ValueLocation::List(put_list(batch, storage_id, &elements)?);
            batch.load_record(storage_id, key, &Header { value, ..header }, Bytes::new());
        }
        LoadedRow::Tombstone { timestamp_ms, since_ms } => {
            // The source's clock may be ahead, and no tombstone may be newer than the shard's clock.
            let since_ms = since_ms.min(now_ms);
            batch.load_tombstone(storage_id, key, &Tombstone { timestamp_ms, since_ms });
        }
    }
    Ok(())
}

/// Writes the element rows of a new list.
fn put_list(batch: &mut Batch, storage_id: TenantId, elements: &[String]) -> Result<List, StoreError> {
    let (edited, ()) = batch.edit_list(storage_id, List::default(), |editor| {
        elements.iter().try_for_each(|element| editor.push(ListEnd::Tail, element))
    })?;
    if edited.list.rows().is_some() {
        // The next revision has become the id of the list's rows, so no other list may get it.
        batch.next_revision();
    }
    Ok(batch.put_elements(storage_id, edited))
}
