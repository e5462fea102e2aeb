//! What one look decides, without a client: the operator, its preview and the model test all come through here.
//!
//! In: what was seen and validated. Out: the steps, and in `observed.status` what has to be on record before any of them is taken.

use kvfleet_crds::cluster::{Formation, ShardStatus};

use super::{
    objects::template,
    observe::{Observed, obstacles::Obstacle},
    plan::{
        Step,
        evidence::{Drift, Evidence},
        pass,
        restart::{Act, Restart},
        rollout,
    },
    shard::MOST_PODS,
    validate::Validated,
};

/// Brings the record up to date. Returns what pods are built from where that is not the present spec.
pub fn record(observed: &mut Observed, validated: &Validated, obstacles: &[Obstacle]) -> Option<Validated> {
    let wanted = template::record(validated);
    let mut next = rollout::advance(observed, &wanted, obstacles);
    next.last_good
        .take_if(|good| good.hash != wanted.hash && template::restore(validated, good).is_none());
    // Where all are stopped, none is expected back, and the size from before is kept for the next start.
    next.restarting.take_if(|_| validated.members == 0);
    let restarting = next.restarting.as_ref().map(|restarting| restarting.pod.clone());
    // A set that was scaled up by hand has made claims too.
    let in_set = observed.set.as_ref().map(|set| set.replicas.min(MOST_PODS));
    // So has one that shrinks before its group is formed.
    let is_unformed = |shard: &&mut ShardStatus| shard.index == observed.shard && shard.formation != Formation::Formed;
    if let Some(shard) = observed.status.shards.iter_mut().find(is_unformed) {
        shard.most_pods = shard.most_pods.max(in_set);
    }
    let shard = formed(observed)?;
    shard.rollout = Some(next).filter(|next| *next != Default::default());
    let most_pods = shard.most_pods.max(shard.pods).max(in_set);
    shard.pods = Some(validated.members).filter(|pods| *pods > 0).or(shard.pods);
    shard.most_pods = most_pods.filter(|_| most_pods > shard.pods);
    observed.restarting = restarting;
    template::restore(validated, rollout::fallback(observed, &wanted.hash)?)
}

/// The steps of this look, where pods of the present spec have this hash. A restart among them is added to the record.
pub fn steps(observed: &mut Observed, spec_hash: &str, drift: Drift) -> Vec<Step> {
    let steps = pass(&Evidence {
        drift,
        ..Evidence::of(observed, spec_hash)
    });
    if let Some(Step::Restart(Restart {
        act: Act::Evict(pod) | Act::Delete(pod),
        ..
    })) = steps.last()
        && observed.restarting.as_ref() != Some(pod)
    {
        let restarting = rollout::begin(observed, pod, spec_hash);
        if let Some(shard) = formed(observed) {
            shard.rollout.get_or_insert_default().restarting = restarting;
        }
    }
    steps
}

fn formed(observed: &mut Observed) -> Option<&mut ShardStatus> {
    let mut shards = observed.status.shards.iter_mut();
    shards.find(|shard| shard.index == observed.shard && shard.formation == Formation::Formed)
}
