//! Summarises a cluster without Kubernetes, from the reports of its members.

use std::time::Duration;

use kvfleet_api::admin::{MemberInfo, MemberReport, MemberState};
use kvfleet_crds::conditions::Reason;
use kvfleet_operator::cluster::member_role;

use super::{
    health::{Health, Verdict},
    model::{ClusterSummary, MemberSummary, ShardSummary},
};
use crate::{
    connect::{AdminMember, AdminReports},
    output,
};

/// Higher than the operator's limit, which needs ten seconds of readings. In a single one, a delayed frame looks like a late clock.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(5);

impl ClusterSummary {
    /// A member that was not reached counts as healthy only if its primary reports that it is caught up.
    pub fn of_reports(reports: &AdminReports) -> Self {
        let indexes = reports.shards();
        let shards: Vec<_> = indexes.iter().map(|shard| summarise_shard(reports, *shard)).collect();
        let members = || shards.iter().flat_map(|shard| &shard.members);
        let mut warnings: Vec<_> = reports.failures.iter().map(ToString::to_string).collect();
        let unreached = names(members().filter(|member| member.ready.is_none()));
        if warnings.is_empty() && !unreached.is_empty() {
            warnings.push(format!("no report from {unreached}; pass --admin for every member"));
        }
        let mut verdicts: Vec<_> = shards.iter().map(|shard| judge(reports, shard)).collect();
        if let Some(missing) = (0..indexes.len() as u32).find(|shard| !indexes.contains(shard)) {
            verdicts.push(Verdict::new(
                Health::Unknown,
                "ShardMissing",
                format!("no member of shard {missing} was reached"),
            ));
        }
        let unreachable = |error| Verdict::new(Health::Degraded, "MembersUnreachable", ToString::to_string(error));
        verdicts.extend(reports.failures.first().map(unreachable));
        let first = reports.members.first().map(|member| &member.report);
        let is_common = |version: &String| reports.members.iter().all(|member| member.report.version == *version);
        let informed = indexes.iter().filter_map(|shard| reports.best_informed(*shard));
        ClusterSummary {
            name: first.map(|report| report.cluster_id.clone()).unwrap_or_default(),
            cluster_id: first.map(|report| report.cluster_id.clone()),
            verdict: verdicts.into_iter().min_by_key(|verdict| verdict.health).unwrap_or_default(),
            warnings,
            version: first.map(|report| report.version.clone()).filter(is_common),
            ready_members: members().filter(|member| member.ready == Some(true)).count() as u32,
            desired_members: members().count() as u32,
            tenant_count: Some(informed.map(|member| member.report.tenants).sum()),
            shards,
            ..ClusterSummary::default()
        }
    }
}

fn names<'a>(members: impl Iterator<Item = &'a MemberSummary>) -> String {
    members.map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn summarise_shard(reports: &AdminReports, index: u32) -> ShardSummary {
    let view = reports.best_informed(index).map(|member| &member.report);
    let primary = reports.primary(index).map(|member| &member.report);
    let listed = view.map_or(&[][..], |view| &view.members);

    // A member that has not responded is described from the membership of its shard.
    let unreached = |info: &MemberInfo| {
        let is_behind = primary.is_some() && !info.caught_up;
        let note = is_behind
            .then_some("not replicating")
            .or((!reports.failures.is_empty()).then_some("no report"));
        MemberSummary {
            name: info.name.clone(),
            shard: index,
            id: Some(info.id.to_string()),
            role: Some(member_role(info.role)),
            voter: info.voter,
            responds: (!reports.failures.is_empty()).then_some(false),
            note: note.map(str::to_owned),
            lag: info.lag,
            peer: Some(info.peer.clone()),
            ..MemberSummary::default()
        }
    };

    // A member's own report takes precedence over that.
    let reached = |AdminMember { report, .. }: &AdminMember| {
        let info = listed.iter().find(|info| info.id == report.id);
        MemberSummary {
            name: report.name.clone(),
            shard: index,
            id: Some(report.id.to_string()),
            role: report.role.map(member_role),
            ready: Some(report.ready),
            responds: Some(true),
            note: note(report, info),
            storage_bytes: Some(report.storage_used),
            free_bytes: report.disk.map(|disk| disk.room),
            version: Some(report.version.clone()),
            ..info.map(unreached).unwrap_or_default()
        }
    };

    let is_unreached = |info: &&MemberInfo| reports.of_shard(index).all(|member| member.report.id != info.id);
    let mut members: Vec<_> = reports
        .of_shard(index)
        .map(reached)
        .chain(listed.iter().filter(is_unreached).map(unreached))
        .collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));

    ShardSummary {
        index,
        primary: view.and_then(|view| Some(view.leader.as_ref()?.name.clone())),
        term: view.map(|view| view.term),
        level: view.and_then(|view| view.level),
        members,
        ..ShardSummary::default()
    }
}

fn note(report: &MemberReport, info: Option<&MemberInfo>) -> Option<String> {
    let note = match report.state {
        MemberState::Quarantined => return Some(format!("quarantined: {}", report.reason.as_deref().unwrap_or("no reason given"))),
        MemberState::Blank => "not in a group",
        MemberState::Removed => "removed",
        MemberState::Draining => "shutting down",
        MemberState::Member if report.fenced == Some(true) => "fenced",
        MemberState::Member if report.disk.is_some_and(|disk| disk.room == 0) => "disk full",
        MemberState::Member if info.is_none() => "not in the group",
        MemberState::Member => return None,
    };
    Some(note.to_owned())
}

fn clock_skew(member: &MemberInfo) -> Option<String> {
    let skew_ms = member.clock_skew_ms?;
    let distance = Duration::from_millis(skew_ms.unsigned_abs());
    let direction = if skew_ms > 0 { "ahead of" } else { "behind" };
    (distance > MAX_CLOCK_SKEW).then(|| {
        let distance = output::age(distance + Duration::from_millis(500));
        format!(
            "the clock of {} is {distance} {direction} the median of the voters' clocks: synchronise the machines' clocks",
            member.name
        )
    })
}

fn judge(reports: &AdminReports, shard: &ShardSummary) -> Verdict {
    let index = shard.index;
    let members = &shard.members;
    let Some(leader) = &shard.primary else {
        let message = format!("no member of shard {index} that responded knows a primary");
        let voters = members.iter().filter(|member| member.voter);
        // The members that were not asked may have a quorum among themselves.
        let is_minority = voters.clone().filter(|member| member.ready.is_none()).count() * 2 > voters.count();
        let health = if is_minority && reports.failures.is_empty() {
            Health::Unknown
        } else {
            Health::Unavailable
        };
        return Verdict::new(health, "NoPrimary", message);
    };
    let primary = reports.primary(index).map(|member| &member.report);
    if let Some(primary) = primary {
        let voters = primary.members.iter().filter(|info| info.voter);
        if voters.clone().filter(|info| info.caught_up || primary.hears(info)).count() * 2 <= voters.count() {
            let message = format!("the primary {leader} has no contact with a majority of shard {index}");
            return Verdict::new(Health::Unavailable, "QuorumLost", message);
        }
    }
    if let Some(member) = members.iter().find(|member| member.ready == Some(false) || member.note.is_some()) {
        let message = format!("member {}: {}", member.name, member.note.as_deref().unwrap_or("not ready"));
        return Verdict::new(Health::Degraded, "MemberMissing", message);
    }
    if let Some(message) = primary.and_then(|primary| primary.members.iter().find_map(clock_skew)) {
        return Verdict::new(Health::Degraded, Reason::CLOCK_SKEW.as_str(), message);
    }
    match primary {
        None => Verdict::new(
            Health::Unknown,
            "PrimaryNotReached",
            format!("no report from the primary {leader}; add it to --admin"),
        ),
        Some(primary) if primary.change.is_some() => Verdict::new(
            Health::Progressing,
            "Scaling",
            format!("the members of shard {index} are being changed"),
        ),
        Some(_) => Verdict::new(Health::Healthy, "Ready", "every shard has a primary, and no member is missing"),
    }
}
