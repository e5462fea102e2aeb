//! Follows the tenants that move between shards. The source forgets a tenant after its move, so the other shards are asked for it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use kvfleet_api::{
    backup::{Position, ShardListing},
    moves::Origin,
};
use tokio::time::{sleep, timeout};

use super::{
    context::Context,
    departures::{Departure, Departures},
    session::{RETRY_TIMEOUT, Session},
    summary,
    ticks::Tick,
};
use crate::{
    catalog::{self, TimelineIndex},
    error::{Error, Result},
    repository::{
        Repository,
        names::{EndCause, Moment, Object, TenantKey, Timeline},
    },
};

pub(super) const CONCURRENT_MARKERS: usize = 8;
/// Bounds the time for which one shard delays the backup of another.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);
const INTERVALS_PER_REVIEW: u32 = 12;

/// The tenants of the cluster.
#[derive(Default)]
pub(super) struct Locations {
    names: BTreeSet<String>,
    /// The time of each tenant's last move, which may not be committed yet.
    moved_ms: BTreeMap<String, u64>,
    /// The tenants that have come from another shard, also if they have been restored since.
    arrived: BTreeSet<String>,
    /// The highest revisions of the remembered moves. A tenant's revisions grow across its moves.
    finished: BTreeMap<String, u64>,
    committed: BTreeMap<String, u64>,
    has_departures: bool,
    /// Set if a shard was not read. It then counts with the tenants that its session knows.
    pub(super) error: Option<Error>,
}

impl Locations {
    /// Adds the other shards to a listing. They are read after it, so a tenant that has moved away is found.
    pub(super) async fn around(context: &Context, own: &ShardListing) -> Self {
        let mut locations = Locations::default();
        locations.add(own);
        locations.read(context, Some(own.shard)).await;
        locations
    }

    async fn read(&mut self, context: &Context, except: Option<u32>) {
        let topology = context.members.topology();
        self.error = self.error.take().or_else(|| topology.incomplete.clone());
        let mut listings = Vec::new();
        let numbers: Vec<u32> = topology.shards.iter().copied().filter(|number| Some(*number) != except).collect();
        for number in &numbers {
            let shard = context.members.shard(*number).with_retry_timeout(RETRY_TIMEOUT);
            listings.push(async move { timeout(LISTING_TIMEOUT, shard.listing()).await.map_err(|_| shard.no_member())? });
        }
        for (number, listing) in numbers.into_iter().zip(join_all(listings).await) {
            match listing {
                Ok(listing) => self.add(&listing),
                Err(failed) => {
                    self.names.extend(context.board().tenant_names(number));
                    self.error = Some(failed.error);
                }
            }
        }
    }

    fn add(&mut self, listing: &ShardListing) {
        self.names.extend(listing.tenants.iter().map(|tenant| tenant.name.clone()));
        let moves = &listing.moves;
        self.has_departures |= !moves.left_ms.is_empty();
        self.arrived.extend(moves.counts.keys().cloned());
        // A shard that the tenant has left again does not know what became of it.
        let mut committed = moves.committed.clone();
        committed.retain(|name, revision| moves.finished.get(name) < Some(revision));
        for (all, own) in [(&mut self.finished, &moves.finished), (&mut self.committed, &committed)] {
            for (name, revision) in own {
                let highest = all.entry(name.clone()).or_default();
                *highest = (*revision).max(*highest);
            }
        }
        // A view of the same millisecond may still have had the tenant.
        let departures = moves.left_ms.iter().map(|(name, at_ms)| (name, at_ms.saturating_add(1)));
        for (name, at_ms) in departures.chain(moves.arrived_ms.iter().map(|(name, at_ms)| (name, *at_ms))) {
            let moved_ms = self.moved_ms.entry(name.clone()).or_default();
            *moved_ms = at_ms.max(*moved_ms);
        }
    }

    /// Whether a shard has the tenant, or the rows that it has left behind.
    pub(super) fn exists(&self, name: &str) -> bool {
        self.is_served(name) || self.moved_ms.contains_key(name)
    }

    pub(super) fn is_served(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Returns the end of a storage id that existed at `position`, if its tenant has moved since.
    pub(super) fn move_since(&self, name: &str, position: Position) -> Option<Moment> {
        let time_ms = *self.moved_ms.get(name)?;
        (time_ms > position.time_ms).then_some(Moment { position, time_ms })
    }

    /// Returns what became of a tenant that left its shard after `position`, and that no session has found since.
    fn fate(&self, name: &str, position: Position, source: SourceShard) -> Fate {
        let is_later = |revisions: &BTreeMap<String, u64>| revisions.get(name) > Some(&position.revision);
        if self.moved_ms.contains_key(name) || self.arrived.contains(name) {
            return Fate::Exists;
        }
        let has_left = is_later(&self.finished) || source == SourceShard::Removed;
        match (is_later(&self.committed), self.is_served(name)) {
            (true, true) => Fate::Ended(EndCause::Replaced),
            (false, true) => Fate::Lost,
            (false, false) if has_left => Fate::Lost,
            (_, false) => Fate::Ended(EndCause::Deleted),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceShard {
    Running,
    Removed,
}

enum Fate {
    Exists,
    Ended(EndCause),
    /// No shard remembers its arrival.
    Lost,
}

/// Whether the shard remembers that the tenant moved away after `position`.
pub(super) fn has_finished(listing: &ShardListing, name: &str, position: Position) -> bool {
    listing.moves.finished.get(name) > Some(&position.revision)
}

/// Whether the tenant's last move came after the loss that has ended the shard's previous timeline, and so lacks the lost writes. It has
/// then left the shard's current log, or has been copied to it a second time. `known` is its origin in that timeline.
pub(super) fn has_moved_after_loss(listing: &ShardListing, name: &str, known: Option<Origin>) -> bool {
    let moves = &listing.moves;
    let is_served = listing.tenants.iter().any(|tenant| tenant.name == name);
    if is_served {
        moves.arrived_ms.contains_key(name) && known.is_some_and(|known| moves.counts.get(name) == Some(&known.moves))
    } else {
        moves.left_ms.contains_key(name) || moves.finished.contains_key(name)
    }
}

/// Stores the end of a storage id.
pub(super) async fn mark_end(repository: &Repository, timeline: &Timeline, key: &TenantKey, cause: EndCause, moment: Moment) -> Result<()> {
    repository.mark(&timeline.name(&Object::End(key.clone(), cause, moment))).await
}

/// Stores the names of the storage ids that a move has created, so that a restore finds their earlier chains before they have a copy.
pub(super) async fn mark_arrivals(
    repository: &Repository,
    timeline: &Timeline,
    listing: &ShardListing,
    is_new: impl Fn(u32) -> bool,
) -> Result<()> {
    let mut markers = Vec::new();
    for tenant in &listing.tenants {
        let arrived_ms = listing.moves.arrived_ms.get(&tenant.name);
        if let Some(at_ms) = arrived_ms
            && is_new(tenant.id)
        {
            let name = tenant.name.clone();
            let id = tenant.id;
            markers.push(timeline.name(&Object::Arrived(TenantKey { name, id }, *at_ms)));
        }
    }
    let markers = stream::iter(markers).map(|name| async move { repository.mark(&name).await });
    markers.buffer_unordered(CONCURRENT_MARKERS).try_collect().await
}

/// Stores the identity of each storage id that lacks one, so that a reader can compare two copies of a tenant.
pub(super) async fn mark_origins(session: &Session, listing: &ShardListing) -> Result<()> {
    let mut markers = Vec::new();
    let mut ids = BTreeSet::new();
    for tenant in &listing.tenants {
        let key = TenantKey {
            name: tenant.name.clone(),
            id: tenant.id,
        };
        let origin = listing.details.get(&key.name).and_then(|details| details.origin);
        let Some(origin) = origin.filter(|origin| *origin != key.implied_origin(session.timeline.shard)) else {
            continue;
        };
        ids.insert(key.id);
        if !session.progress().origin_ids.contains(&key.id) {
            markers.push(session.timeline.name(&Object::Origin(key, origin)));
        }
    }
    let markers = stream::iter(markers).map(|name| async move { session.repository.mark(&name).await });
    markers.buffer_unordered(CONCURRENT_MARKERS).try_collect::<()>().await?;
    session.progress().origin_ids = ids;
    Ok(())
}

/// Reviews the repository at the start, and after moves.
pub(super) async fn review_regularly(context: Arc<Context>, repository: Repository) {
    loop {
        let (requested, is_due) = {
            let board = context.board();
            let has_all_sessions = board.has_all_shards && board.shards.values().all(|entry| entry.progress.is_some());
            (board.moves_seen, has_all_sessions && board.moves_reviewed != Some(board.moves_seen))
        };
        if !is_due {
            sleep(context.retry_delay() / 5).await;
            continue;
        }
        let result = Box::pin(review(&context, &repository)).await;
        {
            let mut board = context.board();
            board.review_problem.record("the review of moved tenants", &result);
            if let Ok(review) = &result {
                board.has_reviewed = true;
                // The review may have missed a tenant that left meanwhile.
                if board.moves_seen == requested {
                    board.departures.retain(|name, _| review.unfound.contains_key(name));
                }
                for (name, departure) in &review.unfound {
                    board.departures.entry(name.clone()).or_insert(*departure);
                }
                // A single run does not wait for the end of a move.
                if context.options.once || (review.unfound.is_empty() && !review.has_unfinished_moves) {
                    board.moves_reviewed = Some(requested);
                }
            }
        }
        if !context.options.once || result.is_err() {
            sleep(result.map_or(context.retry_delay(), |_| context.interval() * INTERVALS_PER_REVIEW)).await;
        }
    }
}

#[derive(Default)]
struct Review {
    /// The tenants that have moved, are not deleted, and are not served by any known shard.
    unfound: Departures,
    has_unfinished_moves: bool,
}

/// Stores the ends that no session sees: of the tenants that moved from a shard which was removed while no agent ran, and of those that
/// were deleted before the session of their new shard found them.
async fn review(context: &Context, repository: &Repository) -> Result<Review> {
    let mut timelines = catalog::timelines(repository, context.members.cluster()).await?;
    timelines.retain(|timeline| timeline.writer == context.options.writer);
    timelines.sort();
    let newest: BTreeMap<u32, Timeline> = timelines.into_iter().map(|timeline| (timeline.shard, timeline)).collect();
    if newest.keys().all(|shard| *shard == 0) && !context.board().has_moves() {
        return Ok(Review::default());
    }
    let mut stranded = Vec::new();
    let mut last_ends = BTreeMap::new();
    for timeline in newest.values() {
        let _slot = context.limits.indexes.acquire().await;
        let is_removed = !context.board().shards.contains_key(&timeline.shard);
        let index = if is_removed {
            summary::load(repository, timeline).await?
        } else {
            TimelineIndex::load_tenants(repository, timeline).await?
        };
        let position = summary::last_view(&index);
        for (key, tenant) in index.tenants {
            if is_removed && tenant.end.is_none() {
                stranded.push((timeline, key.clone(), position));
            }
            // A tenant that was created again does not continue a move.
            if tenant.end.is_none() && !tenant.has_arrived() {
                continue;
            }
            let last = last_ends.entry(key.name.clone()).or_insert(None);
            let end_ms = tenant.end.map_or(u64::MAX, |(_, end)| end.time_ms);
            *last = Some((end_ms, tenant.end, timeline, key)).max(last.take());
        }
    }
    last_ends.retain(|_, last| matches!(last, Some((_, Some((EndCause::Moved, _)), ..))));
    if stranded.is_empty() && last_ends.is_empty() {
        return Ok(Review::default());
    }
    // One pass misses a tenant that moves between the reads of its two shards.
    let mut locations = Locations::default();
    for _ in 0..2 {
        context.members.discover().await;
        locations.read(context, None).await;
    }
    locations.error.take().map_or(Ok(()), Err)?;
    for (timeline, key, position) in stranded {
        // Any other tenant keeps its chain, because the shard may be lost rather than removed.
        if let Some(end) = locations.move_since(&key.name, position)
            && !context.members.topology().shards.contains(&timeline.shard)
        {
            mark_end(repository, timeline, &key, EndCause::Moved, end).await?;
        }
    }
    let mut unfound = Departures::new();
    for last in last_ends.into_values() {
        let Some((_, Some((_, end)), timeline, key)) = last else { continue };
        let name = &key.name;
        let source = if context.members.topology().shards.contains(&timeline.shard) {
            SourceShard::Running
        } else {
            SourceShard::Removed
        };
        match locations.fate(name, end.position, source) {
            Fate::Exists => {}
            Fate::Lost => tracing::warn!("the tenant {name} has moved, but no shard that the agent knows remembers its arrival"),
            Fate::Ended(cause) => {
                let time_ms = end.time_ms + 1;
                mark_end(repository, timeline, &key, cause, Moment { time_ms, ..end }).await?;
                if cause == EndCause::Deleted {
                    tracing::warn!("no shard has the tenant {name}, so it counts as deleted; if it exists, add its shard to --member");
                }
                continue;
            }
        }
        if !locations.is_served(name) {
            let lag_start = Tick::from_unix_ms(end.position.time_ms);
            unfound.insert(name.clone(), Departure::new(lag_start, context.interval()));
        }
    }
    Ok(Review {
        unfound,
        has_unfinished_moves: locations.has_departures,
    })
}
