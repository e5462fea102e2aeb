//! Opens the repository, finds the shards, and keeps a session running for each.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kvfleet_api::backup::ClusterPeriod;
use tokio::{
    task::{AbortHandle, JoinSet},
    time::sleep,
};

use super::{audit, context::Context, fingerprints, increments, jobs, moves, resume, session::Session, settings, ticks::Tick};
use crate::{
    catalog::{self, RecordedSettings},
    clock,
    error::{Error, Reason, Result},
    members::Topology,
    prune::{PruneOptions, Pruned, prune},
    repository::{Access, Repository},
};

const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
const INCOMPLETE_DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds the rate of new timelines if members keep contradicting each other.
const NEW_TIMELINE_DELAY: Duration = Duration::from_secs(1);
const FIRST_PRUNE_DELAY: Duration = Duration::from_secs(15);
const EARLIER_CLUSTERS_DELAY: Duration = Duration::from_secs(2);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3_600);
const PRUNE_RETRY_DELAY: Duration = Duration::from_secs(300);

/// Returns when every shard has tried its last increment.
pub(super) async fn run(context: &Arc<Context>) -> Result<()> {
    let mut shards = JoinSet::new();
    let work = async {
        let (repository, expected_shards) = open(context).await?;
        let mut pruner = JoinSet::new();
        pruner.spawn(moves::review_regularly(Arc::clone(context), repository.clone()));
        if !context.options.once {
            pruner.spawn(list_earlier_clusters(Arc::clone(context), repository.clone()));
            pruner.spawn(prune_regularly(Arc::clone(context), repository.clone()));
        }
        let mut running = BTreeMap::new();
        for shard in 0..expected_shards {
            context.board().shards.entry(shard).or_default();
            running.insert(shard, shards.spawn(run_shard(Arc::clone(context), repository.clone(), shard)));
        }
        loop {
            let topology = context.members.discover().await;
            update_shards(context, &topology, &mut running, |shard| {
                shards.spawn(run_shard(Arc::clone(context), repository.clone(), shard))
            });
            while shards.try_join_next().is_some() {}
            let incomplete = topology.incomplete.as_ref();
            sleep(incomplete.map_or(DISCOVERY_INTERVAL, |_| INCOMPLETE_DISCOVERY_INTERVAL)).await;
        }
    };
    tokio::select! {
        result = work => return result,
        () = context.stopping() => {}
    }
    while shards.join_next().await.is_some() {}
    Ok(())
}

/// Returns the repository, and the result of [`settings::resolve`].
async fn open(context: &Context) -> Result<(Repository, u32)> {
    loop {
        match Box::pin(try_open(context)).await {
            Err(error) if context.options.once || error.reason == Reason::InvalidArgument => return Err(error),
            result => {
                context.board().repository_problem.record("opening the repository", &result);
                if result.is_ok() {
                    return result;
                }
            }
        }
        sleep(context.retry_delay()).await;
    }
}

async fn try_open(context: &Context) -> Result<(Repository, u32)> {
    let options = context.options.repository.clone();
    let opened = tokio::task::spawn_blocking(move || Repository::open(&options, Access::Create)).await;
    let repository = opened.unwrap_or_else(|error| Err(Error::internal(error.to_string())))?;
    // The status shows the requests that the repository retries.
    context.board().repository = Some(repository.clone());
    let shards = settings::resolve(context, &repository).await?;
    Ok((repository, shards))
}

/// A shard that has disappeared is forgotten only if it had no tenants. Otherwise their lag must keep growing.
fn update_shards(
    context: &Context,
    topology: &Topology,
    running: &mut BTreeMap<u32, AbortHandle>,
    mut spawn: impl FnMut(u32) -> AbortHandle,
) {
    let mut board = context.board();
    for shard in &topology.shards {
        board.shards.entry(*shard).or_default();
        running.entry(*shard).or_insert_with(|| spawn(*shard));
    }
    running.retain(|shard, task| {
        let progress = board.shards.get(shard).and_then(|entry| entry.progress.as_ref());
        let is_removed = !topology.shards.contains(shard) && progress.is_some_and(|progress| progress.lock().tenants.is_empty());
        if is_removed {
            task.abort();
            board.shards.remove(shard);
        }
        !is_removed
    });
    let result = topology.incomplete.clone().map_or(Ok(()), Err);
    board.discovery_problem.record("the discovery of the shards", &result);
    board.has_all_shards |= result.is_ok();
    board.log_second_copy();
}

async fn run_shard(context: Arc<Context>, repository: Repository, shard: u32) {
    // Set after a divergence, with the time from which each tenant's lag counts.
    let mut diverged: Option<BTreeMap<String, Tick>> = None;
    loop {
        let session = tokio::select! {
            session = Box::pin(open_timeline(&context, &repository, shard, diverged.as_ref())) => session,
            () = context.stopping() => return,
        };
        let mut main = JoinSet::new();
        let mut others = JoinSet::new();
        main.spawn(increments::run(Arc::clone(&session)));
        others.spawn(jobs::run(Arc::clone(&session)));
        others.spawn(fingerprints::run(Arc::clone(&session)));
        others.spawn(audit::run(Arc::clone(&session)));
        tokio::select! {
            _ = main.join_next() => return,
            () = session.diverged.notified() => {}
        }
        main.shutdown().await;
        others.shutdown().await;
        {
            let mut progress = session.progress();
            progress.has_stored_point = false;
            let lags = progress
                .tenants
                .values()
                .map(|tenant| (tenant.key.name.clone(), tenant.lag_start()));
            diverged = Some(lags.collect());
        }
        // A shard that was removed and added again had no tenants to lose.
        if diverged.as_ref().is_some_and(|lags| !lags.is_empty()) {
            context.board().record_restart(format!(
                "all tenants of shard {shard} need new full copies, because the shard has lost changes that the backup has; the earlier \
             recovery points remain in the timeline {}",
                session.timeline
            ));
        }
        sleep(NEW_TIMELINE_DELAY).await;
    }
}

async fn open_timeline(
    context: &Arc<Context>,
    repository: &Repository,
    shard: u32,
    diverged: Option<&BTreeMap<String, Tick>>,
) -> Arc<Session> {
    loop {
        let result = match diverged {
            Some(lags) => resume::start(context, repository, shard, lags).await,
            None => resume::resume(context, repository, shard).await,
        };
        if let Some(entry) = context.board().shards.get_mut(&shard) {
            entry
                .timeline_problem
                .record(format_args!("starting the backup of shard {shard}"), &result);
            if let Ok(session) = result {
                entry.progress = Some(session.progress.clone());
                return session;
            }
        }
        sleep(context.retry_delay()).await;
    }
}

async fn prune_regularly(context: Arc<Context>, repository: Repository) {
    let mut delay = FIRST_PRUNE_DELAY;
    loop {
        sleep(delay).await;
        let options = PruneOptions {
            now_ms: clock::now_ms(),
            dry_run: false,
            is_immediate: false,
        };
        let result = Box::pin(prune_backups(&context, &repository, options)).await;
        let mut board = context.board();
        board.prune_problem.record("pruning", &result);
        delay = result.as_ref().map_or(PRUNE_RETRY_DELAY, |_| PRUNE_INTERVAL);
        if let Ok(pruned) = result {
            tracing::info!(
                retired = pruned.retired,
                objects = pruned.objects,
                bytes = pruned.bytes,
                "pruned the repository"
            );
            // A first point may have been stored after the repository was listed.
            let recent = board.earliest_point_ms.filter(|time_ms| *time_ms >= options.now_ms);
            board.earliest_point_ms = pruned.earliest_point_ms.or(recent);
        }
    }
}

/// Prunes the backup of each writer by its own retention.
async fn prune_backups(context: &Context, repository: &Repository, options: PruneOptions) -> Result<Pruned> {
    let cluster = context.members.cluster();
    let own = context.options.writer.as_str();
    let recorded = RecordedSettings::read(repository, cluster).await?;
    let retention_of = |writer: &str| context.options.retention.filter(|_| writer == own).or(recorded.retention(writer));
    for writer in recorded.writers() {
        match retention_of(writer) {
            Some(_) => {}
            None if writer == own => {
                return Err(Error::invalid(
                    "nothing is pruned, because the backup has not recorded its retention; restart the agent with --retention",
                ));
            }
            None => tracing::warn!(
                "the backup of the writer {writer} is not pruned, because it has not recorded its retention; upgrade its agent, or run \
                 `kvbackup prune --writer {writer} --retention DURATION`"
            ),
        }
    }
    prune(repository, cluster, retention_of, options).await
}

/// Checks them again at growing intervals, because a running cluster seems to have ended until its next recovery point.
async fn list_earlier_clusters(context: Arc<Context>, repository: Repository) {
    let mut delay = EARLIER_CLUSTERS_DELAY;
    let mut candidates = None::<Vec<String>>;
    while candidates.as_ref().is_none_or(|candidates| !candidates.is_empty()) {
        sleep(delay).await;
        delay = (delay * 8).min(PRUNE_INTERVAL);
        match Box::pin(earlier_clusters(&repository, context.members.cluster(), candidates.clone())).await {
            Ok(periods) => {
                candidates = Some(periods.iter().map(|period| period.cluster_id.clone()).collect());
                context.board().earlier_clusters = Some(periods);
            }
            // The other tasks report an unreachable repository.
            Err(error) => tracing::debug!("cannot list the other clusters: {error}"),
        }
    }
}

async fn earlier_clusters(repository: &Repository, own: &str, candidates: Option<Vec<String>>) -> Result<Vec<ClusterPeriod>> {
    let mut candidates = match candidates {
        Some(candidates) => candidates,
        None => catalog::clusters(repository).await?,
    };
    candidates.retain(|id| id != own);
    if candidates.is_empty() {
        return Ok(Vec::new());
    }
    let started_ms = catalog::timelines(repository, own)
        .await?
        .iter()
        .map(|timeline| timeline.started_ms)
        .min();
    catalog::earlier_clusters(repository, &candidates, started_ms.unwrap_or_else(clock::now_ms), |_| true).await
}
