//! Finds volume problems for the Degraded condition. Messages contain no numbers that change with traffic.

use kvfleet_api::admin::{DiskStats, MIN_FILE_SYSTEM_BYTES};
use kvfleet_crds::{
    cluster::Formation,
    conditions::{ConditionType, Reason, find},
};

use crate::cluster::observe::{
    Member, Observed,
    class_change::ClassDrift,
    volumes::{Volume, VolumeLoss, Volumes},
};
use crate::cluster::plan::volumes::{classes, growth};

/// A volume is nearly full when its free space is below this percentage of its size.
const LOW_PERCENT: u64 = 10;
/// A nearly full volume recovers only at this percentage, because the log and compactions make the free space fluctuate.
const RECOVERED_PERCENT: u64 = 15;

/// Returns the most severe volume problem.
pub(super) fn problem(observed: &Observed) -> Option<(Reason, String)> {
    let volumes = Volumes::of(observed);
    let is_moving = classes::is_moving(&volumes);
    let is_planned = |volume: &Volume| match (&volume.loss, &volume.drift) {
        (Some(VolumeLoss::Deleted), Some(ClassDrift::Outdated)) => is_moving,
        (_, drift) => *drift == Some(ClassDrift::Unused),
    };
    let lost = volumes.desired.iter().filter(|volume| !is_planned(volume));
    let lost: Vec<String> = lost
        .filter_map(|volume| Some(format!("the volume claim {} {}", volume.claim, volume.loss.as_ref()?)))
        .collect();
    if !lost.is_empty() {
        return Some((
            Reason::VOLUME_LOST,
            format!("{}: see Progressing for the state of the replacement", lost.join("; ")),
        ));
    }
    if let Some(command) = volumes.infra.relabel_commands.first() {
        let message = format!("a member's volume claim has lost its labels, so the operator cannot manage it: run `{command}`");
        return Some((Reason::FOREIGN_VOLUMES, message));
    }
    // The volumes of the new class have the new size.
    let cause = if is_moving { None } else { growth::failure(&volumes) };
    let failure = cause.map(|cause| {
        format!(
            "{cause}. Fix the cause (the StorageClass needs allowVolumeExpansion), or set storage.size back to status.volumeSize. \
             For a class that cannot expand, see docs/operations/volumes.md"
        )
    });
    let too_small = too_small(observed);
    if !too_small.is_empty() {
        let message = format!(
            "the volumes of {} are too small for any data, because the log and the storage engine need all of the space: {}",
            too_small.join(", "),
            failure.as_deref().unwrap_or("raise storage.size to at least 256Mi")
        );
        return Some((Reason::STORAGE_LOW, message));
    }
    let low = nearly_full(observed, &volumes);
    if low.is_empty() {
        // Before the group is formed, the blocked pods show the cause.
        let is_formed = observed.formation() == Formation::Formed;
        let blocked = if is_formed { classes::blocker(&volumes) } else { None };
        let blocked = blocked.map(|message| (Reason::VOLUME_CHANGE_BLOCKED, message));
        return blocked.or(failure.map(|message| (Reason::RESIZE_FAILED, message)));
    }
    let remedy = match (&failure, &volumes.auto_grow) {
        (Some(failure), _) => failure.as_str(),
        _ if observed.cluster.spec.storage.is_in_memory() => "delete records, or move tenants to a larger cluster",
        (None, Some(_)) => "raise storage.autoGrow.max or storage.size, or delete records",
        (None, None) => "raise storage.size, set storage.autoGrow, or delete records",
    };
    let message = format!(
        "the volumes of {} are nearly full, and a full cluster rejects writes that add data: {remedy}",
        low.join(", ")
    );
    Some((Reason::STORAGE_LOW, message))
}

/// Returns a member's disk stats, capped at the volume's capacity in case the file system is shared.
pub(super) fn disk(volumes: &Volumes, member: &Member) -> Option<DiskStats> {
    let disk = member.report.as_ref()?.disk?;
    let volume = volumes.desired.iter().find(|volume| volume.pod == member.pod);
    let size = disk.size.min(volume.and_then(|volume| volume.capacity).unwrap_or(volumes.size));
    Some(DiskStats {
        size,
        room: disk.room.min(size),
    })
}

/// Members whose file system is below the minimum. The size of the claim does not count: the file system may be larger.
fn too_small(observed: &Observed) -> Vec<&str> {
    let is_too_small = |member: &&Member| {
        let disk = member.report.as_ref().and_then(|report| report.disk);
        disk.is_some_and(|disk| disk.size < MIN_FILE_SYSTEM_BYTES && disk.room == 0)
    };
    observed
        .members
        .iter()
        .filter(is_too_small)
        .map(|member| member.pod.as_str())
        .collect()
}

fn nearly_full<'a>(observed: &'a Observed, volumes: &Volumes) -> Vec<&'a str> {
    let previous =
        find(&observed.status.conditions, ConditionType::DEGRADED).filter(|previous| previous.reason == Reason::STORAGE_LOW.as_str());
    let is_low = |member: &&Member| {
        let was_low = previous.is_some_and(|previous| previous.message.contains(&format!(" {}", member.pod)));
        let percent = if was_low { RECOVERED_PERCENT } else { LOW_PERCENT };
        disk(volumes, member).map_or(was_low && member.report.is_none(), |disk| disk.room < disk.size / 100 * percent)
    };
    observed.members.iter().filter(is_low).map(|member| member.pod.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
    use kvfleet_api::admin::Role;
    use kvfleet_crds::conditions::{Observation, transition};

    use super::*;
    use crate::cluster::fixtures::{observed, report};

    #[test]
    fn too_small_volume_is_reported_with_the_remedy() {
        let mut observed = observed("{storage: {size: 64Mi}}");
        let mut message_at = |size: u64, free: u64| {
            let mut member_report = report(1, Role::Follower);
            member_report.disk = Some(DiskStats { size, room: free });
            observed.members[1].report = Some(member_report);
            problem(&observed).map(|(_, message)| message.replace(&observed.members[1].pod, "POD"))
        };
        let message = message_at(55 << 20, 0).unwrap();
        assert!(message.starts_with("the volumes of POD are too small for any data"), "{message}");
        assert!(message.ends_with("raise storage.size to at least 256Mi"), "{message}");
        assert!(message_at(230 << 20, 0).unwrap().contains("nearly full"));
        assert_eq!(message_at(100 << 30, 50 << 30), None, "a directory of a large file system");
    }

    #[test]
    fn storage_low_has_hysteresis() {
        let mut observed = observed("{storage: {size: 100Gi}}");
        // The last case is a directory on a large file system, with more free space than the volume's size.
        for (size, free, is_low) in [
            (100, 12, false),
            (100, 9, true),
            (100, 12, true),
            (100, 16, false),
            (9_000, 200, false),
        ] {
            let mut member_report = report(1, Role::Follower);
            member_report.disk = Some(DiskStats {
                size: size << 30,
                room: free << 30,
            });
            observed.members[1].report = Some(member_report);
            let (reason, message) = problem(&observed).unwrap_or((Reason::HEALTHY, String::new()));
            assert_eq!(reason == Reason::STORAGE_LOW, is_low, "{free} of {size}");
            let degraded = vec![Observation::new(ConditionType::DEGRADED, is_low, reason, message)];
            observed.status.conditions = transition(&[], degraded, None, &Time(Timestamp::UNIX_EPOCH));
        }
    }
}
