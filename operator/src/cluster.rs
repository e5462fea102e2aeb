//! The KvCluster controller. A reconcile has five steps: fetch, validate, build, apply and status.
//!
//! A failed step is reported in status, so that status and the primary label keep tracking the members despite other errors. Failover needs
//! no operator, and there are no finalizers: owner references clean up after a deleted KvCluster.

mod apply;
mod decide;
mod execute;
#[cfg(test)]
pub(crate) mod fixtures;
mod initial_restore;
pub mod moves;
mod notation;
pub(crate) mod objects;
mod observe;
mod outcome;
mod pki;
pub mod placement;
mod plan;
mod poll_interval;
pub mod preview;
mod reconcile_state;
mod resources;
mod runnable;
mod shard;
mod shards;
mod simulator;
mod spec_hash;
mod status;
mod steady_state;
mod validate;
mod window;

pub use status::members::member_role;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kvfleet_crds::{KvCluster, KvClusterStatus, cluster::Formation};

pub(crate) use self::observe::{
    blockers::latest_warning,
    pod_state::{PodState, has_ended, is_filling},
};
use self::{
    moves::MoveJob,
    observe::{Observed, members::is_level_raise_pending},
    outcome::Outcome,
    plan::Step,
    poll_interval::PollInterval,
    reconcile_state::ReconcileState,
    shard::shard,
    shards::Shards,
    steady_state::SteadyState,
};
use crate::{
    error::{Error, ErrorKind, chain},
    runtime::{
        caches::triggers::Queues,
        context::Context,
        controller::{self, Reconciler, object_state::ObjectState},
    },
};

/// Per-cluster state that is kept between reconciles.
#[derive(Default)]
struct ClusterState {
    shards: Shards,
    /// Set while the cluster is healthy and converged.
    steady: Option<SteadyState>,
    /// Start of the current wait. Any change resets it.
    waiting_since: Option<Instant>,
}

struct ClusterReconciler {
    context: Arc<Context>,
    move_job: &'static dyn MoveJob,
}

/// Runs the controller until the future is dropped.
pub async fn run(context: Arc<Context>, triggers: Queues<KvCluster>, move_job: &'static dyn MoveJob) {
    let reconciler = ClusterReconciler {
        context: context.clone(),
        move_job,
    };
    controller::run(&context, reconciler, context.caches.cluster_caches(), triggers).await;
}

impl Reconciler for ClusterReconciler {
    const KIND: &'static str = "KvCluster";
    type Object = KvCluster;
    type State = ClusterState;

    async fn reconcile(&self, cluster: &Arc<KvCluster>, memory: &mut ObjectState<ClusterState>) -> Result<Option<Duration>, Error> {
        if cluster.metadata.deletion_timestamp.is_some() {
            // The garbage collector deletes its objects. Recreating one would only delay that.
            return Ok(None);
        }
        let caches = &self.context.caches;
        let cached = &mut memory.data;
        let interval = PollInterval::for_fleet(caches.cluster_count());
        if let Some(steady) = &cached.steady {
            let now = Timestamp::now();
            let is_due = cached
                .shards
                .states
                .iter()
                .any(|state| state.access.is_due(now) || state.signing_key.is_due(now));
            if !memory.has_changed && !is_due && steady.is_unchanged(interval.resync, caches).await {
                return Ok(Some(interval.poll));
            }
            cached.steady = None;
            cached.shards.states.iter_mut().for_each(ReconcileState::refresh_responses);
        }
        if !cached.shards.is_latest(&self.context, cluster).await? {
            // The cache is stale. The watch event for the newer version triggers another reconcile.
            return Ok(Some(interval.poll));
        }
        let results = Box::pin(cached.shards.reconcile(&self.context, self.move_job, cluster)).await?;
        let steady = SteadyState::from_results(&results);
        let mut should_wait = false;
        for (result, state) in results.into_iter().zip(&cached.shards.states) {
            should_wait |= is_waiting(&result.observed, result.outcome, &result.status, state)?;
        }
        let since = if memory.has_changed { None } else { cached.waiting_since };
        cached.waiting_since = should_wait.then(|| since.unwrap_or_else(Instant::now));
        let for_moves = cached.shards.moves.requeue();
        cached.steady = if should_wait || for_moves.is_some() { None } else { steady };
        let requeue = cached
            .waiting_since
            .map_or(interval.poll, |since| interval.while_waiting(since.elapsed()));
        Ok(Some(requeue.min(for_moves.unwrap_or(Duration::MAX))))
    }

    fn max_backoff(&self, cluster: &KvCluster, state: &ClusterState) -> Duration {
        let interval = PollInterval::for_fleet(self.context.caches.cluster_count());
        state
            .shards
            .moves
            .requeue()
            .unwrap_or_else(|| max_backoff(&state.shards.status(cluster), interval))
    }
}

/// Caps the error backoff of a formed group, so that status and the primary label stay current while other API requests keep failing.
fn max_backoff(status: &KvClusterStatus, interval: PollInterval) -> Duration {
    match shard(status).map(|shard| shard.formation) {
        Some(Formation::Formed) => interval.poll,
        Some(Formation::Pending | Formation::Intended) | None => Duration::MAX,
    }
}

/// Whether the shard waits for something that no watch reports. Errors that the controller retries are returned.
fn is_waiting(observed: &Observed, outcome: Outcome, status: &KvClusterStatus, state: &ReconcileState) -> Result<bool, Error> {
    let cluster = &observed.cluster;
    if let Some(error) = outcome.error {
        // Only a user can fix this error. It does not affect the members, so they are polled at the normal interval.
        return match error.kind() {
            ErrorKind::Permanent => {
                if status.conditions != observed.status.conditions {
                    tracing::warn!(cluster = cluster.name_any(), error = %chain(&error), "manual intervention is required");
                }
                Ok(false)
            }
            ErrorKind::Pending => Ok(true),
            ErrorKind::Transient | ErrorKind::Conflict => Err(error),
        };
    }
    if cluster.spec.maintenance.paused || outcome.step == Some(Step::Hibernate) {
        // Pending steps are not executed in this state.
        return Ok(false);
    }
    let has_settings = outcome.settings_error.is_none();
    if let Some(error) = outcome.settings_error.filter(|error| error.kind() != ErrorKind::Pending) {
        return Err(error);
    }
    // Any other pending change causes a pod event.
    let has_leader = state.unavailable_since.is_none() && shard(status).is_some_and(|shard| shard.primary.is_some());
    // Wait for an imminent feature level raise, so that no status write follows Ready.
    let is_done = outcome.step.as_ref().is_some_and(Step::is_done);
    let is_settled = is_done && has_settings && has_leader && !is_level_raise_pending(observed);
    Ok(!is_settled)
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::runtime::controller::backoff;

    #[test]
    fn error_backoff_of_formed_group_is_capped_at_poll_interval() {
        let rejected = || Error::kubernetes("apply")(kube::Error::Service("no way".into()));
        let first = backoff(&rejected(), 0);
        let later = backoff(&rejected(), 9);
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
