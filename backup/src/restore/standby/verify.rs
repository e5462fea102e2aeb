//! Compares the fingerprint of each stage with a merge of the same recovery point. The stages keep following meanwhile.

use std::{
    convert::Infallible,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use kvfleet_api::backup::{Fingerprint, FingerprintRequest, SealedFingerprint, StandbyStep};
use tokio::time::sleep;

use super::{
    context::{Context, JobClass},
    inventory::in_background,
    stage::{Note, SourcePoint, Stage},
    state::{Failed, Mode, State},
};
use crate::{
    clock,
    error::{Error, Result},
    merge::{ChainId, Keep, MergeOptions, MergePlan, Merger, Tombstones},
    recovery::Backup,
};

/// Due stages are looked for at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Each failure adds an interval before the next attempt, up to this many.
const MAX_RETRY_INTERVALS: u32 = 60;
const CONCURRENT_TENANTS: usize = 2;
/// Fingerprints omit the records that expire this soon, because the shard may remove them before it gets the request.
const EXPIRY_MARGIN_MS: u64 = 600_000;
/// A stage is incomplete during a round.
const ATTEMPTS: u32 = 20;
const ATTEMPT_DELAY: Duration = Duration::from_millis(150);

struct Sample {
    stage: Stage,
    point: SourcePoint,
    outlive_ms: u64,
    fingerprint: Fingerprint,
}

pub(super) async fn run(context: &Context<'_>) -> Infallible {
    let interval = context.options.verify_interval;
    loop {
        sleep(CHECK_INTERVAL.min(interval)).await;
        let stages = due(&context.state(), interval);
        let samples = stream::iter(stages).map(async |stage| {
            sample(context, &stage)
                .await
                .map_err(|error| record(context, &stage, Err(error)))
                .ok()?
        });
        let samples: Vec<_> = samples
            .buffer_unordered(CONCURRENT_TENANTS)
            .filter_map(std::future::ready)
            .collect()
            .await;
        if !samples.is_empty()
            && let Err(error) = compare(context, &samples).await
        {
            samples.iter().for_each(|sample| record(context, &sample.stage, Err(error.clone())));
        }
    }
}

/// A pass downloads the increments of whole shards, so it includes the stages that are due soon.
fn due(state: &State, interval: Duration) -> Vec<Stage> {
    let age = |stage: &Stage| Duration::from_millis(clock::now_ms().saturating_sub(stage.note.verified_ms));
    let may_retry = |failed: &Failed| failed.last.elapsed() >= CHECK_INTERVAL.min(interval) * failed.count.min(MAX_RETRY_INTERVALS);
    let tenants = state
        .tenants
        .values()
        .filter(|tenant| tenant.failed_verification.as_ref().is_none_or(may_retry));
    let candidates = tenants.filter_map(|tenant| {
        let stage = tenant
            .stage
            .as_ref()
            .filter(|stage| !stage.note.differs && state.knows_shard(stage.shard, None))?;
        // The older full copies are not listed.
        let newest = state
            .newest(&stage.stored.tenant)?
            .as_ref()
            .ok()
            .filter(|newest| newest.copied <= stage.point().position)?;
        let is_due = age(stage) >= interval || tenant.failed_verification.is_some();
        (!state.is_superseded(stage.point(), &newest.point) && age(stage) >= interval / 2).then_some((stage, is_due))
    });
    if state.mode != Mode::Force && !state.is_promoting && candidates.clone().any(|(_, is_due)| is_due) {
        candidates.map(|(stage, _)| stage.clone()).collect()
    } else {
        Vec::new()
    }
}

/// Returns `None` if the stage stays incomplete, or no longer exists.
async fn sample(context: &Context<'_>, stage: &Stage) -> Result<Option<Sample>> {
    for _ in 0..ATTEMPTS {
        let tenant = stage.stored.storage_id;
        let outlive_ms = clock::now_ms() + EXPIRY_MARGIN_MS;
        let step = StandbyStep::Fingerprint(FingerprintRequest { tenant, outlive_ms });
        if let Some(SealedFingerprint { value, seal }) = context.shard(stage.shard).standby(&context.options.transfer, step).await? {
            return Ok(Some(Sample {
                stage: stage.clone(),
                point: Note::decode(&seal.note)?.point,
                outlive_ms,
                fingerprint: value,
            }));
        }
        sleep(ATTEMPT_DELAY).await;
    }
    Ok(None)
}

async fn compare(context: &Context<'_>, samples: &[Sample]) -> Result<()> {
    let sampled = Some(Instant::now());
    while !context.state().has_inventory_since(sampled) {
        context.change().request_inventory();
        context.wait_until(|state| state.inventory_requested.is_none()).await;
    }
    let backup = context.state().inventory.as_ref().map(|inventory| inventory.backup.clone());
    let backup = backup.ok_or_else(|| Error::internal("the backup is not listed"))?;
    let points: Vec<_> = samples
        .iter()
        .map(|sample| (sample.stage.stored.tenant.clone(), sample.point.clone()))
        .collect();
    let (chains, plan) = in_background(&backup, move |backup| {
        let mut plan = MergePlan::default();
        (
            points
                .iter()
                .map(|(name, point)| add_chain(backup, name, point, &mut plan))
                .collect::<Vec<_>>(),
            plan,
        )
    })
    .await?;
    let merger = context.read(JobClass::Verify, &backup.source, plan).await?;
    let check = async |(sample, chain): (&Sample, ChainId)| record(context, &sample.stage, matches(&merger, chain, sample).await);
    let found = samples.iter().zip(chains).filter_map(|(sample, chain)| Some((sample, chain?)));
    stream::iter(found).for_each_concurrent(CONCURRENT_TENANTS, &check).await;
    Ok(())
}

/// Returns `None` if a newer full copy has replaced the point's. The next pass then uses a later point.
fn add_chain(backup: &Backup, name: &str, point: &SourcePoint, plan: &mut MergePlan) -> Option<ChainId> {
    let index = backup.catalog.timelines.iter().find(|index| index.timeline == point.timeline)?;
    let chain = index
        .history(&point.key(name))?
        .newest_chain(|increment| increment.moment() == point.moment())
        .ok()??;
    Some(plan.add(&chain, Keep::Entries))
}

async fn matches(merger: &Merger, chain: ChainId, sample: &Sample) -> Result<bool> {
    let expiry_ms = sample.outlive_ms;
    let tombstones = Tombstones::Omit;
    let merged = merger.stream(chain, MergeOptions { expiry_ms, tombstones })?.finish().await?;
    Ok(merged.fingerprint == sample.fingerprint)
}

/// The next seal stores the result.
fn record(context: &Context<'_>, verified: &Stage, matches: Result<bool>) {
    let name = &verified.stored.tenant;
    let tenant = &mut *context.tenant(name);
    let Some(stage) = tenant.stage.as_mut().filter(|stage| stage.id() == verified.id()) else {
        return;
    };
    let previous = tenant.failed_verification.take();
    match matches {
        Ok(true) => {
            stage.note.verified_ms = clock::now_ms();
            tracing::info!(tenant = name, "verified");
        }
        Ok(false) => stage.note.differs = true,
        Err(error) => {
            let message = format!("the tenant {name:?} cannot be verified: {error}");
            tenant.failed_verification = Some(Failed::after(previous, Error { message, ..error }));
        }
    }
}
