//! The controller of KvClusters: fetch, validate, build, apply, status.
//!
//! In: changes of a KvCluster or of anything made for it, and time. Out: its objects, its formed group, its status. What a step cannot do
//! is a finding for the last one: status and the primary's label follow the members whatever else is wrong. Absent: failover, which needs
//! no operator, and finalizers: a KvCluster goes by owner references.

mod apply;
mod calm;
mod decide;
mod execute;
#[cfg(test)]
pub(crate) mod fixtures;
mod notes;
mod objects;
mod observe;
mod outcome;
mod pace;
mod plan;
mod played;
pub mod preview;
mod runnable;
mod shape;
mod shard;
mod shards;
mod spelling;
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
    calm::Calm,
    notes::Notes,
    observe::{Observed, members::is_raising},
    outcome::Outcome,
    pace::Pace,
    plan::Step,
    shard::shard,
    shards::Shards,
};
use crate::{
    error::{Error, Kind, chain},
    runtime::{
        context::Context,
        controller::{self, Reconciler},
        memory::Memory,
        triggers::Queues,
    },
};

/// What is remembered of a cluster.
#[derive(Default)]
struct Followed {
    shards: Shards,
    /// Set while it is well.
    calm: Option<Calm>,
    /// Since when it has waited without a change.
    waiting: Option<Instant>,
}

struct Clusters {
    context: Arc<Context>,
}

/// Reconciles all KvClusters for as long as it is polled.
pub async fn run(context: Arc<Context>, triggers: Queues<KvCluster>) {
    let clusters = Clusters { context: context.clone() };
    controller::run(&context, clusters, context.caches.cluster_scopes(), triggers).await;
}

impl Reconciler for Clusters {
    const KIND: &'static str = "KvCluster";
    type Object = KvCluster;
    type Notes = Followed;

    async fn reconcile(&self, cluster: &Arc<KvCluster>, memory: &mut Memory<Followed>) -> Result<Option<Duration>, Error> {
        if cluster.metadata.deletion_timestamp.is_some() {
            // Its objects go with it; making one again would only delay that.
            return Ok(None);
        }
        let (caches, followed) = (&self.context.caches, &mut memory.notes);
        let pace = Pace::of(caches.cluster_count());
        if let Some(calm) = &followed.calm {
            if !memory.has_changed && calm.holds(pace.rest, caches).await {
                return Ok(Some(pace.poll));
            }
            followed.calm = None;
            followed.shards.notes.iter_mut().for_each(Notes::note_all_heard);
        }
        if !followed.shards.is_latest(&self.context, cluster).await? {
            // The watch brings the later one.
            return Ok(Some(pace.poll));
        }
        let looks = Box::pin(followed.shards.pass(&self.context, cluster)).await?;
        let calm = Calm::of(&looks);
        let mut waits = false;
        for (look, notes) in looks.into_iter().zip(&followed.shards.notes) {
            waits |= is_waiting(&look.observed, look.outcome, &look.status, notes)?;
        }
        let since = followed.waiting.filter(|_| !memory.has_changed);
        followed.waiting = waits.then(|| since.unwrap_or_else(Instant::now));
        followed.calm = calm.filter(|_| !waits);
        Ok(Some(followed.waiting.map_or(pace.poll, |since| pace.waiting(since.elapsed()))))
    }

    fn longest_pause(&self, cluster: &KvCluster, notes: &Followed) -> Duration {
        longest_pause(&notes.shards.status(cluster), Pace::of(self.context.caches.cluster_count()))
    }
}

/// Status and the label follow the members of a group that runs, however long the API server refuses something else.
fn longest_pause(status: &KvClusterStatus, pace: Pace) -> Duration {
    match shard(status).map(|shard| shard.formation) {
        Some(Formation::Formed) => pace.poll,
        Some(Formation::Pending | Formation::Intended) | None => Duration::MAX,
    }
}

/// Whether something is awaited that no watch tells of; an error is tried again by itself.
fn is_waiting(observed: &Observed, outcome: Outcome, status: &KvClusterStatus, notes: &Notes) -> Result<bool, Error> {
    let cluster = &observed.cluster;
    if let Some(error) = outcome.trouble {
        // A person who has to act changes nothing about the members: they are followed as calmly as ever.
        return match error.kind() {
            Kind::Refused => {
                if status.conditions != observed.status.conditions {
                    tracing::warn!(cluster = cluster.name_any(), error = %chain(&error), "a person has to act");
                }
                Ok(false)
            }
            Kind::Waits => Ok(true),
            Kind::Transient | Kind::Conflict => Err(error),
        };
    }
    if cluster.spec.maintenance.paused || outcome.step == Some(Step::Hibernate) {
        // Nothing is done, whatever is to be done.
        return Ok(false);
    }
    let has_settings = outcome.settings.is_none();
    if let Some(error) = outcome.settings.filter(|error| error.kind() != Kind::Waits) {
        return Err(error);
    }
    // Whatever else is missing comes with an event of a pod.
    let is_led = notes.unavailable.is_none() && shard(status).is_some_and(|shard| shard.primary.is_some());
    // A level that is about to rise is told at once: after Ready nothing is written later.
    let is_done = outcome.step.as_ref().is_some_and(Step::is_done);
    let is_settled = is_done && has_settings && is_led && !is_raising(observed);
    Ok(!is_settled)
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::runtime::retry;

    #[test]
    fn a_group_that_runs_is_followed_whatever_trouble_lasts() {
        let refused = || Error::kubernetes("apply")(kube::Error::Service("no way".into()));
        let (first, later) = (retry::pause(&refused(), 0), retry::pause(&refused(), 9));
        assert!(later > Pace::of(1).poll);
        let status = |formation| KvClusterStatus {
            shards: vec![ShardStatus::of(0, formation)],
            ..KvClusterStatus::default()
        };
        for (waited, formation, expected) in [
            (first, Formation::Formed, first),
            (later, Formation::Formed, Pace::of(1).poll),
            (later, Formation::Pending, later),
        ] {
            assert_eq!(waited.min(longest_pause(&status(formation), Pace::of(1))), expected);
        }
    }
}
