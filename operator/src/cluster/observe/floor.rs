//! Decides whether a cluster runs below [`LEVEL_FLOOR`], so that the operator must leave it as it is until the user upgrades it.
//!
//! A current member refuses the peers of such a group, or is never ready beside them, and a member of 0.1.0 is migrated irreversibly. So no
//! pod may get another image until every old pod has stopped. Shards forward requests to each other, so one old shard holds back all.

use kvfleet_api::admin::{FLOOR_RELEASE, LEVEL_FLOOR, MemberReport, MemberState};
use kvfleet_crds::conditions::Reason;

use super::{Observed, hibernation, pods::template_image};
use crate::{
    cluster::shard::{replicas, shard},
    error::Error,
};

/// Stands for the level of release 0.1.0, which has none.
pub const LEVEL_OF_0_1: u32 = 0;

/// Returns the message of `StopRequired` if any shard is below the floor and is not stopped.
pub fn stop_required(shards: &[Observed]) -> Option<String> {
    let running = shards.iter().filter(|observed| !is_stopped(observed));
    let below = running.filter_map(|observed| Some((level_below(observed)?, observed)));
    let (level, observed) = below.min_by_key(|(level, _)| *level)?;

    let state = match level {
        LEVEL_OF_0_1 => "runs kvnode 0.1.0".to_owned(),
        level => format!("has feature level {level}"),
    };
    let mut sentences = vec![format!(
        "shard {} {state}, and this operator manages only level {LEVEL_FLOOR} and higher, so it applies no change",
        observed.shard
    )];
    if supports_floor(observed) {
        sentences.push(format!(
            "The members support level {LEVEL_FLOOR}: set spec.maintenance.holdLevel to false, and the level rises once all of them respond"
        ));
    } else if level != LEVEL_OF_0_1 {
        sentences.push(format!(
            "To upgrade one member at a time, install the operator {FLOOR_RELEASE}, set spec.image to {FLOOR_RELEASE} and \
             spec.maintenance.holdLevel to false, and wait for level {LEVEL_FLOOR}"
        ));
    }
    if !observed.cluster.spec.storage.is_in_memory() {
        sentences.push(
            "To upgrade with downtime, set spec.maintenance.hibernated to true, wait until Progressing has the reason Hibernated, set \
             spec.image to the new release, and set hibernated to false"
                .to_owned(),
        );
    }
    Some(sentences.join(". "))
}

/// Returns the shard's level if it is below the floor.
///
/// Every group starts below the floor, and so does one that wakes with a new image. Its members are not ready until they have raised the
/// level. So a report counts only if the member serves at a lower level, or cannot reach the floor. Status and the pods' images count too,
/// because all members may be down.
pub fn level_below(observed: &Observed) -> Option<u32> {
    let recorded = shard(&observed.status).and_then(|shard| shard.level);
    let highest = reports(observed).filter_map(|report| report.level).chain(recorded).max();
    if highest >= Some(LEVEL_FLOOR) {
        return None;
    }

    let stays_below = |report: &MemberReport| report.ready || report.supported_levels.highest < LEVEL_FLOOR;
    let of_image = level_of_old_image(observed);
    if recorded.is_none() && of_image.is_none() && !reports(observed).any(stays_below) {
        return None;
    }
    if reports(observed).any(|report| report.supported_levels.highest == 0) {
        return Some(LEVEL_OF_0_1);
    }
    // A quarantined member reports only the levels that it supports.
    let supported = reports(observed).map(|report| report.supported_levels.highest);
    let of_old_member = supported.filter(|level| *level < LEVEL_FLOOR).min();
    highest.or(of_old_member).or(of_image)
}

/// Returns the highest level of a pod's image, if that is known to be below the floor. Such a shard was left by the operator of 0.1.0, or
/// was woken with its old image.
fn level_of_old_image(observed: &Observed) -> Option<u32> {
    if observed.stateful_set.as_ref().is_some_and(|set| set.applied_by_0_1.is_some()) {
        return Some(LEVEL_OF_0_1);
    }
    let pods = || observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    let known = &shard(&observed.status)?.rollout.as_ref()?.images;
    let in_use = known
        .iter()
        .filter(|known| pods().any(|pod| template_image(observed, pod) == Some(&known.image)));
    in_use.map(|known| known.highest_level).filter(|level| *level < LEVEL_FLOOR).min()
}

/// Returns the error that status reports, unless the user is already stopping the members.
pub fn error(observed: &Observed) -> Option<Error> {
    let message = observed.stop_required.clone()?;
    (!observed.cluster.spec.maintenance.hibernated).then_some(Error::Halted {
        reason: Reason::STOP_REQUIRED,
        message,
    })
}

/// Returns the size to which the StatefulSet of a cluster below the floor must be scaled, if any.
///
/// Its template stays. So members that are woken before all have stopped start with their old image.
pub fn scale_to(observed: &Observed) -> Option<u32> {
    let is_scaled_down = observed.stateful_set.as_ref()?.replicas == 0;
    if hibernation::is_stopped(observed) {
        return (!is_scaled_down).then_some(0);
    }
    // The operator of 0.1.0 recorded no size in status.
    let size = if observed.size > 0 {
        observed.size
    } else {
        replicas(&observed.cluster)
    };
    is_scaled_down.then_some(size)
}

/// Whether the spec releases a level that only `holdLevel` may keep below the floor. The members then get their settings.
pub fn is_level_released(observed: &Observed) -> bool {
    let maintenance = &observed.cluster.spec.maintenance;
    !maintenance.hold_level && !maintenance.hibernated && level_below(observed).is_some() && supports_floor(observed)
}

/// Returns the reason why no group may be formed from the members that respond, if any.
pub fn formation_blocker(observed: &Observed) -> Option<String> {
    let mut all = observed.members.iter().filter_map(|member| member.report.as_ref());
    let old = all.find(|report| report.supported_levels.highest < LEVEL_FLOOR)?;
    Some(format!(
        "{} runs a kvnode that does not support feature level {LEVEL_FLOOR}: set spec.image to {FLOOR_RELEASE} or newer",
        old.name
    ))
}

/// Whether the shard has no pod, and its StatefulSet creates none.
fn is_stopped(observed: &Observed) -> bool {
    let is_scaled_down = observed.stateful_set.as_ref().is_none_or(|set| set.replicas == 0);
    let has_pods = observed.members.iter().any(|member| member.pod_info.is_some());
    // After a failed read, the StatefulSet may be unknown.
    is_scaled_down && !has_pods && observed.fetch_error.is_none()
}

/// Whether members respond, and all of these support the floor.
fn supports_floor(observed: &Observed) -> bool {
    reports(observed).map(|report| report.supported_levels.highest).min() >= Some(LEVEL_FLOOR)
}

/// The reports of the members that hold data.
fn reports(observed: &Observed) -> impl Iterator<Item = &MemberReport> {
    let all = observed.members.iter().filter_map(|member| member.report.as_ref());
    all.filter(|report| report.state != MemberState::Blank)
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::Role;
    use kvfleet_crds::cluster::{Formation, ShardStatus};

    use super::*;
    use crate::cluster::{
        fixtures::{observed, pod, report},
        observe::StatefulSetInfo,
    };

    const FILE: &str = "{storage: {size: 1Gi}}";
    const MEMORY: &str = "{storage: {size: 1Gi, engine: memory}}";

    /// Three ready members at `level`, which support levels up to `highest`. Status records no level.
    fn serving(spec: &str, level: Option<u32>, highest: u32) -> Observed {
        let mut observed = observed(spec);
        for (ordinal, member) in (0..).zip(&mut observed.members) {
            member.pod_info = Some(pod("hash"));
            let report = member.report.insert(report(ordinal, Role::Follower));
            report.level = level;
            report.supported_levels.highest = highest;
        }
        observed
    }

    fn edit_reports(observed: &mut Observed, edit: impl Fn(&mut MemberReport)) {
        observed
            .members
            .iter_mut()
            .filter_map(|member| member.report.as_mut())
            .for_each(edit);
    }

    fn record(observed: &mut Observed, level: u32) {
        observed.status.shards = vec![ShardStatus {
            level: Some(level),
            ..ShardStatus::new(0, Formation::Formed)
        }];
    }

    #[test]
    fn each_cluster_is_offered_only_its_own_ways() {
        let [roll, release, stop] = ["install the operator 0.7.0", "The members support level 10", "hibernated to true"];
        for (spec, level, highest, expected) in [
            (FILE, Some(9), 9, vec![roll, stop]),
            (FILE, Some(9), 10, vec![release, stop]),
            (FILE, None, 0, vec![stop]),
            (MEMORY, Some(4), 4, vec![roll]),
            (MEMORY, Some(9), 10, vec![release]),
            (FILE, Some(10), 10, vec![]),
        ] {
            let message = stop_required(&[serving(spec, level, highest)]).unwrap_or_default();
            let offered: Vec<&str> = [roll, release, stop].into_iter().filter(|way| message.contains(way)).collect();
            assert_eq!(offered, expected, "{spec} {level:?} {highest}: {message}");
        }
    }

    #[test]
    fn group_that_is_about_to_raise_its_level_is_not_below_the_floor() {
        assert_eq!(stop_required(&[observed(FILE)]), None, "a new cluster has no pods");
        for (highest, expected) in [(LEVEL_FLOOR, None), (LEVEL_FLOOR - 1, Some(1))] {
            let mut starting = serving(FILE, Some(1), highest);
            edit_reports(&mut starting, |report| report.ready = false);
            assert_eq!(level_below(&starting), expected);
        }
    }

    #[test]
    fn recorded_level_counts_until_a_member_reports_the_floor() {
        let mut shard = serving(FILE, Some(LEVEL_FLOOR), LEVEL_FLOOR);
        record(&mut shard, 9);
        assert_eq!(level_below(&shard), None);
        shard.members.iter_mut().for_each(|member| member.report = None);
        assert_eq!(level_below(&shard), Some(9));

        let mut with_stray = serving(FILE, Some(9), 9);
        record(&mut with_stray, LEVEL_FLOOR);
        assert_eq!(level_below(&with_stray), None, "an old member of a current group can be replaced");
    }

    #[test]
    fn quarantined_members_are_judged_by_the_levels_that_they_support() {
        let mut shard = serving(FILE, None, 8);
        edit_reports(&mut shard, |report| {
            report.state = MemberState::Quarantined;
            report.ready = false;
        });
        assert_eq!(level_below(&shard), Some(8));
    }

    #[test]
    fn one_old_shard_holds_back_the_cluster_until_it_has_stopped() {
        let mut shards = [serving(FILE, Some(LEVEL_FLOOR), LEVEL_FLOOR), observed(FILE)];
        shards[1].shard = 1;
        record(&mut shards[1], 9);
        for (replicas, has_pod, is_held_back) in [(3, false, true), (0, true, true), (0, false, false)] {
            shards[1].stateful_set = Some(StatefulSetInfo {
                replicas,
                ..StatefulSetInfo::default()
            });
            shards[1].members[2].pod_info = has_pod.then(|| pod("hash"));
            let message = stop_required(&shards).unwrap_or_default();
            assert_eq!(
                message.starts_with("shard 1 has feature level 9"),
                is_held_back,
                "{replicas} {has_pod}"
            );
        }
    }
}
