//! Plans the expansion of [`Volumes`]. A volume that is larger than needed is never shrunk.
//!
//! Each [`Action`] is derived from the current PVCs and StatefulSet, so the plan resumes after a crash at any write.

use kvfleet_crds::cluster::AutoGrow;

use super::action::Action;
use crate::cluster::observe::volumes::{Volume, Volumes};

const MIB: u64 = 1 << 20;

/// Returns the next write. The template comes first: if the StorageClass cannot expand volumes, only new volumes can have the new size.
pub fn next(volumes: &Volumes) -> Option<Action> {
    if volumes.infra.resize_backoff {
        return None;
    }
    if let Some(size) = new_template_size(volumes) {
        return Some(Action::RecreateSet { size });
    }
    let to = target(volumes);
    if let Some(claims) = names(too_small(volumes).filter(|volume| volume.requested < to)) {
        return Some(Action::Grow { claims, to });
    }
    let to = volumes.desired.iter().find_map(|volume| lowered(volumes, volume))?;
    let claims = names(volumes.desired.iter().filter(|volume| lowered(volumes, volume) == Some(to)))?;
    Some(Action::Lower { claims, to })
}

/// Returns the request that replaces a pending one which is too large. Kubernetes accepts a lower request only above the capacity, and only
/// since 1.32.
fn lowered(volumes: &Volumes, volume: &Volume) -> Option<u64> {
    if volume.loss.is_some() {
        return None;
    }
    let capacity = volume.capacity?;
    let target = target(volumes);
    let is_too_small = capacity < target;
    let (to, may_lower) = if is_too_small {
        // Earlier operator releases did not annotate their requests, but gave all PVCs the same one.
        let is_common = volumes.desired.iter().all(|other| other.requested == volume.requested);
        (target, volume.is_own_request || volume.resize_error.is_some() || is_common)
    } else {
        // The volume is large enough, so a rejected request is not retried.
        let is_rejected = volumes.infra.resize_rejection.is_some();
        (capacity.saturating_add(MIB), volume.is_own_request && !is_rejected)
    };
    (may_lower && to < volume.requested).then_some(to)
}

/// Returns the resize to wait for, if any.
pub fn pending(volumes: &Volumes) -> Option<Action> {
    if let Some(size) = new_template_size(volumes) {
        return Some(Action::AwaitSet { size });
    }
    let claims = names(too_small(volumes))?;
    Some(Action::AwaitGrowth {
        claims,
        to: target(volumes),
    })
}

/// Returns the reason why the volumes do not reach the target size, for status.
pub fn failure(volumes: &Volumes) -> Option<String> {
    let to = target(volumes);
    let needs_write = |volume: &Volume| volume.requested < to || lowered(volumes, volume).is_some();
    let is_due = new_template_size(volumes).is_some() || too_small(volumes).any(needs_write);
    let failed = |volume: &Volume| Some(format!("{} is not expanded: {}", volume.claim, volume.resize_error.as_ref()?));
    let rejection = if is_due { volumes.infra.resize_rejection.clone() } else { None };
    rejection.or_else(|| too_small(volumes).find_map(failed))
}

/// A template with other classes is left to [`super::classes`], which first checks that they exist.
fn new_template_size(volumes: &Volumes) -> Option<u64> {
    let size = volumes.size_for_new();
    (volumes.template? != size && !volumes.classes.is_template_outdated()).then_some(size)
}

/// Only a bound PVC can be expanded.
fn too_small(volumes: &Volumes) -> impl Iterator<Item = &Volume> {
    let to = target(volumes);
    let kept = volumes.desired.iter().filter(|volume| volume.loss.is_none());
    kept.filter(move |volume| volume.capacity.is_some_and(|capacity| capacity < to))
}

fn names<'a>(volumes: impl Iterator<Item = &'a Volume>) -> Option<Vec<String>> {
    let names: Vec<String> = volumes.map(|volume| volume.claim.clone()).collect();
    (!names.is_empty()).then_some(names)
}

/// Returns the target size. All members hold the same data, so all volumes follow the fullest one.
pub fn target(volumes: &Volumes) -> u64 {
    let sizes = volumes
        .desired
        .iter()
        .filter_map(|volume| auto_grow_size(volume, volumes.auto_grow.as_ref()?));
    sizes.fold(volumes.min_size(), u64::max)
}

/// Returns the size that a full volume grows to. It is computed from the reported file system and not from the PVC, so that a report from
/// before an expansion yields the same size again, and not the next one.
fn auto_grow_size(volume: &Volume, policy: &AutoGrow) -> Option<u64> {
    let capacity = volume
        .capacity
        .filter(|capacity| *capacity >= volume.requested || volume.resize_error.is_some())?;
    let disk = volume.disk?;
    let (size, used) = if disk.size <= capacity {
        (disk.size, disk.size.saturating_sub(disk.room))
    } else {
        // The volume is a directory of a shared file system, where a larger PVC does not help against the files of others.
        (capacity, volume.used)
    };
    let percent_of = |percent: u32| size.saturating_mul(u64::from(percent)) / 100;
    let larger = size.saturating_add(percent_of(policy.by_percent)).checked_next_multiple_of(MIB)?;
    let larger = larger.min(policy.max.bytes().ok()?);
    (used >= percent_of(policy.at_percent) && larger > capacity).then_some(larger)
}
