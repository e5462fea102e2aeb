//! The controller of KvClusters: fetch, validate, build, apply, status.
//!
//! In: changes of a KvCluster or of anything made for it, and time. Out: its objects, its formed group, its status. What a step cannot do
//! is a finding for the last one: status and the primary's label follow the members whatever else is wrong. Absent: failover, which needs
//! no operator, and finalizers: a KvCluster goes by owner references.

mod apply;
mod decide;
mod execute;
#[cfg(test)]
pub(crate) mod fixtures;
mod notes;
mod objects;
mod observe;
mod outcome;
mod plan;
mod shard;
mod shards;
mod status;
mod validate;
mod window;

use std::{sync::Arc, time::Duration};

use kube::ResourceExt;
use kvfleet_crds::{KvCluster, KvClusterStatus, cluster::Formation};

use self::{
    notes::Notes,
    observe::{Observed, members::is_raising},
    outcome::Outcome,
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

/// How often members are asked while a group forms or has no primary.
const URGENT: Duration = Duration::from_millis(200);
/// How often members are asked otherwise: a leadership that moved without a pod's doing is seen within this.
const CALM: Duration = Duration::from_secs(2);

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
    type Notes = Shards;

    async fn reconcile(&self, cluster: &Arc<KvCluster>, memory: &mut Memory<Shards>) -> Result<Option<Duration>, Error> {
        if cluster.metadata.deletion_timestamp.is_some() {
            // Its objects go with it; making one again would only delay that.
            return Ok(None);
        }
        if memory.is_new {
            self.context.forget_gone();
        }
        let looks = Box::pin(memory.notes.pass(&self.context, cluster)).await?;
        let mut soonest = Duration::MAX;
        for (look, notes) in looks.into_iter().zip(&memory.notes.notes) {
            soonest = soonest.min(next_look(&look.observed, look.outcome, &look.status, notes)?);
        }
        Ok(Some(soonest))
    }

    fn longest_pause(&self, cluster: &KvCluster, notes: &Shards) -> Duration {
        longest_pause(&notes.status(cluster))
    }
}

/// Status and the label follow the members of a group that runs, however long the API server refuses something else.
fn longest_pause(status: &KvClusterStatus) -> Duration {
    match shard(status).map(|shard| shard.formation) {
        Some(Formation::Formed) => CALM,
        Some(Formation::Pending | Formation::Intended) | None => Duration::MAX,
    }
}

/// When to look again; an error is tried again by itself.
fn next_look(observed: &Observed, outcome: Outcome, status: &KvClusterStatus, notes: &Notes) -> Result<Duration, Error> {
    let cluster = &observed.cluster;
    if let Some(error) = outcome.trouble {
        // A person who has to act changes nothing about the members: they are followed as calmly as ever.
        return match error.kind() {
            Kind::Refused => {
                tracing::warn!(cluster = cluster.name_any(), error = %chain(&error), "a person has to act");
                Ok(CALM)
            }
            Kind::Waits => Ok(URGENT),
            Kind::Transient | Kind::Conflict => Err(error),
        };
    }
    if cluster.spec.maintenance.paused {
        // Nothing is done, whatever is to be done.
        return Ok(CALM);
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
    Ok(if is_settled { CALM } else { URGENT })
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
        assert!(later > CALM);
        let status = |formation| KvClusterStatus {
            shards: vec![ShardStatus::of(0, formation)],
            ..KvClusterStatus::default()
        };
        for (waited, formation, expected) in [
            (first, Formation::Formed, first),
            (later, Formation::Formed, CALM),
            (later, Formation::Pending, later),
        ] {
            assert_eq!(waited.min(longest_pause(&status(formation))), expected);
        }
    }
}
