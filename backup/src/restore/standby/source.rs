//! Observes the backup. New increments are listed every second, and everything else when it is needed.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, future::join_all};
use tokio::time::{sleep, timeout};

use super::{
    context::Context,
    inventory::Inventory,
    state::{FORCE_TIMEOUT, Failed, FollowedTimeline, Mode, State},
};
use crate::{
    catalog::{Scope, TimelineIndex},
    error::{Error, Reason, Result},
    findings::Findings,
    repository::{Repository, names::Timeline},
};

const INCREMENT_INTERVAL: Duration = Duration::from_secs(1);
const INVENTORY_INTERVAL: Duration = Duration::from_secs(60);
/// While inventories are requested without a break, the pause grows by the first duration, up to the second.
const INVENTORY_PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(15));
/// Damage that remains is marked again after this many inventories, because writing the marker may have failed.
const MARK_EVERY: u64 = 40;
/// A probe downloads the smallest of this many objects.
const PROBE_CANDIDATES: usize = 500;

/// Returns only an error that no retry can fix.
pub(super) async fn watch(context: &Context<'_>) -> Error {
    let is_forced = context.options.mode == Mode::Force;
    let error = tokio::select! {
        error = Box::pin(read_inventories(context)) => error,
        error = wait_for_silence(context), if is_forced => error,
        never = list_increments(context), if !is_forced => match never {},
    };
    if error.reason == Reason::InvalidArgument {
        return error;
    }
    tracing::warn!("promoting the tenants as they are loaded: {error}");
    context.stop_reading();
    context.change().inventory_error = Some(error);
    context.change().is_source_abandoned = true;
    std::future::pending().await
}

async fn read_inventories(context: &Context<'_>) -> Error {
    if let Err(error) = (context.options.connect)(Findings::default())
        && error.reason == Reason::InvalidArgument
    {
        return error;
    }
    // The stages decide which increments are needed.
    context.wait_until(|state| state.discovery.is_some()).await;
    let findings = Findings::default();
    let mut marked = BTreeSet::new();
    let mut failed = None;
    let mut pause = Duration::ZERO;
    let is_forced = context.options.mode == Mode::Force;
    loop {
        let started = Instant::now();
        match read_inventory(context, &findings).await {
            Ok(inventory) => {
                let damage = confirmed_damage(&context.state(), &inventory);
                let backup = inventory.backup.clone();
                set_inventory(&mut context.change(), inventory);
                if context.state().inventories.is_multiple_of(MARK_EVERY) {
                    marked.clear();
                }
                let new = damage.iter().filter(|error| marked.insert(error.message.clone()));
                new.for_each(|error| findings.record(error));
                // This returns its argument, and logs its own failure.
                let _ = backup.mark_damage(Ok(())).await;
                findings.clear_damage();
                failed = None;
            }
            Err(error) => {
                let repeated = Failed::after(failed, error.clone());
                if error.reason == Reason::InvalidArgument || (is_forced && repeated.is_final()) {
                    return error;
                }
                failed = Some(repeated);
                context.change().inventory_error = Some(error);
                context.change().request_inventory();
            }
        }
        pause = INVENTORY_PAUSE.1.min(pause + INVENTORY_PAUSE.0);
        sleep(pause.max(started.elapsed().min(INVENTORY_PAUSE.1))).await;
        if context.state().inventory_requested.is_none() {
            pause = Duration::ZERO;
        }
        let is_due = || !is_forced && started.elapsed() >= INVENTORY_INTERVAL;
        context.wait_until(|state| state.inventory_requested.is_some() || is_due()).await;
    }
}

async fn read_inventory(context: &Context<'_>, findings: &Findings) -> Result<Inventory> {
    let mut source = (context.options.connect)(findings.clone())?;
    let mut scope = Scope::default();
    {
        let state = context.state();
        for point in state.stages().map(|stage| stage.point()) {
            let oldest = scope.positions.entry(point.timeline.clone()).or_insert(point.position);
            *oldest = point.position.min(*oldest);
        }
        // A repository that works keeps its connections and its temporary credentials.
        if let (Some(repository), None) = (repository(&state), &state.inventory_error) {
            source.repository = repository;
        }
    }
    Inventory::read(source, context.options.selection, &scope).await
}

fn repository(state: &State) -> Option<Repository> {
    Some(state.inventory.as_ref()?.backup.source.repository.clone())
}

fn set_inventory(state: &mut State, inventory: Inventory) {
    let followed = |index: &TimelineIndex| {
        let conflicts = index.conflicts();
        let index = index.clone();
        let error = None;
        (index.timeline.clone(), FollowedTimeline { index, conflicts, error })
    };
    state.timelines = inventory.backup.catalog.timelines.iter().map(followed).collect();
    for name in inventory.tenants.keys() {
        state.tenants.entry(name.clone()).or_default();
    }
    state.inventories += 1;
    state.inventory = Some(inventory);
    state.inventory_error = None;
    state.inventory_requested = None;
}

/// Returns the damage that was found again after a new listing. An outdated listing can name a pruned object, or lack a new one.
fn confirmed_damage(state: &State, next: &Inventory) -> Vec<Error> {
    let gaps = next.tenants.iter().filter_map(|(name, newest)| {
        let error = newest.as_ref().err()?;
        (state.newest(name)?.as_ref().err()? == error).then_some(error)
    });
    let failures = state.tenants.values().flat_map(|tenant| {
        let unreadable = tenant.unreadable.as_ref().map(|(_, failed)| failed);
        tenant.failed.iter().chain(&tenant.failed_verification).chain(unreadable)
    });
    let listed = state.inventory.as_ref().map(|inventory| inventory.started);
    let repeated = failures.filter(|failed| failed.error.object.is_some() && Some(failed.first) < listed && listed < Some(failed.last));
    let errors = gaps.chain(repeated.map(|failed| &failed.error));
    errors
        .filter(|error| matches!(error.reason, Reason::Damaged | Reason::WrongKey))
        .cloned()
        .collect()
}

async fn list_increments(context: &Context<'_>) -> Infallible {
    loop {
        let next = sleep(INCREMENT_INTERVAL);
        let repository = repository(&context.state());
        let timelines: Vec<_> = context.state().timelines.keys().cloned().collect();
        if let Some(repository) = repository {
            join_all(timelines.iter().map(|timeline| extend(context, &repository, timeline))).await;
        }
        next.await;
    }
}

async fn extend(context: &Context<'_>, repository: &Repository, timeline: &Timeline) {
    let last_of = |followed: &FollowedTimeline| followed.index.increments.last().map(|increment| increment.id);
    let last = context.state().timelines.get(timeline).and_then(last_of);
    let listed = TimelineIndex::list_later(repository, timeline, last).await;
    let mut state = context.change();
    // An inventory may have replaced the index.
    let Some(followed) = state.timelines.get_mut(timeline).filter(|followed| last_of(followed) == last) else {
        return;
    };
    followed.error = listed.as_ref().err().cloned();
    let Some(increments) = listed.ok().filter(|increments| !increments.is_empty()) else {
        return;
    };
    followed.index.append(increments);
    followed.conflicts = followed.index.conflicts();
    // No round reads these increments, so none would notice a new tenant.
    if state.stages().all(|stage| stage.point().timeline.shard != timeline.shard) {
        state.request_inventory();
    }
}

/// Returns once the repository has not responded for [`FORCE_TIMEOUT`]. A large backup may take longer than that to read.
async fn wait_for_silence(context: &Context<'_>) -> Error {
    loop {
        let mut cause = None;
        let response = timeout(FORCE_TIMEOUT, async {
            while let Err(error) = probe(context).await {
                cause = Some(error);
                sleep(INCREMENT_INTERVAL).await;
            }
        });
        if response.await.is_err() {
            let message = format!("the repository has not responded for {} s", FORCE_TIMEOUT.as_secs());
            return cause.unwrap_or(Error::new(Reason::RepositoryUnreachable, message));
        }
        sleep(INCREMENT_INTERVAL).await;
    }
}

/// Lists and downloads, because either can fail alone.
async fn probe(context: &Context<'_>) -> Result<()> {
    let known = repository(&context.state());
    let repository = known.map_or_else(
        || (context.options.connect)(Findings::default()).map(|source| source.repository),
        Ok,
    )?;
    let objects: Vec<_> = repository
        .list(&context.options.source_cluster())
        .take(PROBE_CANDIDATES)
        .try_collect()
        .await?;
    match objects.iter().filter(|object| object.bytes > 0).min_by_key(|object| object.bytes) {
        Some(smallest) => repository.get(&smallest.name).await.map(drop),
        None => Ok(()),
    }
}
