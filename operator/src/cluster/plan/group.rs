//! The leader's view of the group: its members, and the membership change in progress.

use kvfleet_api::admin::{ChangeKind, ChangeStage, MemberInfo, MemberReport, MembershipChange};

use crate::cluster::observe::{Observed, members::primary, sizing::ordinal};

/// A group as its leader reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    pub members: Vec<GroupMember>,
    pub active_change: Option<ActiveChange>,
}

/// A membership change that the leader is executing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveChange {
    pub kind: ChangeKind,
    /// The member that joins or leaves.
    pub id: u64,
    /// A description for status, without changing numbers.
    pub progress: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    pub id: u64,
    pub pod: String,
    /// The pod's ordinal. `None` for a member that is not a pod of this shard, which the plan leaves alone.
    pub ordinal: Option<u32>,
    pub voter: bool,
    /// Whether the leader considers the member caught up, by entries, bytes and time.
    pub caught_up: bool,
    /// Whether the member has recently responded to the leader.
    pub reachable: bool,
}

impl GroupView {
    /// Returns `None` without a report from the leader.
    pub fn of(observed: &Observed) -> Option<Self> {
        let (leader, _) = primary(observed)?;
        let report = leader.report.as_ref()?;
        let names = observed.names();
        let member = |member: &MemberInfo| GroupMember {
            id: member.id,
            pod: member.name.clone(),
            ordinal: ordinal(&names, &member.name),
            voter: member.voter,
            caught_up: member.caught_up,
            reachable: report.hears(member),
        };
        Some(GroupView {
            members: report.members.iter().map(member).collect(),
            active_change: report.change.as_ref().map(|change| ActiveChange {
                kind: change.kind,
                id: change.id,
                progress: progress(report, change),
            }),
        })
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &GroupMember> {
        self.members.iter().filter(|member| member.voter)
    }

    pub(super) fn is_voter(&self, id: u64) -> bool {
        self.voters().any(|voter| voter.id == id)
    }

    /// Whether the leader can reach a member in this pod.
    pub(super) fn is_reachable(&self, pod: &str) -> bool {
        self.members.iter().any(|member| member.pod == pod && member.reachable)
    }

    /// Whether the leader has reached a majority. A newly elected leader has not, and cannot judge yet which members are lost.
    pub(super) fn reaches_majority(&self) -> bool {
        self.voters().filter(|voter| voter.reachable).count() * 2 > self.voters().count()
    }
}

/// Describes a change without numbers: one that changes with traffic would cause a status write in every reconcile.
fn progress(report: &MemberReport, change: &MembershipChange) -> String {
    let subject = report.members.iter().find(|member| member.id == change.id);
    let pod = subject.map_or_else(|| change.id.to_string(), |member| member.name.clone());
    match change.stage {
        ChangeStage::CatchingUp => format!("{pod} is catching up"),
        ChangeStage::Adding => format!("{pod} is being added"),
        ChangeStage::Committing => format!("the group is committing the membership change for {pod}"),
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::Role;

    use super::*;
    use crate::cluster::fixtures::{observed, report};

    #[test]
    fn progress_message_has_no_changing_numbers() {
        let mut shard = observed("{storage: {size: 1Gi}}");
        let mut leader = report(0, Role::Primary);
        leader.change = Some(MembershipChange {
            kind: ChangeKind::Replace,
            id: 3,
            replaces: Some(9),
            since_ms: 0,
            stage: ChangeStage::CatchingUp,
            entries_behind: Some(123_456),
            bytes_behind: Some(123_456),
        });
        shard.members[0].report = Some(leader);
        let change = GroupView::of(&shard).unwrap().active_change.unwrap();
        assert_eq!((change.id, change.progress.as_str()), (3, "prod-s0-2 is catching up"));
    }

    #[test]
    fn view_marks_lagging_unreachable_and_foreign_members() {
        let mut shard = observed("{storage: {size: 1Gi}}");
        assert_eq!(GroupView::of(&shard), None);
        let mut leader = report(0, Role::Primary);
        leader.members[1].heard_ms = Some(30);
        leader.members[2].heard_ms = Some(MemberReport::MAX_SILENCE_MS + 1);
        leader.members[2].name = "foreign-s0-2".to_owned();
        leader.members[2].caught_up = false;
        shard.members[0].report = Some(leader);
        let group = GroupView::of(&shard).unwrap();
        let actual: Vec<_> = group
            .members
            .iter()
            .map(|member| (member.ordinal, member.reachable, member.caught_up))
            .collect();
        assert_eq!(actual, [(Some(0), true, true), (Some(1), true, true), (None, false, false)]);
    }
}
