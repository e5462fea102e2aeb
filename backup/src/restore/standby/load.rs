//! Loads tenants from their full copies as a restore does, and seals them instead of committing.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use kvfleet_api::backup::{SealRequest, SealedStage, TransferSelector};

use super::{
    context::{Context, JobClass},
    inventory::in_background,
    stage::{Note, SettingsSummary, SourcePoint, Stage},
    state::State,
};
use crate::{
    clock,
    error::{Error, Reason, Result},
    merge::{MergePlan, Merger},
    recovery::Backup,
    transfer::{self, RecoveryPoint, TenantTransfer},
};

/// A load may take hours, so it outlasts the restart of a whole shard.
const RETRY_TIMEOUT: Duration = Duration::from_secs(600);
/// The longest wait for the load of another process, which may have been killed.
const OTHER_LOAD_TIMEOUT: Duration = Duration::from_secs(60);
const OTHER_LOAD_INTERVAL: Duration = Duration::from_secs(1);

struct Planned {
    name: String,
    source: SourcePoint,
    point: RecoveryPoint,
}

pub(super) async fn run(context: &Context<'_>, backup: Arc<Backup>, names: Vec<String>) {
    let (merger, planned) = match read(context, &backup, names.clone()).await {
        Ok(read) => read,
        Err(error) => return names.iter().for_each(|name| context.release(name, Err(error.clone()))),
    };
    let placed = place(&mut context.change(), planned, &merger);
    let load = async |(shard, planned): (u32, Planned)| {
        let _slot = context.slots.acquire(shard, merger.estimated_bytes(planned.point.chain)).await;
        let result = Box::pin(context.unless_stopped(load(context, &backup, &merger, shard, &planned))).await;
        context.progress.end_load(&planned.name);
        match result {
            Ok((stage, request)) => {
                let point = clock::format(planned.point.time_ms);
                let records = stage.stored.keys;
                tracing::info!(tenant = planned.name, shard, point, records, "loaded");
                let shard = context.shard(shard).with_retry_timeout(RETRY_TIMEOUT);
                Box::pin(context.seal(&shard, vec![(stage, request)])).await;
            }
            Err(error) => context.release(&planned.name, Err(error)),
        }
    };
    // Small tenants are loaded first, so that most are protected early.
    stream::iter(placed.into_iter().rev()).for_each_concurrent(None, &load).await;
}

async fn read(context: &Context<'_>, backup: &Arc<Backup>, names: Vec<String>) -> Result<(Merger, Vec<Planned>)> {
    let choose = |backup: &Backup| {
        let mut plan = MergePlan::default();
        let mut planned = Vec::new();
        for name in names {
            let chain = backup.catalog.select(&name, None)?;
            let source = SourcePoint::of(&chain);
            let point = RecoveryPoint::plan(&mut plan, &chain);
            planned.push(Planned { name, source, point });
        }
        Ok::<_, Error>((plan, planned))
    };
    let (plan, planned) = in_background(backup, choose).await??;
    Ok((context.read(JobClass::Load, &backup.source, plan).await?, planned))
}

/// Gives each tenant the shard that has its stage or serves it, or else the smallest. The largest tenants come first.
fn place(state: &mut State, mut planned: Vec<Planned>, merger: &Merger) -> Vec<(u32, Planned)> {
    let mut sizes: BTreeMap<u32, u64> = state.shards.keys().map(|shard| (*shard, 0)).collect();
    for tenant in state.tenants.values() {
        if let Some((shard, bytes)) = tenant
            .stage
            .as_ref()
            .map(|stage| (stage.shard, stage.stored.bytes))
            .or(tenant.placed)
        {
            sizes.entry(shard).and_modify(|size| *size += bytes + 1);
        }
    }
    planned.sort_by_key(|planned| Reverse(merger.estimated_bytes(planned.point.chain)));
    let place = |planned: Planned| {
        let served = state.served(&planned.name).map(|(shard, _)| shard);
        let bytes = merger.estimated_bytes(planned.point.chain);
        let tenant = state.tenants.entry(planned.name.clone()).or_default();
        let smallest = sizes.iter().min_by_key(|(_, size)| **size).map(|(shard, _)| *shard);
        let shard = tenant
            .stage
            .as_ref()
            .map(|stage| stage.shard)
            .or(served)
            .or(smallest)
            .unwrap_or_default();
        sizes.entry(shard).and_modify(|size| *size += bytes);
        tenant.placed = Some((shard, bytes));
        (shard, planned)
    };
    planned.into_iter().map(place).collect()
}

async fn load(context: &Context<'_>, backup: &Backup, merger: &Merger, shard: u32, planned: &Planned) -> Result<(Stage, SealRequest)> {
    if !context.state().knows_shard(shard, None) {
        return Err(Error::new(
            Reason::ClusterUnavailable,
            format!("shard {shard} is unavailable; check its members"),
        ));
    }
    let id = &context.options.transfer;
    let tenant = &planned.name;
    let point = planned.point;
    let transfer = TenantTransfer {
        shard: &context.members.shard(shard).with_retry_timeout(RETRY_TIMEOUT),
        id,
        tenant,
        point,
    };
    let verified = async {
        let staged = transfer.load(merger, context.progress).await?;
        transfer.verify(&staged).await.map(|()| staged)
    };
    let verified = verified.await;
    match &verified {
        Ok(_) => {}
        Err(error) if *error == transfer.stage_lost() => wait_for_other_load(&transfer).await?,
        // If this fails too, the shard drops the stage after an hour.
        Err(_) => drop(transfer::drop_staged(transfer.shard, id, Some(tenant)).await),
    }
    let staged = verified?;
    let note = Note {
        point: planned.source.clone(),
        settings: SettingsSummary::of(&staged.merged.settings),
        verified_ms: clock::now_ms(),
        differs: false,
    };
    let seal = note.seal(merger.point(point.chain)?, backup.catalog.newest_revision(point.source_shard));
    let stored = SealedStage {
        id: id.clone(),
        tenant: tenant.clone(),
        storage_id: staged.storage_id,
        round: seal.round,
        seal: seal.clone(),
        bytes: merger.estimated_bytes(point.chain),
        keys: staged.merged.records,
    };
    let request = SealRequest {
        tenant: tenant.clone(),
        storage_id: staged.storage_id,
        continues: None,
        entries: 0,
        seal,
        settings: Some(Box::new(staged.merged.settings)),
    };
    let stage = Stage {
        shard,
        stored,
        note,
        is_atomic: false,
    };
    Ok((stage, request))
}

/// Waits while an overlapping process with the same transfer id loads the tenant. Otherwise each would keep aborting the other's load.
async fn wait_for_other_load(transfer: &TenantTransfer<'_>) -> Result<()> {
    let selector = TransferSelector {
        id: transfer.id.to_owned(),
        tenant: Some(transfer.tenant.to_owned()),
    };
    let deadline = Instant::now() + OTHER_LOAD_TIMEOUT;
    while Instant::now() < deadline {
        let transfers = transfer.shard.transfers(&selector).await?;
        if transfers.iter().all(|other| other.committed.is_some()) {
            break;
        }
        tokio::time::sleep(OTHER_LOAD_INTERVAL).await;
    }
    Ok(())
}
