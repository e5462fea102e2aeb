//! The plan, run to its end on a played shard, in words.

use crate::{
    cluster::{
        plan::{Step, membership, restart},
        played::{Decision, World},
    },
    config::Config,
    error::Error,
};

/// More looks than any edit of seven members takes.
const LOOKS: u32 = 1_000;
/// Nothing that is played takes as many looks, so what is waited for by then does not come by itself.
const PATIENCE: u32 = 12;

enum Line {
    Does(String),
    Waits(String),
    Nothing,
}

/// What is done, in order, and what is waited for in the end.
pub(super) fn tell(mut world: World, config: &Config) -> Result<Vec<String>, Error> {
    if world.cluster.spec.maintenance.paused {
        return Ok(vec!["stops here: maintenance.paused is true".to_owned()]);
    }
    let (mut lines, mut awaited, mut idle) = (Vec::new(), None, 0);
    for _ in 0..LOOKS {
        let decision = world.decide(config)?;
        let held_back = decision.validated.check_held_back(&decision.observed).err();
        (awaited, idle) = (held_back.map(|why| format!("stops here: {why}")), idle + 1);
        for step in &decision.steps {
            match line(step, &decision) {
                Line::Does(what) => {
                    lines.push(what);
                    idle = 0;
                }
                Line::Waits(what) => awaited = Some(format!("stops here: {what}")),
                Line::Nothing => {}
            }
        }
        if idle == PATIENCE || matches!(decision.steps.last(), Some(Step::Rebuild(_))) {
            break;
        }
        world.carry_out(decision, usize::MAX);
        world.tick();
    }
    lines.extend(awaited);
    Ok(lines)
}

fn line(step: &Step, Decision { set, .. }: &Decision) -> Line {
    match step {
        Step::Converged | Step::MarkFormed | Step::Intend(_) | Step::Hibernate => Line::Nothing,
        Step::Wait(what) | Step::FormationLost(what) => Line::Waits(what.clone()),
        Step::Set if set.seen.replicas == 0 => Line::Does("stopping all members; their volumes stay".to_owned()),
        Step::Set => {
            let image = set.image.as_deref().unwrap_or_default();
            Line::Does(format!("writing the StatefulSet: {} pods, image {image}", set.seen.replicas))
        }
        Step::Settings => Line::Does("putting the settings in force, without a restart".to_owned()),
        Step::Renew(_) => Line::Does("recreating the pods of a group that has lost its data".to_owned()),
        Step::Initialize { founders, .. } => Line::Does(format!("forming a new, empty group of {}", founders.len())),
        Step::Fence { pod, fenced: true } => Line::Does(format!("fencing {pod}")),
        Step::Fence { pod, fenced: false } => Line::Does(format!("returning {pod} to service")),
        Step::Change(change) => match &change.act {
            membership::Act::Wait(what) | membership::Act::Halt(what) => Line::Waits(what.clone()),
            act => Line::Does(act.to_string()),
        },
        Step::Restart(restart) => match &restart.act {
            restart::Act::Wait(_) | restart::Act::Halt(_) => Line::Waits(restart.to_string()),
            act => Line::Does(
                restart::Restart {
                    act: act.clone(),
                    others: Vec::new(),
                }
                .to_string(),
            ),
        },
        Step::Volumes(act) if act.is_idle() => Line::Waits(act.to_string()),
        Step::Volumes(act) => Line::Does(act.to_string()),
        Step::Rebuild(_) => Line::Does("taking up spec.rebuild: its steps depend on the members' logs, and cannot be previewed".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixtures::config;

    /// covers row 129
    #[test]
    fn an_edit_is_told_to_its_end_or_to_what_it_waits_for() {
        let mut world = World::running(3);
        let told = |world: &World| tell(world.clone(), &config()).unwrap();
        assert!(told(&world).is_empty());
        world.tag("2");
        let expected = [
            "writing the StatefulSet: 3 pods, image example.org/kvnode:2",
            "restarting prod-s0-2",
            "restarting prod-s0-1",
            "prod-s0-0 hands over its leadership",
            "restarting prod-s0-0",
        ];
        assert_eq!(told(&world), expected);
        world.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-1".to_owned()]);
        assert!(told(&world)[2].starts_with("stops here: the restart of members waits until prod-s0-1"));
    }
}
