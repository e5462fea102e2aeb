//! Schedules the resync of each cluster: promptly after a Tenant is deleted or the cluster changes, and periodically otherwise.
//!
//! Clusters are resynced concurrently, so that slow members of one do not delay the others.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, channel::mpsc::UnboundedReceiver, future::BoxFuture, stream::FuturesUnordered};

use super::{
    cluster_filter::ClusterFilter,
    compare::{ResyncResult, poll_applied, resync_cluster},
};
use crate::{
    error::chain,
    runtime::{caches::triggers::ClusterChange, key::Key},
    tenant::{observe::applied::ShardKey, shared::SharedState},
};

/// Resync intervals: active after a resync that failed or found a change, idle after one that found none.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(10);
const IDLE_INTERVAL: Duration = Duration::from_secs(20);
/// Interval for starting due resyncs, and for polling the applied revisions of shards that Tenants wait for.
const TICK: Duration = Duration::from_millis(500);
/// Maximum number of resyncs started per tick. All are due at startup; the limit spreads them out, and they stay spread.
const MAX_PER_TICK: usize = 32;

/// A background task. At most one instance of each is in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Task {
    /// Compare the tenants that a cluster stores with its Tenants.
    Resync(Key),
    /// Check whether every member has applied the revisions that Tenants wait for.
    PollApplied(ShardKey),
    /// Delete the RoleBindings of namespaces without Tenants.
    RemoveBindings,
}

/// The priority of a resync. In a large fleet the periodic ones are always overdue, and must not delay one that follows a change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Due {
    is_periodic: bool,
    at: Instant,
}

struct Scheduler<'a> {
    shared: &'a SharedState,
    running: FuturesUnordered<BoxFuture<'a, (Task, Option<ResyncResult>)>>,
    in_flight: HashSet<Task>,
    /// Time of each cluster's next resync. Many simultaneous Tenant deletions cause at most one resync per tick.
    due: HashMap<Key, Due>,
    /// The fingerprint of each cluster's signing key at its last resync.
    signers: HashMap<Key, String>,
}

/// Runs the scheduler until the future is dropped.
pub async fn run(shared: &SharedState, mut changes: UnboundedReceiver<ClusterChange>) {
    let caches = &shared.context.caches;
    // Until the caches have synced, clusters and pods would appear to be missing. Changes stay queued meanwhile.
    caches.wait_for_sync().await;
    let mut tick = interval(TICK);
    let mut cleanup = interval(ACTIVE_INTERVAL);
    let mut filter = ClusterFilter::default();
    let mut scheduler = Scheduler {
        shared,
        running: FuturesUnordered::new(),
        in_flight: HashSet::new(),
        due: HashMap::new(),
        signers: HashMap::new(),
    };
    loop {
        tokio::select! {
            _ = tick.tick() => scheduler.tick(),
            _ = cleanup.tick() => {
                shared.dirty_secrets.lock().retain(|tenant| caches.has_tenant(tenant));
                shared.password_secrets.lock().retain(|tenant, _| caches.has_tenant(tenant));
                scheduler.start(Task::RemoveBindings);
            }
            change = changes.next() => match change {
                Some(ClusterChange::Cluster(cluster)) if !filter.handle_change(shared, &cluster) => {}
                // Anyone can reference any number of nonexistent clusters, so these must not be scheduled.
                Some(ClusterChange::TenantDeleted(cluster)) if caches.cluster(&cluster).is_none() => {}
                Some(ClusterChange::Cluster(cluster) | ClusterChange::TenantDeleted(cluster)) => scheduler.schedule(cluster, Duration::ZERO),
                None => return,
            },
            Some((task, result)) = scheduler.running.next(), if !scheduler.running.is_empty() => scheduler.finish(task, result),
        }
    }
}

fn interval(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}

/// Selects the resyncs for one tick, round-robin over namespaces: the first of each, then the second of each, and so on.
fn next_batch<'a>(due: impl Iterator<Item = (&'a Key, &'a Due)>) -> Vec<Key> {
    let mut due: Vec<_> = due.collect();
    due.sort_unstable_by_key(|&(cluster, due)| (&cluster.0, due));
    let namespaces = due.chunk_by(|(one, _), (other, _)| one.0 == other.0);
    let mut ranked: Vec<_> = namespaces.flat_map(|own| own.iter().copied().enumerate()).collect();
    ranked.sort_unstable_by_key(|&(rank, (_, due))| (rank, due));
    ranked
        .into_iter()
        .take(MAX_PER_TICK)
        .map(|(_, (cluster, _))| cluster.clone())
        .collect()
}

impl Scheduler<'_> {
    /// Schedules a resync of the cluster within `delay`.
    fn schedule(&mut self, cluster: Key, delay: Duration) {
        let latest = Due {
            is_periodic: !delay.is_zero(),
            at: Instant::now() + delay,
        };
        let due = self.due.entry(cluster).or_insert(latest);
        *due = latest.min(*due);
    }

    fn tick(&mut self) {
        let now = Instant::now();
        let is_due = |(cluster, due): &(&Key, &Due)| due.at <= now && !self.in_flight.contains(&Task::Resync((*cluster).clone()));
        for cluster in next_batch(self.due.iter().filter(is_due)) {
            self.due.remove(&cluster);
            self.start(Task::Resync(cluster));
        }
        for shard in self.shared.waiters.shards() {
            self.start(Task::PollApplied(shard));
        }
    }

    /// Starts the task unless it is already in flight.
    fn start(&mut self, task: Task) {
        if self.in_flight.insert(task.clone()) {
            self.running.push(run_task(self.shared, task).boxed());
        }
    }

    fn finish(&mut self, task: Task, result: Option<ResyncResult>) {
        self.in_flight.remove(&task);
        let Task::Resync(cluster) = task else { return };
        let context = &self.shared.context;
        if context.caches.cluster(&cluster).is_none() {
            self.signers.remove(&cluster);
            self.shared.signers.forget(&cluster);
            return self.shared.forget(&cluster);
        }
        let Some(ResyncResult { has_changes, signer }) = result else {
            self.shared.stats.forget(&cluster);
            return self.schedule(cluster, ACTIVE_INTERVAL);
        };
        // Reissue the tokens if the signing key has changed.
        if let Some(signer) = signer
            && self
                .signers
                .insert(cluster.clone(), signer.clone())
                .is_some_and(|before| before != signer)
        {
            self.shared.requeue_tenants(&cluster, None);
        }
        self.schedule(cluster, if has_changes { ACTIVE_INTERVAL } else { IDLE_INTERVAL });
    }
}

async fn run_task(shared: &SharedState, task: Task) -> (Task, Option<ResyncResult>) {
    match &task {
        Task::Resync(cluster) => match resync_cluster(shared, cluster).await {
            Ok(result) => return (task, result),
            Err(error) => {
                tracing::debug!(namespace = cluster.0, name = cluster.1, error = %chain(&error), "cannot resync the cluster's tenants")
            }
        },
        Task::PollApplied(shard) => poll_applied(shared, shard).await,
        Task::RemoveBindings => shared.bindings.remove_unused().await,
    }
    (task, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_with_many_clusters_does_not_starve_others() {
        let now = Instant::now();
        let other = ("other".to_owned(), "prod".to_owned());
        let periodic = |at| Due { is_periodic: true, at };
        let mut due: HashMap<_, _> = (0..1_000)
            .map(|number| (("apps".to_owned(), number.to_string()), periodic(now)))
            .collect();
        due.insert(other.clone(), periodic(now + TICK));
        let first = next_batch(due.iter());
        assert_eq!((first.len(), &first[1]), (MAX_PER_TICK, &other));
        due.get_mut(&other).unwrap().is_periodic = false;
        assert_eq!(next_batch(due.iter())[0], other, "a change has priority");
    }
}
