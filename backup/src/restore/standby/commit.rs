//! The steps that need only the shard: committing a stage, dropping it, and storing its note.

use std::time::Duration;

use futures::{StreamExt, stream};
use kvfleet_api::{
    backup::{Promotion, SealRequest, SealedStage, StandbyListing, StandbyStep, Transfer},
    moves::conflict,
};

use super::{
    context::{Context, stage_changed},
    promotion,
    stage::Stage,
    state::Mode,
    warnings,
};
use crate::{clock, error::Result, members::Shard};

const CONCURRENT_REQUESTS: usize = 8;
const EARLY_COMMIT_DELAY: Duration = Duration::from_millis(500);

pub(super) enum Action {
    Commit,
    Drop,
    Reseal,
}

/// The stages are those of one shard.
pub(super) async fn run(context: &Context<'_>, actions: Vec<(Action, Stage)>) {
    let perform = async |(action, stage): (Action, Stage)| {
        let name = &stage.stored.tenant;
        let is_available = context.state().knows_shard(stage.shard, None);
        match action {
            _ if !is_available => context.release(name, Ok(())),
            Action::Commit => context.release(name, commit(context, &stage).await),
            Action::Drop => context.release(name, drop_deleted(context, &stage).await),
            Action::Reseal => reseal(context, stage).await,
        }
    };
    stream::iter(actions).for_each_concurrent(CONCURRENT_REQUESTS, &perform).await;
}

async fn commit(context: &Context<'_>, stage: &Stage) -> Result<()> {
    // The primary may have become writable since the job started.
    if context.options.mode == Mode::Promote && !promotion::may_commit(&context.state(), stage) {
        return Ok(());
    }
    let tenant = stage.stored.tenant.clone();
    let warning = warnings::of_stage(&context.state(), stage);
    let step = StandbyStep::Commit {
        tenant: tenant.clone(),
        storage_id: stage.stored.storage_id,
        round: stage.stored.round,
        warning: warning.clone(),
    };
    match context
        .shard(stage.shard)
        .standby::<Vec<Transfer>>(&context.options.transfer, step)
        .await
    {
        Ok(transfers) => {
            let summary = transfers
                .first()
                .and_then(|transfer| transfer.committed)
                .ok_or_else(|| stage_changed(&tenant))?;
            context.tenant(&tenant).stage = None;
            let note = stage.note.encode();
            record(
                context,
                Promotion {
                    tenant,
                    summary,
                    warning,
                    note,
                },
            );
        }
        Err(failed) if failed.conflict() == Some(conflict::TOO_EARLY) => {
            context.tenant(&tenant).is_early = true;
            tokio::time::sleep(EARLY_COMMIT_DELAY).await;
        }
        Err(failed) if failed.conflict().is_some() => {
            context.tenant(&tenant).is_settled = false;
            return Err(stage_changed(&tenant));
        }
        Err(failed) => return Err(failed.error),
    }
    Ok(())
}

/// Reports a commit of this or an earlier run, once.
pub(super) fn record(context: &Context<'_>, promotion: Promotion) {
    let Promotion {
        tenant, summary, warning, ..
    } = &promotion;
    if context.tenant(tenant).promoted.replace(promotion.clone()).is_none() {
        tracing::info!(
            tenant,
            point = clock::format(summary.point_ms),
            records = summary.records,
            warning,
            "promoted"
        );
        context.change().has_promoted = true;
        context.progress.restored(tenant, *summary);
    }
}

async fn reseal(context: &Context<'_>, stage: Stage) {
    let SealedStage {
        tenant,
        storage_id,
        mut seal,
        ..
    } = stage.stored.clone();
    seal.note = stage.note.encode();
    let continues = Some(seal.round);
    let entries = 0;
    let settings = None;
    let request = SealRequest {
        tenant,
        storage_id,
        continues,
        entries,
        seal,
        settings,
    };
    context.seal(&context.shard(stage.shard), vec![(stage, request)]).await;
}

async fn drop_deleted(context: &Context<'_>, stage: &Stage) -> Result<()> {
    if !drop_stage(&context.shard(stage.shard), &stage.stored).await?.is_empty() {
        tracing::info!(tenant = stage.stored.tenant, shard = stage.shard, "dropped");
    }
    let mut tenant = context.tenant(&stage.stored.tenant);
    tenant.stage = None;
    tenant.unreadable = None;
    tenant.failed_verification = None;
    Ok(())
}

async fn drop_stage(shard: &Shard, stage: &SealedStage) -> Result<Vec<Transfer>> {
    let tenant = stage.tenant.clone();
    let storage_id = stage.storage_id;
    Ok(shard.standby(&stage.id, StandbyStep::Drop { tenant, storage_id }).await?)
}

/// Drops the remaining stages of promoted tenants. Two followers that overlap may load one tenant on different shards.
pub(super) async fn drop_duplicates(context: &Context<'_>) -> Result<()> {
    let is_promoted = |stage: &SealedStage| {
        let state = context.state();
        state.tenants.get(&stage.tenant).is_some_and(|tenant| tenant.promoted.is_some())
    };
    let shards: Vec<_> = context.state().shards.keys().copied().collect();
    for shard in shards {
        if let Err(error) = drop_sealed(&context.shard(shard), &context.options.transfer, is_promoted).await {
            // The promotion tries again after the next successful read of the shard.
            context.change().shards.entry(shard).or_default().error = Some(error.clone());
            return Err(error);
        }
    }
    Ok(())
}

/// Drops the selected sealed stages, and returns them. `id` is the caller's transfer.
pub(crate) async fn drop_sealed(shard: &Shard, id: &str, is_selected: impl Fn(&SealedStage) -> bool) -> Result<Vec<Transfer>> {
    let listing: StandbyListing = shard.standby(id, StandbyStep::List).await?;
    let mut dropped = Vec::new();
    for stage in listing.stages.iter().filter(|stage| is_selected(stage)) {
        dropped.extend(drop_stage(shard, stage).await?);
    }
    Ok(dropped)
}
