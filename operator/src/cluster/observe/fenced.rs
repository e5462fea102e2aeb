//! Compares `maintenance.fencedMembers` with the members' status. A fenced member serves no clients, but stays in its Raft group.

use kvfleet_api::admin::MemberState;

use super::{Member, Observed};

/// Whether the spec lists this member as fenced.
pub fn is_requested(observed: &Observed, member: &Member) -> bool {
    observed.cluster.spec.maintenance.fenced_members.contains(&member.pod)
}

/// Whether the member participates in the group, and is unready only because it is fenced.
pub fn is_participating(member: &Member) -> bool {
    let report = member.report.as_ref();
    report.is_some_and(|report| report.fenced == Some(true) && report.state == MemberState::Member && report.leader.is_some())
}

/// Returns a pod whose fence must change, and whether it is to be fenced. Unfencing comes first.
pub fn pending_change(observed: &Observed) -> Option<(String, bool)> {
    let pending = observed.members.iter().filter_map(|member| {
        let should_fence = is_requested(observed, member);
        (member.report.as_ref()?.fenced? != should_fence).then(|| (member.pod.clone(), should_fence))
    });
    pending.min_by_key(|(_, should_fence)| *should_fence)
}

/// Describes the state of each listed pod, for status.
pub fn message(observed: &Observed) -> Option<String> {
    let messages = observed.cluster.spec.maintenance.fenced_members.iter().filter_map(|pod| {
        let Some(member) = observed.members.iter().find(|member| member.pod == *pod) else {
            let is_unknown = observed.shard == 0 && !observed.all_members().any(|member| member.pod == *pod);
            return is_unknown.then(|| format!("{pod} is not a pod of this cluster"));
        };
        Some(match member.report.as_ref().map(|report| report.fenced) {
            Some(Some(true)) => format!("{pod} is fenced"),
            Some(None) => format!("{pod} cannot be fenced, because it is quarantined"),
            Some(Some(false)) | None => format!("{pod} has not confirmed its fence"),
        })
    });
    let messages: Vec<String> = messages.collect();
    (!messages.is_empty()).then(|| format!("{}: edit spec.maintenance.fencedMembers to unfence", messages.join("; ")))
}
