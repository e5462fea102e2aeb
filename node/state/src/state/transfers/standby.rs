//! Seals, commits and drops the stages of a standby. `kvfleet_api::backup::StandbyStep` describes the steps.

use std::sync::Arc;

use kvfleet_api::backup::{Transfer, TransferSummary};
use kvfleet_collections::event::EventFlags;

use super::{
    commit, queue, stages,
    table::{LoadQueue, MAX_COMMITTED, StagedTransfer, Standby},
    types::{Commit, MoveRefusal, NewTenant, StageSeal, Target, TransferName, TransferRefusal},
};
use crate::{
    state::{batch::Batch, codec::fields, entries::refusal::ApplyError, rows::ranges::RangeDelete, tenants::TenantId},
    storage::{Keyspace, StoreError},
};

pub(super) fn seal_all(batch: &mut Batch, id: &str, seals: Vec<StageSeal>) -> Result<Vec<Transfer>, StoreError> {
    seals
        .into_iter()
        .filter_map(|request| seal(batch, id, request).transpose())
        .collect()
}

/// A shard that has lost log entries may have given the storage id to the stage of another tenant.
fn find(batch: &Batch, tenant: &str, storage_id: TenantId) -> Option<Arc<StagedTransfer>> {
    let staged = batch.tables.transfers.staged.get(&storage_id);
    staged
        .filter(|staged| staged.name.tenant == tenant && staged.incoming.is_none())
        .cloned()
}

/// Returns `None` if the seal is refused.
fn seal(batch: &mut Batch, id: &str, request: StageSeal) -> Result<Option<Transfer>, StoreError> {
    let storage_id = request.storage_id;
    let round = request.seal.round;
    let Some(mut staged) = find(batch, &request.tenant, storage_id).map(Arc::unwrap_or_clone) else {
        return Ok(None);
    };
    let (entries, queue) = match &mut staged.standby {
        Some(standby) if continues(&request, standby) => {
            standby.enter_round(round);
            (
                standby.entries,
                standby.queue.map(|queue| LoadQueue {
                    sealed: queue.end,
                    ..queue
                }),
            )
        }
        None if request.continues.is_none() && request.settings.is_some() && replace_previous(batch, &request)? => (0, None),
        _ => return Ok(None),
    };
    if let Some(settings) = &request.settings {
        batch.set_staged_settings(storage_id, Some(fields::encode(settings)))?;
    }
    staged.name.id = id.to_owned();
    staged.standby = Some(Standby {
        round,
        entries,
        seal: request.seal,
        queue,
    });
    let transfer = staged.describe(storage_id);
    batch.touch(1, 0);
    batch.set_staged(storage_id, Some(staged));
    Ok(Some(transfer))
}

/// Whether the stage has every change up to the new seal, and no later one. A repeated first seal continues itself.
fn continues(request: &StageSeal, standby: &Standby) -> bool {
    let new = &request.seal;
    let old = &standby.seal;
    let has_no_gap = request.continues.unwrap_or(new.round) <= old.round;
    let is_newest = new.round >= standby.round && new.point_ms >= old.point_ms;
    has_no_gap && is_newest && standby.entries_in(new.round) >= request.entries
}

/// Makes room for the first seal of a stage. Returns `false` if there is none.
fn replace_previous(batch: &mut Batch, request: &StageSeal) -> Result<bool, StoreError> {
    let transfers = &batch.tables.transfers;
    let previous = transfers.all_standby().find(|(_, staged, _)| staged.name.tenant == request.tenant);
    match previous.map(|(storage_id, _, standby)| (storage_id, standby.seal.point_ms)) {
        Some((_, point_ms)) if point_ms > request.seal.point_ms => return Ok(false),
        Some((storage_id, _)) => stages::discard(batch, storage_id)?,
        // A repeated promotion must find all its commits.
        None if transfers.all_standby().count() >= MAX_COMMITTED => return Ok(false),
        None => {}
    }
    // Changes arrive in no order, so the ranges would only cost memory.
    Arc::make_mut(&mut batch.tables.transfers.loaded_keys).remove(&request.storage_id);
    Ok(true)
}

pub(super) fn commit(
    batch: &mut Batch,
    name: TransferName,
    storage_id: TenantId,
    round: u64,
    warning: String,
) -> Result<Transfer, ApplyError> {
    let is_same = |transfer: &&Transfer| (transfer.storage_id, &transfer.tenant) == (storage_id.0, &name.tenant);
    if let Some(committed) = batch.tables.transfers.all_committed().find(is_same) {
        return Ok(committed.clone());
    }
    let staged = find(batch, &name.tenant, storage_id).ok_or(TransferRefusal::NotStaged)?;
    let standby = staged.standby.as_ref().ok_or(TransferRefusal::NotStaged)?;
    if standby.round != round || standby.has_sealed_load() || (!standby.is_complete() && warning.is_empty()) {
        return Err(MoveRefusal::NotSealed.into());
    }
    let seal = &standby.seal;
    // A record that a client has seen expire on the source must not return.
    if batch.tables.clock_ms < seal.point_ms {
        return Err(MoveRefusal::TooEarly.into());
    }
    let command = Commit {
        target: target(batch, &name.tenant, storage_id)?,
        name,
        storage_id,
        newest_revision: seal.newest_revision,
        summary: TransferSummary {
            point_ms: seal.point_ms,
            records: batch.usage(storage_id).live_keys(),
            expired: 0,
        },
        notifications: EventFlags(seal.notifications),
    };
    let transfer = commit::switch(batch, &staged, command, warning)?;
    batch.set_staged_settings(storage_id, None)?;
    queue::discard(batch, standby.queue);
    for range in &seal.ranges {
        let pending = RangeDelete {
            revision: range.revision,
            prefix: range.prefix.clone(),
            at_ms: range.at_ms,
            next: range.prefix.clone(),
            deleted: 0,
        };
        batch.put_range(storage_id, pending);
    }
    Ok(transfer)
}

/// Expects an empty tenant of the same owner, or none.
fn target(batch: &mut Batch, name: &str, storage_id: TenantId) -> Result<Target, StoreError> {
    let settings = fields::decode("the settings of a stage", &batch.staged_settings(storage_id)?.unwrap_or_default());
    let settings: Box<NewTenant> = settings.map_err(|error| StoreError::damaged(Keyspace::Tenants, error))?;
    Ok(match batch.tables.tenants.by_name(name) {
        Some(tenant) if tenant.config.owner == settings.config.owner => Target::Existing {
            uid: tenant.config.uid.clone(),
            replace: false,
        },
        _ => Target::Missing(settings),
    })
}

pub(super) fn drop_stage(batch: &mut Batch, tenant: &str, storage_id: TenantId) -> Result<Option<Transfer>, StoreError> {
    let staged = find(batch, tenant, storage_id).filter(|staged| staged.standby.is_some());
    staged
        .map(|staged| stages::discard(batch, storage_id).map(|()| staged.describe(storage_id)))
        .transpose()
}
