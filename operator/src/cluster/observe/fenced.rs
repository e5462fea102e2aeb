//! `maintenance.fencedMembers`, beside what the members say of themselves.

use kvfleet_api::admin::MemberState;

use super::{Member, Observed};

/// Whether the spec names this member.
pub fn is_named(observed: &Observed, member: &Member) -> bool {
    observed.cluster.spec.maintenance.fenced_members.contains(&member.pod)
}

/// Whether it takes part in the group, and is not ready because it is fenced.
pub fn takes_part(member: &Member) -> bool {
    let report = member.report.as_ref();
    report.is_some_and(|report| report.fenced == Some(true) && report.state == MemberState::Member && report.leader.is_some())
}

/// A member that has to be told, and whether it is to be fenced. One that returns to service comes first.
pub fn due(observed: &Observed) -> Option<(String, bool)> {
    let due = observed.members.iter().filter_map(|member| {
        let wanted = is_named(observed, member);
        (member.report.as_ref()?.fenced? != wanted).then(|| (member.pod.clone(), wanted))
    });
    due.min_by_key(|(_, wanted)| *wanted)
}

/// For people: what has become of each name in the field.
pub fn message(observed: &Observed) -> Option<String> {
    let told = observed.cluster.spec.maintenance.fenced_members.iter().filter_map(|pod| {
        let Some(member) = observed.members.iter().find(|member| member.pod == *pod) else {
            let is_unknown = observed.shard == 0 && !observed.all_members().any(|member| member.pod == *pod);
            return is_unknown.then(|| format!("{pod} is no pod of this cluster"));
        };
        Some(match member.report.as_ref().map(|report| report.fenced) {
            Some(Some(true)) => format!("{pod} is fenced"),
            Some(None) => format!("{pod} cannot be fenced, because its image is too old or it is quarantined"),
            Some(Some(false)) | None => format!("{pod} has not confirmed its fence"),
        })
    });
    let told: Vec<String> = told.collect();
    (!told.is_empty()).then(|| format!("{}: edit spec.maintenance.fencedMembers to end this", told.join("; ")))
}
