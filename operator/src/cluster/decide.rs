//! The decisions of one reconcile, without I/O. The operator, the preview and the model test share this code.
//!
//! State that must be persisted before any step is executed is added to `observed.status`.

use kvfleet_crds::cluster::{Formation, KnownImage, ShardStatus};

use super::{
    objects::template,
    observe::{Observed, blockers::PodBlocker, floor, pods::running_image, volumes::Volumes},
    plan::{
        Step,
        input::{Drift, PlanInput},
        next_steps,
        restart::{Action, Restart},
        rollout, switchover,
    },
    shard::MAX_PODS,
    validate::Validated,
};

/// Updates the rollout, the volume change and the pod counts in status. Returns the fallback spec if pods must not use the current one.
pub fn update_status(observed: &mut Observed, validated: &Validated, blockers: &[PodBlocker]) -> Option<Validated> {
    forget_level_below_floor(observed);
    let volume_change = Volumes::of(observed).change_status();
    if let Some(shard) = observed.status.shards.iter_mut().find(|shard| shard.index == observed.shard) {
        shard.volume_change = volume_change;
    }
    let desired = template::record(validated);
    let mut next = rollout::advance(observed, &desired, blockers);
    next.last_good
        .take_if(|good| good.hash != desired.hash && template::restore(validated, good).is_none());
    // No pod is expected back while all members are stopped. The previous size is kept for the next start.
    next.restarting.take_if(|_| validated.members == 0);
    let restarting = next.restarting.as_ref().map(|restarting| restarting.pod.clone());
    // A StatefulSet that was scaled up manually has created PVCs too.
    let set_replicas = observed.stateful_set.as_ref().map(|set| set.replicas.min(MAX_PODS));
    // A StatefulSet that shrinks before its group is formed leaves PVCs too.
    let is_unformed = |shard: &&mut ShardStatus| shard.index == observed.shard && shard.formation != Formation::Formed;
    if let Some(shard) = observed.status.shards.iter_mut().find(is_unformed) {
        shard.most_pods = shard.most_pods.max(set_replicas);
    }
    let shard = formed_shard(observed)?;
    shard.rollout = Some(next).filter(|next| *next != Default::default());
    let most_pods = shard.most_pods.max(shard.pods).max(set_replicas);
    shard.pods = Some(validated.members).filter(|pods| *pods > 0).or(shard.pods);
    shard.most_pods = if most_pods > shard.pods { most_pods } else { None };
    observed.restarting = restarting;
    template::restore(validated, rollout::fallback(observed, &desired.hash)?)
}

/// Prepares a stopped shard below the floor to start with the spec's image on all members.
///
/// Its level is unknown until they report it. Its last good template is no fallback, because any member may upgrade its data, even if it
/// never responds.
fn forget_level_below_floor(observed: &mut Observed) {
    let Some(level) = floor::level_below(observed) else { return };
    let image = running_image(observed);
    let Some(shard) = observed.status.shards.first_mut() else { return };
    shard.level = None;
    shard.supported_level = None;
    let rollout = shard.rollout.get_or_insert_default();
    rollout.last_good = None;

    // The operator of 0.1.0 recorded no images.
    if level == floor::LEVEL_OF_0_1 && rollout.images.is_empty() {
        rollout.images.extend(image.map(|image| KnownImage {
            image,
            highest_level: level,
            format: 1,
        }));
    }
}

/// Returns the steps of this reconcile, and records a restart or a switchover among them in status. `spec_hash` is the current spec's hash.
pub fn steps(observed: &mut Observed, spec_hash: &str, drift: Drift) -> Vec<Step> {
    let steps = next_steps(&PlanInput {
        drift,
        ..PlanInput::of(observed, spec_hash)
    });
    if let Some(Step::Restart(Restart {
        action: Action::Evict(pod) | Action::Delete(pod),
        ..
    })) = steps.last()
        && observed.restarting.as_ref() != Some(pod)
    {
        let restarting = rollout::begin_restart(observed, pod, spec_hash);
        if let Some(shard) = formed_shard(observed) {
            shard.rollout.get_or_insert_default().restarting = restarting;
        }
    }
    if matches!(steps.last(), Some(Step::Switchover(_))) {
        let accepted = switchover::status(observed);
        if let Some(shard) = formed_shard(observed) {
            shard.switchover = accepted;
        }
    }
    steps
}

fn formed_shard(observed: &mut Observed) -> Option<&mut ShardStatus> {
    let mut shards = observed.status.shards.iter_mut();
    shards.find(|shard| shard.index == observed.shard && shard.formation == Formation::Formed)
}
