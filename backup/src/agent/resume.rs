//! Opens the timeline of a shard from the repository's listing, or starts a new one.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
};

use futures::{StreamExt, TryStreamExt, stream};
use kvfleet_api::{backup::Position, moves::Origin};

use super::{
    context::Context,
    moves::{self, CONCURRENT_MARKERS, Locations},
    progress::{Chain, ShardProgress, TenantProgress},
    recipients,
    session::{NO_TENANT, RETRY_TIMEOUT, Session},
    settings,
    summary::{self, last_point, last_view, timelines},
    tenants,
    ticks::Tick,
};
use crate::{
    catalog::{Coverage, TimelineIndex},
    error::Result,
    repository::{
        Note, Repository,
        names::{EndCause, Moment, Object, TenantKey, Timeline},
        sha256,
    },
};

/// Continues the writer's newest timeline, or starts one if it has none.
pub(super) async fn resume(context: &Arc<Context>, repository: &Repository, shard: u32) -> Result<Arc<Session>> {
    let timelines = timelines(context, repository, shard).await?;
    let Some(timeline) = timelines
        .iter()
        .rfind(|timeline| timeline.writer == context.options.writer)
        .cloned()
    else {
        return start(context, repository, shard, &BTreeMap::new()).await;
    };
    let mut summary = Box::pin(summary::read(context, repository, &timeline, &timelines)).await?;
    let Some(position) = summary.position else {
        return start(context, repository, shard, &BTreeMap::new()).await;
    };
    let last_copy_ms = summary.tenants.values().flatten().map(|coverage| coverage.completed.time_ms).max();
    let requested_ms = full_request_ms(
        context,
        repository,
        &timeline,
        &summary.notes,
        last_copy_ms.unwrap_or(timeline.started_ms),
    )
    .await?;
    summary.unlisted_since_ms.inspect(|time_ms| context.board().record_point(*time_ms));
    let progress = ShardProgress {
        position,
        moved_ids: mem::take(&mut summary.moved_ids),
        origin_ids: mem::take(&mut summary.origin_ids),
        unscrubbed: mem::take(&mut summary.sample),
        damage_markers: mem::take(&mut summary.damage_markers),
        clock_offset_ms: summary.clock_offset_ms,
        recorded_shards: Note::last_shards(&summary.notes).map(|(_, count)| count),
        last_view: summary.last_view,
        newest_view: summary.newest_view,
        confirmed: Tick::from_unix_ms(summary.last_point_ms.unwrap_or(timeline.started_ms)),
        ..ShardProgress::default()
    };
    tracing::info!("resuming the timeline {timeline} at revision {}", position.revision);
    let session = Session::new(context, repository, timeline, progress);
    for (key, coverages) in &summary.tenants {
        // An agent that keeps failing during a tenant's first copy must not reset that tenant's lag.
        let first_seen_ms = summary
            .first_copies
            .get(&key.id)
            .map(|time_ms| session.timeline.started_ms.max(*time_ms));
        let tenant = TenantProgress::new(key.clone(), first_seen_ms.map_or_else(Tick::now, Tick::from_unix_ms));
        let mut tenant = resume_tenant(tenant, coverages, position, &summary.omissions);
        let gap = (tenant.chain.is_none() && !coverages.is_empty()).then(|| "its increments in the repository have a gap".to_owned());
        if let Some(cause) = summary.damage.get(&tenant.key.id).cloned().or(gap) {
            session.record_restart(&tenant.key.name, &cause);
            tenant.chain = None;
            tenant.damage = Some(cause);
        }
        if let Some(requested_ms) = requested_ms {
            tenant.request_full(requested_ms);
        }
        session.progress().tenants.insert(tenant.key.id, tenant);
        let mut board = context.board();
        for coverage in coverages {
            board.record_full(coverage.completed.time_ms);
            coverage.points.inspect(|(first, _)| board.record_point(first.time_ms));
        }
    }
    recipients::reconcile(&session, &summary).await?;
    settings::record_retention(context, repository, &session.timeline, &summary.notes).await?;
    Ok(session)
}

/// Returns the time up to which full copies are due by request. A request that `notes` lacks is stored with the time `at_ms`.
async fn full_request_ms(
    context: &Context,
    repository: &Repository,
    timeline: &Timeline,
    notes: &[Note],
    at_ms: u64,
) -> Result<Option<u64>> {
    let Some(value) = &context.options.full_request else {
        return Ok(context.options.full.then_some(at_ms));
    };
    let request = format!("{:.16}", sha256(value.as_bytes()));
    let last = notes.iter().rfind(|note| matches!(note, Note::FullRequested { .. }));
    if matches!(last, Some(Note::FullRequested { request: known, .. }) if *known == request) {
        return Ok(last.map(Note::at_ms));
    }
    let at_ms = at_ms.max(last.map_or(0, |last| last.at_ms() + 1));
    repository
        .mark(&timeline.name(&Object::Note(Note::FullRequested { at_ms, request })))
        .await?;
    Ok(Some(at_ms))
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
    let mut diverged = Vec::new();
    let mut last_ms = 0;
    for timeline in &older {
        let _slot = context.limits.indexes.acquire().await;
        let index = summary::load(repository, timeline).await?;
        unended.push(unended_tenants(&index));
        if timeline.writer == context.options.writer {
            last_ms = last_ms.max(index.last_point_ms(None).unwrap_or_default());
        } else if summary::other_writers(&older, &context.options.writer).contains(&timeline)
            && !summary::continues(context, &index).await?
        {
            diverged.push(timeline);
        }
    }
    // The tenants are listed last, so that one which another writer has just found is not taken to be deleted.
    let requested = Tick::now();
    let listing = context.members.shard(shard).with_retry_timeout(RETRY_TIMEOUT).listing().await?;
    let locations = if unended.iter().all(|(_, keys)| keys.is_empty()) {
        Locations::default()
    } else {
        Locations::around(context, &listing).await
    };
    let timeline = Timeline {
        cluster: context.members.cluster().to_owned(),
        shard,
        // The new timeline must sort last, even if the shard's clock has gone back.
        started_ms: listing
            .read_at_ms
            .max(last_ms)
            .max(older.last().map_or(0, |last| last.started_ms + 1)),
        writer: context.options.writer.clone(),
    };
    let mut ends = Vec::new();
    let previous = older.iter().rfind(|other| other.writer == timeline.writer);
    for (other, (position, keys)) in older.iter().zip(unended) {
        let time_ms = listing.read_at_ms;
        for (key, origin) in keys {
            let is_complete = Some(other) == previous && !moves::has_moved_after_loss(&listing, &key.name, origin);
            // The shard was emptied, removed and added again while no agent ran.
            if is_complete && let Some(end) = locations.move_since(&key.name, position) {
                ends.push((other.clone(), key, EndCause::Moved, end));
            } else if !locations.exists(&key.name) {
                // Another writer may still back up the tenant, from another copy of the cluster.
                let (timeline, key) = if other.writer == timeline.writer {
                    (other, key)
                } else {
                    (&timeline, TenantKey { id: NO_TENANT, ..key })
                };
                ends.push((timeline.clone(), key, EndCause::Deleted, Moment { position, time_ms }));
            }
        }
    }
    let markers =
        stream::iter(ends).map(|(timeline, key, cause, end)| async move { moves::mark_end(repository, &timeline, &key, cause, end).await });
    markers.buffer_unordered(CONCURRENT_MARKERS).try_collect::<()>().await?;
    moves::mark_arrivals(repository, &timeline, &listing, |_| true).await?;

    for other in diverged {
        summary::note_divergence(repository, &timeline, other).await?;
    }
    full_request_ms(context, repository, &timeline, &[], listing.read_at_ms.saturating_sub(1)).await?;
    if !context.options.recipients.is_empty() {
        recipients::record(context, repository, &timeline, listing.read_at_ms.saturating_sub(1)).await?;
    }
    settings::record_retention(context, repository, &timeline, &[]).await?;
    let mut progress = ShardProgress {
        position: listing.view,
        last_view: listing.view,
        newest_view: listing.view,
        confirmed: requested,
        left: listing.moves.left_ms.keys().cloned().collect(),
        ..ShardProgress::default()
    };
    tenants::add(&mut progress, &listing.tenants, |name| lags.get(name).copied().unwrap_or(requested));
    tracing::info!("starting the timeline {timeline} at revision {}", listing.view.revision);
    let session = Session::new(context, repository, timeline, progress);
    moves::mark_origins(&session, &listing).await?;
    Ok(session)
}

fn unended_tenants(index: &TimelineIndex) -> (Position, Vec<(TenantKey, Option<Origin>)>) {
    let unended = index.tenants.iter().filter(|(_, tenant)| tenant.end.is_none());
    (
        last_view(index),
        unended.map(|(key, tenant)| (key.clone(), tenant.origin)).collect(),
    )
}
