//! Builds the per-member entries and the feature levels of a shard's status.

use kvfleet_api::admin::{DiskStats, MemberReport, MemberState, Role};
use kvfleet_crds::{
    cluster::{MemberRole, MemberStatus, ShardStatus},
    quantity::Quantity,
};

use super::volumes::disk;
use crate::cluster::observe::{
    Observed, PollResult,
    members::{is_level_raise_pending, primary},
    volumes::Volumes,
};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

pub(super) fn members(observed: &Observed, old: Option<&ShardStatus>, storage_bytes: Option<u64>, usage_due: bool) -> Vec<MemberStatus> {
    let membership = primary(observed)
        .and_then(|(leader, _)| leader.report.as_ref())
        .map(|report| report.members.as_slice());
    let volumes = Volumes::of(observed);
    observed
        .members
        .iter()
        .map(|member| {
            let before = old.and_then(|shard| shard.members.iter().find(|before| before.pod == member.pod));
            // A member that responded recently or was not polled keeps its previous role and readiness, unless its pod is not ready.
            let (report, kept) = match member.poll_result() {
                PollResult::Report(report) => (Some(report), None),
                PollResult::NotPolled(_) => (None, before),
                PollResult::NoResponse(_) if member.responded_recently => (None, before),
                PollResult::NoResponse(_) => (None, None),
            };
            let last_id = report.map(|report| report.id.to_string()).or_else(|| before?.id.clone());
            let (id, voter) = match (membership, before) {
                (Some(membership), _) => {
                    let is_voter = membership.iter().any(|entry| entry.voter && Some(entry.id.to_string()) == last_id);
                    (last_id, is_voter)
                }
                // Without a leader, keep the previous voter's id even if its pod runs a different member.
                (None, Some(before)) if before.voter && before.id.is_some() => (before.id.clone(), true),
                (None, _) => (last_id, false),
            };
            // The usage of a blank member is meaningless.
            let used = report
                .filter(|report| report.state != MemberState::Blank)
                .map(|report| report.storage_used);
            let used_before = before.and_then(|before| before.storage_used.clone());
            MemberStatus {
                pod: member.pod.clone(),
                id,
                role: match report {
                    Some(report) => report.role.map(member_role),
                    None => kept.and_then(|kept| kept.role),
                },
                voter,
                // The Service only routes to pods that Kubernetes also considers ready.
                ready: report.map_or_else(|| kept.is_some_and(|kept| kept.ready), |report| report.ready) && member.is_pod_ready(),
                storage_used: match (used_before, used) {
                    (Some(before), Some(used)) if usage_due && is_significant(&before, used, storage_bytes) => {
                        Some(rounded(used, storage_bytes))
                    }
                    (None, Some(used)) => Some(rounded(used, storage_bytes)),
                    (before, _) => before,
                },
                storage_room: free_space(
                    before.and_then(|before| before.storage_room.clone()),
                    disk(&volumes, member),
                    usage_due,
                ),
            }
        })
        .collect()
}

/// Returns the free space to report. It changes in the same steps as the usage, which are finer when little space is left.
fn free_space(before: Option<Quantity>, disk: Option<DiskStats>, usage_due: bool) -> Option<Quantity> {
    let Some(DiskStats { size, room: free }) = disk else {
        return before;
    };
    let has_changed = |reported: u64| reported.abs_diff(free) >= if reported.min(free) <= size / 5 { size / 100 } else { size / 20 };
    let kept = before.filter(|before| !(usage_due && before.bytes().map_or(true, has_changed)));
    kept.or_else(|| Some(rounded(free, Some(size))))
}

/// Converts the role in a member's report to that in status.
pub fn member_role(role: Role) -> MemberRole {
    match role {
        Role::Primary => MemberRole::Primary,
        Role::Follower => MemberRole::Follower,
        Role::Learner => MemberRole::Learner,
    }
}

/// Whether the usage has changed enough to report. Log segments and engine files fluctuate by several percent of a small volume even
/// without writes, so the threshold is 5%, and 1% only when the volume is at least 80% full.
fn is_significant(reported: &Quantity, used: u64, storage_bytes: Option<u64>) -> bool {
    let Ok(reported) = reported.bytes() else { return true };
    let Some(total) = storage_bytes else { return true };
    let almost_full = reported.max(used) >= total / 5 * 4;
    let step = if almost_full { total / 100 } else { total / 20 };
    reported.abs_diff(used) >= step.max(1)
}

/// Returns the feature level and, if any member supports a higher one, the highest level that all members support.
///
/// While the leader is about to raise the level, which takes seconds, the previous values are kept so that the change is reported once.
pub(super) fn levels(observed: &Observed, old: Option<&ShardStatus>) -> (Option<u32>, Option<u32>) {
    let kept = (old.and_then(|shard| shard.level), old.and_then(|shard| shard.supported_level));
    let Some(leader) = primary(observed).and_then(|(leader, _)| leader.report.as_ref()) else {
        return kept;
    };
    let Some(level) = leader.level else { return kept };
    if is_level_raise_pending(observed) {
        return kept;
    }
    let max_level = |report: &MemberReport| report.supported_levels.highest;
    let reports = || observed.members.iter().filter_map(|member| member.report.as_ref());
    let any_supports_more = reports().any(|report| max_level(report) > level);
    let common = if any_supports_more { reports().map(max_level).min() } else { None };
    // A member that did not respond may be the one with the lowest supported level.
    let all_responded = observed.members.iter().all(|member| member.report.is_some());
    (Some(level), if all_responded || common.is_none() { common } else { kept.1 })
}

/// Rounds down to a multiple of 1% of the volume size.
fn rounded(used: u64, storage_bytes: Option<u64>) -> Quantity {
    let step = storage_bytes.map_or(MIB, |bytes| bytes / 100).max(1);
    let stepped = used / step * step;
    let text = match stepped {
        0 => "0".to_owned(),
        small if small < 10 * MIB => format!("{}Ki", small / KIB),
        large => format!("{}Mi", large / MIB),
    };
    Quantity::from(text.as_str())
}
