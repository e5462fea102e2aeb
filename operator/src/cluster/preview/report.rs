//! Runs the plan to completion on a simulated shard and describes its steps.

use kvfleet_crds::{
    KvCluster,
    cluster::{SwitchoverPhase, WhenScaled},
};

use crate::{
    cluster::{
        observe::floor,
        plan::{Step, membership, restart, switchover},
        shard::shard,
        simulator::{Decision, Simulator},
    },
    config::Config,
    error::Error,
};

/// More reconciles than any edit of a seven-member shard needs.
const MAX_RECONCILES: u32 = 1_000;
/// No simulated operation takes this many reconciles, so a wait that lasts this long will not end by itself.
const MAX_IDLE_RECONCILES: u32 = 12;

enum Line {
    Action(String),
    Wait(String),
    Skip,
}

/// Returns the actions in order, followed by the reason if the plan ends up waiting.
pub(super) fn describe_steps(mut sim: Simulator, config: &Config) -> Result<Vec<String>, Error> {
    if sim.cluster.spec.maintenance.paused {
        return Ok(vec!["stops here: maintenance.paused is true".to_owned()]);
    }
    let mut lines = Vec::new();
    let mut waiting = None;
    let mut idle = 0;
    for _ in 0..MAX_RECONCILES {
        let decision = sim.decide(config)?;
        lines.extend(switchover_refusal(&decision));
        waiting = floor::error(&decision.observed).map(|error| format!("stops here: {error}"));
        idle += 1;
        for step in &decision.steps {
            match to_line(step, &decision) {
                Line::Action(text) => {
                    lines.push(text);
                    idle = 0;
                }
                Line::Wait(text) => waiting = Some(format!("stops here: {text}")),
                Line::Skip => {}
            }
        }
        if idle == MAX_IDLE_RECONCILES || matches!(decision.steps.last(), Some(Step::Rebuild(_))) {
            break;
        }
        sim.execute(decision, usize::MAX);
        sim.tick();
    }
    lines.extend(waiting);
    Ok(lines)
}

/// Describes the removal of the shard, if it is surplus.
pub(super) fn removal(cluster: &KvCluster, shard: u32) -> Option<String> {
    let storage = &cluster.spec.storage;
    let claims = match storage.retention.when_scaled {
        _ if storage.is_in_memory() => "",
        WhenScaled::Retain => "; its volume claims are kept",
        WhenScaled::Delete => ", and deleting its volume claims",
    };
    (shard >= cluster.spec.shards.unsigned_abs()).then(|| format!("removing the shard when it is empty{claims}"))
}

/// Describes a refusal that status does not record yet. A simulated shard has no siblings, so it skips their requests.
fn switchover_refusal(Decision { observed, .. }: &Decision) -> Option<String> {
    let status = switchover::status(observed).filter(|status| status.phase == SwitchoverPhase::Refused)?;
    let is_new = shard(&observed.status).is_none_or(|shard| shard.switchover.as_ref() != Some(&status));
    let is_for_sibling = status.request.shard != observed.shard && status.request.shard < observed.cluster.spec.shards.unsigned_abs();
    (is_new && !is_for_sibling).then(|| format!("refusing maintenance.switchover: {}", status.message))
}

/// Names the operator's defaults in words if `--node-image` has not given them.
fn describe_image(image: &str) -> String {
    let unknown = Config::UNKNOWN;
    let without_tag = image.strip_suffix(unknown).and_then(|rest| rest.strip_suffix(':'));
    match (image.strip_prefix(unknown), without_tag) {
        (Some(_), Some(_)) => "the operator's default image".to_owned(),
        (Some(version), None) => format!("version {} of the operator's default image", version.trim_start_matches([':', '@'])),
        (None, Some(repository)) => format!("image {repository} with the operator's default tag"),
        (None, None) => format!("image {image}"),
    }
}

fn to_line(step: &Step, Decision { set, observed, .. }: &Decision) -> Line {
    match step {
        Step::Converged | Step::MarkFormed | Step::RecordIntent(_) | Step::Hibernate => Line::Skip,
        Step::Wait(text) | Step::FormationLost(text) => Line::Wait(text.clone()),
        Step::StatefulSet if set.info.replicas == 0 && observed.stateful_set.as_ref().is_some_and(|live| live.replicas == 0) => Line::Skip,
        Step::StatefulSet if set.info.replicas == 0 => Line::Action("stopping all members; their volumes are kept".to_owned()),
        Step::StatefulSet => {
            let image = describe_image(set.image.as_deref().unwrap_or_default());
            Line::Action(format!("writing the StatefulSet: {} pods, {image}", set.info.replicas))
        }
        Step::Settings => Line::Action("applying the settings without a restart".to_owned()),
        Step::RecreateBlank(_) => Line::Action("recreating the pods of a group that has lost its data".to_owned()),
        Step::Initialize { founders, .. } => Line::Action(format!("forming a new, empty group of {}", founders.len())),
        Step::Fence { pod, fenced: true } => Line::Action(format!("fencing {pod}")),
        Step::Fence { pod, fenced: false } => Line::Action(format!("returning {pod} to service")),
        Step::Switchover(transfer) => Line::Action(transfer.to_string()),
        Step::Change(change) => match &change.action {
            membership::Action::Wait(text) | membership::Action::Halt(text) => Line::Wait(text.clone()),
            action => Line::Action(action.to_string()),
        },
        Step::Restart(restart) => match &restart.action {
            restart::Action::Wait(_) | restart::Action::Halt(_) => Line::Wait(restart.to_string()),
            restart::Action::Evict(pod) if observed.members.len() == 1 => Line::Action(format!(
                "restarting {pod}: the shard has no other member, and is down until this one is ready"
            )),
            action => Line::Action(
                restart::Restart {
                    action: action.clone(),
                    remaining: Vec::new(),
                }
                .to_string(),
            ),
        },
        Step::Volumes(action) if action.is_idle() => Line::Wait(action.to_string()),
        Step::Volumes(action) => Line::Action(action.to_string()),
        Step::Rebuild(_) => Line::Action("starting spec.rebuild: its steps depend on the members' logs and cannot be previewed".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixtures::config;

    #[test]
    fn switchover_is_listed_with_its_target_or_its_refusal() {
        for (to, expected) in [
            ("prod-s0-2", "transferring leadership from prod-s0-0 to prod-s0-2"),
            ("nope", "refusing maintenance.switchover: nope is not a member of shard 0"),
        ] {
            let mut sim = Simulator::running(3);
            sim.request_switchover(Some(to));
            assert_eq!(describe_steps(sim, &config()).unwrap(), [expected]);
        }
    }

    #[test]
    fn steps_are_listed_until_converged_or_blocked() {
        let mut sim = Simulator::running(3);
        let steps = |sim: &Simulator| describe_steps(sim.clone(), &config()).unwrap();
        assert!(steps(&sim).is_empty());
        sim.set_tag("2");
        let expected = [
            "writing the StatefulSet: 3 pods, image example.org/kvnode:2",
            "restarting prod-s0-2",
            "restarting prod-s0-1",
            "transferring leadership from prod-s0-0",
            "restarting prod-s0-0",
        ];
        assert_eq!(steps(&sim), expected);
        sim.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-1".to_owned()]);
        assert!(steps(&sim)[2].starts_with("stops here: the restart of members waits until prod-s0-1"));
    }

    #[test]
    fn cluster_below_the_floor_can_only_be_stopped() {
        let mut sim = Simulator::below_floor(3, 9);
        sim.set_tag("2");
        let steps = describe_steps(sim.clone(), &config()).unwrap();
        assert!(
            steps.len() == 1 && steps[0].starts_with("stops here: shard 0 has feature level 9"),
            "{steps:?}"
        );
        sim.edit(|spec| spec.maintenance.hibernated = true);
        assert_eq!(
            describe_steps(sim, &config()).unwrap(),
            ["stopping all members; their volumes are kept"]
        );
    }
}
