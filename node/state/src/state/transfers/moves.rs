//! Applies the steps of a move on its source and on its target. `kvfleet_api::moves` describes them.

use std::sync::Arc;

use kvfleet_api::{
    backup::{Transfer, TransferSummary},
    moves::{Departure, Freeze, Left, MoveStep},
};

use super::{
    carried::{CarriedRows, Seal},
    stages,
    table::{CommittedTransfer, Incoming},
    types::{MAX_SOURCE_REVISION, MoveRefusal, TransferName, TransferRefusal},
};
use crate::state::accounts;
use crate::state::batch::Batch;
use crate::state::entries::refusal::ApplyError;
use crate::state::level::Level;
use crate::state::tenants::{self, Restored, Tenant, TenantId};

pub(super) fn apply(batch: &mut Batch, name: &TransferName, step: MoveStep) -> Result<(), ApplyError> {
    let is_committed = |batch: &Batch| batch.tables.transfers.find_committed(name).is_some();
    match step {
        MoveStep::Read => Ok(()),
        MoveStep::Begin { to } => begin(batch, name, to),
        MoveStep::Stage { .. } | MoveStep::Commit(_) if is_committed(batch) => Ok(()),
        MoveStep::Stage { from, .. } => stage(batch, name, from),
        MoveStep::Commit(left) => commit(batch, name, left),
        MoveStep::Drop => drop_stage(batch, name),
        MoveStep::Freeze { .. } | MoveStep::Thaw | MoveStep::Leave { .. } | MoveStep::Cancel | MoveStep::Finish => {
            depart(batch, name, step)
        }
    }
}

fn begin(batch: &mut Batch, name: &TransferName, to: u32) -> Result<(), ApplyError> {
    let tenant = batch.tables.tenants.by_name(&name.tenant).cloned().ok_or(MoveRefusal::NotMoving)?;
    match &tenant.departure {
        Some(departure) if departure.id == name.id && departure.to == to => {}
        Some(_) => return Err(MoveRefusal::TenantBusy.into()),
        None => {
            let id = name.id.clone();
            let freeze = None;
            let left = None;
            set_departure(batch, &tenant, Some(Departure { id, to, freeze, left }));
        }
    }
    Ok(())
}

/// Applies a step of the source that follows `Begin`.
fn depart(batch: &mut Batch, name: &TransferName, step: MoveStep) -> Result<(), ApplyError> {
    let Some((tenant, departure)) = batch.tables.tenants.departing(&name.tenant, &name.id) else {
        return match step {
            MoveStep::Cancel | MoveStep::Finish => Ok(()),
            _ => Err(MoveRefusal::NotMoving.into()),
        };
    };
    let tenant = Arc::clone(tenant);
    let mut departure = departure.clone();
    let now_ms = batch.tables.clock_ms;
    match (step, departure.left) {
        (MoveStep::Freeze { storage_id, .. }, None) if storage_id != tenant.id.0 => return Err(MoveRefusal::Restored.into()),
        // A copy includes hidden records, and only their removal reaches the target.
        (MoveStep::Freeze { .. }, None) if !batch.tables.ranges.of(tenant.id).is_empty() => return Err(MoveRefusal::RangeDelete.into()),
        (MoveStep::Freeze { duration_ms, .. }, None) => {
            let id = batch.next_revision();
            let until_ms = now_ms.saturating_add(duration_ms);
            departure.freeze = Some(Freeze { id, until_ms });
        }
        (MoveStep::Thaw, None) if departure.freeze.is_some() => departure.freeze = None,
        (MoveStep::Leave { freeze }, _) if !tenant.is_unchanged_since(freeze, now_ms) => return Err(MoveRefusal::Thawed.into()),
        (MoveStep::Leave { freeze }, None) => {
            let revision = batch.next_revision();
            let at_ms = now_ms;
            departure.left = Some(Left { freeze, revision, at_ms });
        }
        (MoveStep::Thaw | MoveStep::Leave { .. }, _) => return Ok(()),
        (MoveStep::Cancel, None) => {}
        (MoveStep::Finish, Some(_)) => return finish(batch, &tenant),
        _ => return Err(MoveRefusal::WrongPhase.into()),
    }
    set_departure(batch, &tenant, (step != MoveStep::Cancel).then_some(departure));
    Ok(())
}

fn finish(batch: &mut Batch, tenant: &Tenant) -> Result<(), ApplyError> {
    tenants::commands::remove(batch, tenant)?;
    // Without an operator, the next start of a member would create the tenant again from its file. A backup agent that has missed the
    // move would take it for a deletion.
    if tenant.config.uid == Tenant::STANDALONE_UID || batch.tables.level >= Level::FINISHED_MOVES {
        let transfer = Transfer {
            id: String::new(),
            tenant: tenant.name.clone(),
            storage_id: tenant.id.0,
            committed: None,
        };
        batch.remember_commit(batch.tables.revision, CommittedTransfer::new(transfer, None));
    }
    Ok(())
}

fn set_departure(batch: &mut Batch, tenant: &Tenant, departure: Option<Departure>) {
    batch.put_tenant(Tenant {
        departure,
        ..tenant.clone()
    });
}

fn stage(batch: &mut Batch, name: &TransferName, from: u32) -> Result<(), ApplyError> {
    if batch
        .tables
        .tenants
        .by_name(&name.tenant)
        .is_some_and(|tenant| tenant.left_for().is_none())
    {
        return Err(MoveRefusal::TenantBusy.into());
    }
    // This frees a slot if it changes anything, so a refusal still changes nothing.
    drop_stage(batch, name)?;
    stages::create(
        batch,
        name.clone(),
        Some(Incoming {
            from,
            ..Incoming::default()
        }),
    )?;
    Ok(())
}

fn drop_stage(batch: &mut Batch, name: &TransferName) -> Result<(), ApplyError> {
    if let Some((storage_id, ..)) = batch.tables.transfers.incoming(name) {
        stages::discard(batch, storage_id)?;
    }
    Ok(())
}

/// Loads a page of the rows that are not records.
pub(super) fn load_rows(
    batch: &mut Batch,
    storage_id: TenantId,
    round: u64,
    number: Option<u64>,
    rows: CarriedRows,
) -> Result<(), ApplyError> {
    let mut staged = stages::for_load(batch, storage_id, Some(round))?;
    if staged.name != rows.name || staged.incoming.is_none() {
        return Err(TransferRefusal::NotStaged.into());
    }
    // The rows may seal the stage, so they overtake no load.
    stages::count_load(&mut staged, number, 1)?;
    if let Some(seal) = &rows.seal {
        // Checked before the tenant leaves, because a refused commit would leave it without a shard.
        superseded(batch, &seal.tenant)?;
    }
    for request in rows.requests {
        batch.put_request(storage_id, request.id, request.expires_ms, request.payload)?;
    }
    if rows.starts_accounts {
        accounts::moved::clear(batch, storage_id)?;
    }
    accounts::moved::load(batch, storage_id, rows.accounts)?;
    if let (Some(incoming), Some(seal)) = (&mut staged.incoming, rows.seal)
        && accounts::moved::is_complete(batch, storage_id, &seal.accounts)?
    {
        incoming.seal = Some(seal);
    }
    batch.set_staged(storage_id, Some(staged));
    Ok(())
}

/// Returns what `arriving` left behind on this shard in an earlier move. Refuses if another tenant has its name.
fn superseded(batch: &Batch, arriving: &Tenant) -> Result<Option<Arc<Tenant>>, MoveRefusal> {
    let Some(stored) = batch.tables.tenants.by_name(&arriving.name) else {
        return Ok(None);
    };
    let is_earlier = arriving.origin.is_some_and(|origin| {
        stored.token_identity(origin.shard) == arriving.token_identity(origin.shard) && stored.moves() < origin.moves
    });
    if is_earlier && stored.left_for().is_some() {
        Ok(Some(Arc::clone(stored)))
    } else {
        Err(MoveRefusal::TenantBusy)
    }
}

fn commit(batch: &mut Batch, name: &TransferName, left: Left) -> Result<(), ApplyError> {
    let (storage_id, staged, incoming) = batch.tables.transfers.incoming(name).ok_or(TransferRefusal::NotStaged)?;
    let seal = incoming.seal.clone().filter(|seal| seal.freeze == left.freeze);
    let Seal { tenant, accounts, .. } = *seal.ok_or(MoveRefusal::NotSealed)?;
    // A record that a client has seen expire on the source must not return.
    if batch.tables.clock_ms < left.at_ms {
        return Err(MoveRefusal::TooEarly.into());
    }
    let newest_revision = left.revision.max(left.freeze).max(staged.newest_revision);
    if newest_revision > MAX_SOURCE_REVISION {
        return Err(TransferRefusal::RevisionTooHigh.into());
    }
    let transfer = Transfer {
        committed: Some(TransferSummary::default()),
        ..staged.describe(storage_id)
    };
    let replaced = superseded(batch, &tenant)?;
    if let Some(replaced) = &replaced {
        tenants::commands::remove(batch, replaced)?;
    }
    // Unlike a backup, the source has given the tenant no later revision, so no gap is needed.
    batch.tables.revision = batch.tables.revision.max(newest_revision);
    let revision = batch.next_revision();
    let restored = Restored {
        permanent_id: storage_id,
        revision,
        at_ms: batch.tables.clock_ms,
        awaits_owner: tenant.awaits_owner(),
    };
    batch.set_staged(storage_id, None);
    batch.put_tenant(Tenant {
        id: storage_id,
        restored: Some(restored),
        ..tenant
    });
    accounts::moved::activate(batch, storage_id, accounts)?;
    let replaced = replaced.map(|replaced| replaced.id);
    batch.remember_commit(revision, CommittedTransfer::new(transfer, replaced));
    Ok(())
}
