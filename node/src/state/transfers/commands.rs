//! Dispatches the commands of transfers, and stages, loads and drops transfers.

use bytes::Bytes;
use kvfleet_api::backup::Transfer;

use super::{
    commit,
    table::{MAX_STAGED, StagedTransfer},
    types::{LoadEntry, LoadedRow, TransferCommand, TransferName, TransferRefusal},
};
use crate::{
    state::{
        batch::Batch,
        entries::{refusal::ApplyError, response::Response},
        rows::{
            list::{List, ListEnd},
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
            load(batch, storage_id, entries)?;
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

/// Writes loaded records and tombstones under a staged storage id. The tenant's limits do not apply, and no change event is emitted.
fn load(batch: &mut Batch, storage_id: TenantId, entries: Vec<LoadEntry>) -> Result<(), ApplyError> {
    let staged = batch.tables.transfers.staged.get(&storage_id).cloned();
    let staged = staged.ok_or(TransferRefusal::NotStaged)?;
    let mut newest_revision = staged.newest_revision;
    for LoadEntry { key, row } in entries {
        if batch.raw_record(storage_id, &key)?.is_some() || batch.tombstone(storage_id, &key)?.is_some() {
            continue;
        }
        if let LoadedRow::Record { header, .. } | LoadedRow::List { header, .. } = &row {
            newest_revision = newest_revision.max(header.revision);
        }
        load_row(batch, storage_id, &key, row)?;
    }
    let staged = StagedTransfer {
        active_at_ms: batch.tables.clock_ms,
        newest_revision,
        ..staged
    };
    batch.set_staged(storage_id, Some(staged));
    Ok(())
}

fn load_row(batch: &mut Batch, storage_id: TenantId, key: &str, row: LoadedRow) -> Result<(), StoreError> {
    let now_ms = batch.tables.clock_ms;
    match row {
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
