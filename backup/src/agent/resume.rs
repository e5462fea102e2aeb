//! Opens the timeline of a shard from the repository's listing, or starts a new one. Only one index is in memory at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use kvfleet_api::backup::Position;

use super::{
    context::Context,
    progress::{Chain, ShardProgress, TenantProgress},
    session::{RETRY_TIMEOUT, Session},
    tenants::{self, CONCURRENT_MARKERS},
    ticks::Tick,
};
use crate::{
    catalog::{self, Coverage, Increment, TenantIndex, TimelineIndex},
    error::{Error, Reason, Result},
    repository::{
        Repository,
        names::{EndCause, Moment, Object, TenantKey, Timeline},
    },
};

const AUDIT_INTERVAL: Duration = Duration::from_secs(3_600);

/// The part of an index that the agent needs.
struct Summary {
    position: Option<Position>,
    last_view: Position,
    newest_view: Position,
    last_point_ms: Option<u64>,
    /// The tenants that have not ended.
    tenants: BTreeMap<TenantKey, Vec<Coverage>>,
    /// The reaches of the coverages that end at an increment of the shard which omitted their tenant.
    omissions: BTreeSet<Position>,
    /// The start of each tenant's first full copy, which may be incomplete. Unix milliseconds.
    first_copies: BTreeMap<u32, u64>,
}

fn last_view(index: &TimelineIndex) -> Position {
    index.increments.iter().map(Increment::view).max().unwrap_or_default()
}

fn summarize(index: &TimelineIndex) -> Summary {
    let own = index.tenants.values().flat_map(|tenant| &tenant.increments).map(Increment::view);
    let fulls = index.tenants.values().flat_map(|tenant| tenant.fulls.values());
    let pages = fulls.filter_map(|full| Some(full.completed?.position));
    let points = index.increments.iter().filter(|increment| increment.is_point());
    let existing = index.histories().filter(|history| history.tenant().end.is_none());
    let first_copy = |(key, tenant): (&TenantKey, &TenantIndex)| Some((key.id, tenant.fulls.keys().next()?.from.time_ms));
    let tenants: BTreeMap<_, _> = existing.map(|history| (history.key().clone(), history.coverages())).collect();
    let mut omissions: BTreeSet<_> = tenants.values().flatten().map(|coverage| coverage.reach).collect();
    omissions.retain(|reach| {
        index
            .increments
            .iter()
            .any(|increment| (increment.id.from..increment.id.to).contains(reach))
    });
    Summary {
        first_copies: index.tenants.iter().filter_map(first_copy).collect(),
        position: index.position(),
        last_view: last_view(index),
        newest_view: own.chain(pages).fold(last_view(index), Position::max),
        last_point_ms: points.map(|point| point.id.read_at_ms).max(),
        tenants,
        omissions,
    }
}

/// Runs `inspect` on a blocking thread, because its time grows with the product of tenants and increments.
async fn read<T: Send + 'static>(
    context: &Context,
    repository: &Repository,
    timeline: &Timeline,
    inspect: fn(&TimelineIndex) -> T,
) -> Result<T> {
    let _slot = context.limits.indexes.acquire().await;
    let index = TimelineIndex::load(repository, timeline).await?;
    let result = tokio::task::spawn_blocking(move || inspect(&index)).await;
    result.map_err(|error| Error::new(Reason::Internal, format!("cannot read the timeline {timeline}: {error}")))
}

async fn timelines(context: &Context, repository: &Repository, shard: u32) -> Result<Vec<Timeline>> {
    let mut timelines = catalog::timelines(repository, context.members.cluster()).await?;
    timelines.retain(|timeline| timeline.shard == shard);
    Ok(timelines)
}

/// Continues the writer's newest timeline, or starts one if it has none.
pub(super) async fn resume(context: &Arc<Context>, repository: &Repository, shard: u32) -> Result<Arc<Session>> {
    let timelines = timelines(context, repository, shard).await?;
    let Some(timeline) = timelines.into_iter().rfind(|timeline| timeline.writer == context.options.writer) else {
        return start(context, repository, shard, &BTreeMap::new()).await;
    };
    let summary = read(context, repository, &timeline, summarize).await?;
    let Some(position) = summary.position else {
        return start(context, repository, shard, &BTreeMap::new()).await;
    };
    let progress = ShardProgress {
        position,
        last_view: summary.last_view,
        newest_view: summary.newest_view,
        confirmed: Tick::from_unix_ms(summary.last_point_ms.unwrap_or(timeline.started_ms)),
        ..ShardProgress::default()
    };
    tracing::info!("resuming the timeline {timeline} at revision {}", position.revision);
    let session = Session::new(context, repository, timeline, progress);
    for (key, coverages) in summary.tenants {
        // An agent that keeps failing during a tenant's first copy must not reset that tenant's lag.
        let first_seen_ms = summary
            .first_copies
            .get(&key.id)
            .map(|time_ms| session.timeline.started_ms.max(*time_ms));
        let tenant = TenantProgress::new(key, first_seen_ms.map_or_else(Tick::now, Tick::from_unix_ms));
        let tenant = resume_tenant(tenant, &coverages, position, &summary.omissions);
        if tenant.chain.is_none() && !coverages.is_empty() {
            session.record_restart(&tenant.key.name, "its increments in the repository have a gap");
        }
        session.progress().tenants.insert(tenant.key.id, tenant);
        let mut board = context.board();
        for coverage in coverages {
            board.record_full(coverage.completed.time_ms);
            coverage.points.inspect(|(first, _)| board.record_point(first.time_ms));
        }
    }
    Ok(session)
}

fn last_point(coverages: &[Coverage]) -> Option<Tick> {
    let times = coverages.iter().filter_map(|coverage| Some(coverage.points?.1.time_ms));
    times.max().map(Tick::from_unix_ms)
}

fn resume_tenant(mut tenant: TenantProgress, coverages: &[Coverage], position: Position, omissions: &BTreeSet<Position>) -> TenantProgress {
    tenant.point = last_point(coverages);
    let intact = || {
        coverages
            .iter()
            .filter(|coverage| coverage.reach >= position || omissions.contains(&coverage.reach))
    };
    if let Some(newest) = intact().max_by_key(|coverage| coverage.completed) {
        tenant.reach = newest.reach;
        // Its own increments close the gap, or abandon the chain if no member has the history.
        tenant.omitted_until = (newest.reach < position).then_some(position);
        tenant.chain = Some(Chain {
            full: Some((newest.completed, Tick::from_unix_ms(newest.completed.time_ms))),
            // An older copy counts only if its chain continues wherever the newest one's does.
            has_point: intact().any(|coverage| coverage.points.is_some() && coverage.reach >= newest.reach),
            awaits_point: newest.points.is_none(),
            fingerprinted: None,
        });
    }
    tenant
}

/// Starts a timeline at the shard's current position. `lags` has the times from which the lags of known tenants count.
pub(super) async fn start(
    context: &Arc<Context>,
    repository: &Repository,
    shard: u32,
    lags: &BTreeMap<String, Tick>,
) -> Result<Arc<Session>> {
    let older = timelines(context, repository, shard).await?;
    let mut unended = Vec::new();
    for timeline in &older {
        unended.push(read(context, repository, timeline, unended_tenants).await?);
    }
    // The tenants are listed last, so that one which another writer has just found is not taken to be deleted.
    let requested = Tick::now();
    let listing = context.members.shard(shard).with_retry_timeout(RETRY_TIMEOUT).tenants().await?;
    let names: BTreeSet<&str> = listing.tenants.iter().map(|tenant| tenant.name.as_str()).collect();
    let mut markers = Vec::new();
    for (timeline, (position, keys)) in older.iter().zip(unended) {
        let time_ms = listing.read_at_ms;
        for key in keys {
            if !names.contains(key.name.as_str()) && !context.board().exists_elsewhere(&key.name, shard) {
                markers.push(timeline.name(&Object::End(key, EndCause::Deleted, Moment { position, time_ms })));
            }
        }
    }
    let markers = stream::iter(markers).map(|name| async move { repository.mark(&name).await });
    markers.buffer_unordered(CONCURRENT_MARKERS).try_collect::<()>().await?;

    let timeline = Timeline {
        cluster: context.members.cluster().to_owned(),
        shard,
        // The new timeline must sort last, even if the shard's clock has gone back.
        started_ms: listing.read_at_ms.max(older.last().map_or(0, |last| last.started_ms + 1)),
        writer: context.options.writer.clone(),
    };
    let mut progress = ShardProgress {
        position: listing.view,
        last_view: listing.view,
        newest_view: listing.view,
        confirmed: requested,
        ..ShardProgress::default()
    };
    tenants::add(&mut progress, &listing.tenants, |name| lags.get(name).copied().unwrap_or(requested));
    tracing::info!("starting the timeline {timeline} at revision {}", listing.view.revision);
    Ok(Session::new(context, repository, timeline, progress))
}

fn unended_tenants(index: &TimelineIndex) -> (Position, Vec<TenantKey>) {
    let unended = index.tenants.iter().filter(|(_, tenant)| tenant.end.is_none());
    (last_view(index), unended.map(|(key, _)| key.clone()).collect())
}

/// Restarts the chains from which something else, such as a lifecycle rule of the bucket, has deleted an increment or a manifest.
pub(super) async fn audit(session: Arc<Session>) {
    let interval = AUDIT_INTERVAL
        .min(session.context.options.full_every / 2)
        .max(session.context.interval());
    loop {
        tokio::time::sleep(interval).await;
        let expected: Vec<_> = {
            let progress = session.progress();
            let intact = progress.tenants.values().filter(|tenant| tenant.has_intact_point());
            intact
                .map(|tenant| (tenant.key.clone(), tenant.generation(), progress.reach(tenant)))
                .collect()
        };
        // The other tasks report an unreachable repository.
        let Ok(summary) = read(&session.context, &session.repository, &session.timeline, summarize).await else {
            continue;
        };
        for (key, generation, reach) in expected {
            let coverages = summary.tenants.get(&key).map_or(&[][..], Vec::as_slice);
            if coverages.iter().any(|coverage| coverage.reach >= reach) {
                continue;
            }
            let abandoned = session.with_tenant(key.id, |tenant| {
                (tenant.generation() == generation).then(|| {
                    tenant.abandon_chain();
                    (tenant.point, tenant.first_seen) = (last_point(coverages), tenant.lag_start());
                })
            });
            if abandoned.flatten().is_some() {
                session.record_restart(&key.name, "objects of its chain have disappeared from the repository");
            }
        }
    }
}
