//! Plans a change of the StorageClass or the VolumeAttributesClass.
//!
//! The StatefulSet gets a new PVC template first. Then one PVC at a time is deleted, and [`super::loss`] replaces it like any deleted PVC.
//! A deletion cannot be undone, so it waits until the member could stop at once.

use kvfleet_crds::{cluster::Formation, conditions::PROGRESS_DEADLINE_SECONDS};

use super::{action::Action, loss::copies_without};
use crate::cluster::observe::{
    class_change::ClassDrift,
    classes::ClassProblem,
    volumes::{Volume, Volumes},
};
use crate::cluster::plan::{budget::VoterBudget, input::PlanInput, restart};

/// Returns the next write that affects no data: a new template, or the deletion of a PVC that never got a volume.
pub fn prepare(input: &PlanInput) -> Option<Action> {
    let volumes = &input.volumes;
    if input.hibernated || input.rebuild.is_some() || input.set_deleting || volumes.infra.resize_backoff {
        return None;
    }
    let unused = volumes.with_drift(ClassDrift::Unused).find(|volume| volume.loss.is_none());
    if input.formation != Formation::Formed {
        if let Some(pod) = volumes.infra.claim_missing.first() {
            return Some(Action::DeletePod(pod.clone()));
        }
        // A new cluster with a wrong class cannot form until its PVCs are replaced. Any other cluster forms or finds its group first.
        if unused.is_none() || !input.formed_claims.is_empty() {
            return None;
        }
    } else if volumes.infra.class_problem.is_some() {
        return None;
    }
    if volumes.classes.is_template_outdated() {
        return Some(Action::ChangeTemplate);
    }
    let unused = unused?;
    if !volumes.classes.is_template_current() {
        return None;
    }
    // Outdated pods go first. With a new PVC the scheduler would start to bind one, and its deletion could then block the node for minutes.
    restart::recreate(input)
        .is_none()
        .then(|| Action::DeleteUnused(unused.claim.clone()))
}

/// Like [`next`], ahead of a rollout. A member then gets its new pod and volume at once, which it must if the class needs other nodes.
pub fn before_rollout(input: &PlanInput) -> Option<Action> {
    let needs_restart = input.slots.iter().any(|slot| slot.pod_is(|flags| flags.outdated && !flags.ready));
    let is_rollout_idle = input.restart_hold.is_none() && input.restarting.is_none() && !needs_restart;
    if is_rollout_idle && is_moving(&input.volumes) {
        next(input)
    } else {
        None
    }
}

/// Returns the next step for the PVCs that have volumes, or the reason to wait.
pub fn next(input: &PlanInput) -> Option<Action> {
    let volumes = &input.volumes;
    let wait = |message: String| Some(Action::AwaitClass(message));
    if !volumes.has_class_drift() {
        return None;
    }
    if let Some(message) = blocker(volumes).or_else(|| Some(volumes.infra.class_problem.as_ref()?.message().to_owned())) {
        return wait(message);
    }
    if !volumes.classes.is_template_current() {
        return wait(Action::ChangeTemplate.to_string());
    }
    let first = |drift| volumes.with_drift(drift).next();
    if let Some(Volume { claim, .. }) = first(ClassDrift::Provisioning) {
        return wait(format!(
            "waiting for the volume of {claim}: `kubectl describe pvc` shows the storage driver's progress"
        ));
    }
    if let Some((volume, class)) = first(ClassDrift::Attributes).zip(volumes.classes.desired.attributes.clone()) {
        let claim = volume.claim.clone();
        return Some(Action::Modify { claim, class });
    }
    replace(input).or_else(|| {
        let claim = &first(ClassDrift::Modifying)?.claim;
        wait(format!(
            "modifying the volume of {claim}: `kubectl describe pvc` shows the storage driver's progress"
        ))
    })
}

/// Moves the next member to the new StorageClass. The primary goes last, after a leadership transfer.
fn replace(input: &PlanInput) -> Option<Action> {
    let volumes = &input.volumes;
    let class = input.volumes.classes.target()?;
    let is_leader = |volume: &&Volume| input.leader.as_ref() == Some(&volume.pod);
    let volume = volumes.with_drift(ClassDrift::Outdated).rev().min_by_key(is_leader)?;
    let Volume { pod, claim, .. } = volume;
    let wait = |until: &str| {
        Some(Action::AwaitClass(format!(
            "moving {pod} to the StorageClass {class} waits {until}"
        )))
    };
    if let Some(until) = &input.turn {
        return wait(until);
    }
    if let Err(blocked) = VoterBudget::of(input).may_stop(pod) {
        return wait(&blocked.to_string());
    }
    let group = input.group.as_ref()?;
    let others: Vec<u64> = group.voters().filter(|voter| voter.pod != *pod).map(|voter| voter.id).collect();
    if others.len() < 2 || copies_without(input, group, pod) < others.len() {
        return wait("until at least two other voters exist, and all of them respond");
    }
    Some(if is_leader(&volume) {
        Action::StepDown {
            from: pod.clone(),
            to: others,
        }
    } else {
        Action::DeleteOutdated {
            claim: claim.clone(),
            class: class.to_owned(),
        }
    })
}

/// Whether a member lacks a volume of the new StorageClass.
pub fn is_unfinished(volumes: &Volumes) -> bool {
    use ClassDrift::{Outdated, Provisioning, Rewritten, Unprovisioned, Unused};
    let lacks_class = |volume: &Volume| matches!(volume.drift, Some(Outdated | Unused | Rewritten | Provisioning | Unprovisioned));
    volumes.classes.target().is_some() && volumes.desired.iter().any(lacks_class)
}

/// Whether members are moving to another StorageClass, and need no action by the user.
pub fn is_moving(volumes: &Volumes) -> bool {
    volumes.with_drift(ClassDrift::Outdated).next().is_some() && blocker(volumes).is_none()
}

/// Returns the problem that the user has to fix before the change can continue, and its remedy.
pub fn blocker(volumes: &Volumes) -> Option<String> {
    if let Some(ClassProblem::Unusable(message) | ClassProblem::Forbidden(message)) = &volumes.infra.class_problem {
        return Some(message.clone());
    }
    if volumes.classes.is_template_outdated() {
        return volumes.infra.resize_rejection.clone();
    }
    volumes.desired.iter().find_map(|volume| {
        let claim = &volume.claim;
        Some(match volume.drift.as_ref()? {
            ClassDrift::Outdated if volumes.replicas < 3 => format!(
                "{claim} has the only copy of the data, so it cannot move to another StorageClass: set replicas to 3, and back to 1 once \
                 the cluster is Ready, or set storage.storageClassName back"
            ),
            ClassDrift::Outdated if volume.used > volumes.size_for_new() => {
                format!("the files in {claim} may not fit into a new volume, so it keeps its StorageClass: raise storage.size")
            }
            ClassDrift::Rewritten => format!(
                "the new volume claim {claim} has another class than storage.storageClassName: check for an admission policy that sets \
                 the class, and then see docs/operations/volumes.md"
            ),
            ClassDrift::Unprovisioned => format!(
                "{claim} has got no volume within {PROGRESS_DEADLINE_SECONDS} s: see `kubectl describe pvc {claim}`, or set the classes in \
                 storage back"
            ),
            ClassDrift::Infeasible => format!(
                "the storage driver cannot modify the volume of {claim}: see `kubectl describe pvc {claim}`, and correct \
                 storage.volumeAttributesClassName"
            ),
            _ => return None,
        })
    })
}
