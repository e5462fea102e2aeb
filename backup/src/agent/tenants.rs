//! Notices the tenants that an increment adds and removes.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use kvfleet_api::backup::{Begin, ShardListing, TenantSummary};

use super::{
    departures::Departure,
    moves::{self, CONCURRENT_MARKERS, Locations},
    progress::{ShardProgress, TenantProgress},
    session::Session,
    ticks::Tick,
};
use crate::{
    error::Result,
    repository::names::{EndCause, Moment, TenantKey},
};

/// The sizes of the tenants are read again at this interval.
const LISTING_INTERVAL: Duration = Duration::from_secs(60);
/// The approximate length of an entry without its key, value and metadata.
const ENTRY_OVERHEAD_BYTES: u64 = 200;
/// A shard lists a tenant for a minute after it has left, so a session that is less far behind than this sees every move.
const DEPARTURE_VISIBILITY: Duration = Duration::from_secs(30);

/// Adds the new tenants of `begin` to the progress, and stores the end of those that it lacks. Must precede storing the increment, which
/// would otherwise count as a recovery point of a tenant that no longer exists.
pub(super) async fn reconcile(session: &Session, begin: &Begin) -> Result<()> {
    {
        let progress = session.progress();
        let is_recent = progress.listed.is_some_and(|listed| listed.elapsed() < LISTING_INTERVAL);
        // The writes may have ended because the tenants have become read-only.
        let has_become_idle = begin.from == begin.view && progress.listed_revision < begin.view.revision;
        if progress.tenants.keys().eq(&begin.tenants) && is_recent && !has_become_idle {
            return Ok(());
        }
    }
    // The listing is newer than the increment. A tenant that only the listing has is added with the next increment.
    let mut listing = session.shard.listing().await?;
    listing.tenants.retain(|tenant| begin.tenants.binary_search(&tenant.id).is_ok());
    let listed = &listing.tenants;
    let has_reused_id = {
        let progress = session.progress();
        let is_renamed = |tenant: &TenantSummary| progress.tenants.get(&tenant.id).is_some_and(|known| known.key.name != tenant.name);
        listed
            .iter()
            .any(|tenant| is_renamed(tenant) || progress.moved_ids.contains(&tenant.id))
    };
    if has_reused_id {
        return session.diverge().await;
    }
    session.verify_history(begin).await?;
    let is_new = |id| !session.progress().tenants.contains_key(&id);
    moves::mark_arrivals(&session.repository, &session.timeline, &listing, is_new).await?;
    moves::mark_origins(session, &listing).await?;
    let (ended, moment) = {
        let mut progress = session.progress();
        add(&mut progress, listed, |_| Tick::now());
        progress.listed_revision = listing.view.revision;
        progress.is_read_only = listing.details.values().map(|details| details.read_only).min();
        progress.left = listing.moves.left_ms.keys().cloned().collect();
        let missing = progress.tenants.iter().filter(|(id, _)| begin.tenants.binary_search(id).is_err());
        let ended: Vec<TenantKey> = missing.map(|(_, tenant)| tenant.key.clone()).collect();
        let position = progress.last_view;
        let time_ms = begin.read_at_ms;
        (ended, Moment { position, time_ms })
    };
    if ended.is_empty() {
        return Ok(());
    }
    let locations = Locations::around(&session.context, &listing).await;
    let ends = stream::iter(ended).map(|key| end(session, key, &listing, &locations, moment));
    ends.buffer_unordered(CONCURRENT_MARKERS).try_collect().await
}

/// Adds the tenants that are new, and updates the sizes of all. `first_seen` returns the time from which a new name's lag counts.
pub(super) fn add(progress: &mut ShardProgress, listed: &[TenantSummary], first_seen: impl Fn(&str) -> Tick) {
    for summary in listed {
        let tenant = progress.tenants.entry(summary.id).or_insert_with(|| {
            let name = summary.name.clone();
            let id = summary.id;
            TenantProgress::new(TenantKey { name, id }, first_seen(&summary.name))
        });
        tenant.keys = summary.keys;
        tenant.stream_bytes = summary.bytes.saturating_add(summary.keys.saturating_mul(ENTRY_OVERHEAD_BYTES));
    }
    progress.listed = Some(Tick::now());
}

async fn end(session: &Session, key: TenantKey, listing: &ShardListing, locations: &Locations, moment: Moment) -> Result<()> {
    let may_have_missed_move = {
        let progress = session.progress();
        locations.error.is_some() && (!progress.has_stored_point || progress.confirmed.elapsed() >= DEPARTURE_VISIBILITY)
    };
    let (cause, moment) = match locations.move_since(&key.name, moment.position) {
        Some(end) => (EndCause::Moved, end),
        None if moves::has_finished(listing, &key.name, moment.position) => (EndCause::Moved, moment),
        None if locations.is_served(&key.name) => (EndCause::Replaced, moment),
        // The tenant may be on the shard that does not respond. If it is not, a later review marks it as deleted.
        None if may_have_missed_move => (EndCause::Moved, moment),
        None => (EndCause::Deleted, moment),
    };
    moves::mark_end(&session.repository, &session.timeline, &key, cause, moment).await?;
    let lag_start = session.with_tenant(key.id, |tenant| tenant.lag_start()).unwrap_or_else(Tick::now);
    {
        let mut board = session.context.board();
        if cause == EndCause::Moved {
            let departure = Departure::new(lag_start, session.context.interval());
            board.departures.insert(key.name.clone(), departure);
            board.moves_seen += 1;
        } else {
            board.departures.remove(&key.name);
        }
    }
    session.progress().tenants.remove(&key.id);
    match cause {
        EndCause::Moved => tracing::info!("the tenant {} has left shard {}", key.name, session.timeline.shard),
        EndCause::Replaced => session.record_restart(&key.name, "it was restored, or deleted and created again"),
        EndCause::Deleted => tracing::info!("the tenant {} was deleted; its recovery points remain for the retention", key.name),
    }
    Ok(())
}
