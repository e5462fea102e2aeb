//! The controller of KvClusters: fetch, validate, build, apply, status.
//!
//! In: changes of a KvCluster or of anything made for it, and time. Out: its objects, its formed group, its status. What a step cannot do
//! is a finding for the last one: status and the primary's label follow the members whatever else is wrong. Absent: failover, which needs
//! no operator, and finalizers: a KvCluster goes by owner references.

mod apply;
mod steady_state;
mod decide;
mod execute;
#[cfg(test)]
pub(crate) mod fixtures;
mod reconcile_state;
mod objects;
mod observe;
mod outcome;
mod poll_interval;
mod plan;
mod simulator;
pub mod preview;
mod runnable;
mod spec_hash;
mod shard;
mod shards;
mod notation;
mod status;
mod stop_all;
mod validate;
mod window;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kube::ResourceExt;
use kvfleet_crds::{KvCluster, KvClusterStatus, cluster::Formation};

use self::{
    steady_state::SteadyState,
    reconcile_state::ReconcileState,
    observe::{Observed, members::is_level_raise_pending},
    outcome::Outcome,
    poll_interval::PollInterval,
    plan::Step,
    shard::shard,
    shards::Shards,
};
use crate::{
    error::{Error, ErrorKind, chain},
    runtime::{
        context::Context,
        controller::{self, Reconciler},
        object_state::ObjectState,
        triggers::Queues,
    },
};

/// What is remembered of a cluster.
#[derive(Default)]
struct ClusterState {
    shards: Shards,
    /// Set while it is well.
    steady: Option<SteadyState>,
    /// Since when it has waited without a change.
    waiting_since: Option<Instant>,
}

struct ClusterReconciler {
    context: Arc<Context>,
}

/// Reconciles all KvClusters for as long as it is polled.
pub async fn run(context: Arc<Context>, triggers: Queues<KvCluster>) {
    let reconciler = ClusterReconciler { context: context.clone() };
    controller::run(&context, reconciler, context.caches.cluster_caches(), triggers).await;
}

impl Reconciler for ClusterReconciler {
    const KIND: &'static str = "KvCluster";
    type Object = KvCluster;
    type State = ClusterState;

    async fn reconcile(&self, cluster: &Arc<KvCluster>, memory: &mut ObjectState<ClusterState>) -> Result<Option<Duration>, Error> {
        if cluster.metadata.deletion_timestamp.is_some() {
            // Its objects go with it; making one again would only delay that.
            return Ok(None);
        }
        let (caches, cached) = (&self.context.caches, &mut memory.data);
        let interval = PollInterval::for_fleet(caches.cluster_count());
        if let Some(steady) = &cached.steady {
            if !memory.has_changed && steady.is_unchanged(interval.resync, caches).await {
                return Ok(Some(interval.poll));
            }
            cached.steady = None;
            cached.shards.states.iter_mut().for_each(ReconcileState::refresh_responses);
        }
        if !cached.shards.is_latest(&self.context, cluster).await? {
            // The watch brings the later one.
            return Ok(Some(interval.poll));
        }
        let results = Box::pin(cached.shards.reconcile(&self.context, cluster)).await?;
        let steady = SteadyState::from_results(&results);
        let mut should_wait = false;
        for (result, state) in results.into_iter().zip(&cached.shards.states) {
            should_wait |= is_waiting(&result.observed, result.outcome, &result.status, state)?;
        }
        let since = cached.waiting_since.filter(|_| !memory.has_changed);
        cached.waiting_since = should_wait.then(|| since.unwrap_or_else(Instant::now));
        cached.steady = steady.filter(|_| !should_wait);
        Ok(Some(cached.waiting_since.map_or(interval.poll, |since| interval.while_waiting(since.elapsed()))))
    }

    fn max_backoff(&self, cluster: &KvCluster, state: &ClusterState) -> Duration {
        max_backoff(&state.shards.status(cluster), PollInterval::for_fleet(self.context.caches.cluster_count()))
    }
}

/// Status and the label follow the members of a group that runs, however long the API server refuses something else.
fn max_backoff(status: &KvClusterStatus, interval: PollInterval) -> Duration {
    match shard(status).map(|shard| shard.formation) {
        Some(Formation::Formed) => interval.poll,
        Some(Formation::Pending | Formation::Intended) | None => Duration::MAX,
    }
}

/// Whether something is awaited that no watch tells of; an error is tried again by itself.
fn is_waiting(observed: &Observed, outcome: Outcome, status: &KvClusterStatus, state: &ReconcileState) -> Result<bool, Error> {
    let cluster = &observed.cluster;
    if let Some(error) = outcome.error {
        // A person who has to act changes nothing about the members: they are followed as calmly as ever.
        return match error.kind() {
            ErrorKind::Permanent => {
                if status.conditions != observed.status.conditions {
                    tracing::warn!(cluster = cluster.name_any(), error = %chain(&error), "a person has to act");
                }
                Ok(false)
            }
            ErrorKind::Pending => Ok(true),
            ErrorKind::Transient | ErrorKind::Conflict => Err(error),
        };
    }
    if cluster.spec.maintenance.paused || outcome.step == Some(Step::Hibernate) {
        // Nothing is done, whatever is to be done.
        return Ok(false);
    }
    let has_settings = outcome.settings_error.is_none();
    if let Some(error) = outcome.settings_error.filter(|error| error.kind() != ErrorKind::Pending) {
        return Err(error);
    }
    // Whatever else is missing comes with an event of a pod.
    let has_leader = state.unavailable_since.is_none() && shard(status).is_some_and(|shard| shard.primary.is_some());
    // A level that is about to rise is told at once: after Ready nothing is written later.
    let is_done = outcome.step.as_ref().is_some_and(Step::is_done);
    let is_settled = is_done && has_settings && has_leader && !is_level_raise_pending(observed);
    Ok(!is_settled)
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::runtime::retry;

    #[test]
    fn error_backoff_of_formed_group_is_capped_at_poll_interval() {
        let rejected = || Error::kubernetes("apply")(kube::Error::Service("no way".into()));
        let (first, later) = (retry::backoff(&rejected(), 0), retry::backoff(&rejected(), 9));
        assert!(later > PollInterval::for_fleet(1).poll);
        let status = |formation| KvClusterStatus {
            shards: vec![ShardStatus::new(0, formation)],
            ..KvClusterStatus::default()
        };
        for (backoff, formation, expected) in [
            (first, Formation::Formed, first),
            (later, Formation::Formed, PollInterval::for_fleet(1).poll),
            (later, Formation::Pending, later),
        ] {
            assert_eq!(backoff.min(max_backoff(&status(formation), PollInterval::for_fleet(1))), expected);
        }
    }
}
