//! Builds the operator's observation of a [`Simulator`], including the members' reports.

use std::sync::Arc;

use kvfleet_api::admin::{
    ChangeKind, ChangeStage, LEVEL_FLOOR, LevelRange, MemberAddress, MemberInfo, MemberReport, MemberState, MembershipChange, Role,
};
use kvfleet_crds::cluster::Formation;

use super::{SimMember, Simulator};
use crate::cluster::observe::{Claim, InfraState, Member, Observed, floor, missing_nodes::NODE_GRACE_PERIOD, sizing, volumes::Volumes};

impl Simulator {
    pub(super) fn observe(&self) -> Observed {
        let claims: Vec<Claim> = self.claims.values().cloned().map(Arc::new).collect();
        let existing = self.pods.keys().next_back().map_or(0, |ordinal| ordinal + 1);
        let set_info = self.set.as_ref().map(|set| set.info.clone());
        let (size, slots) = sizing::size_and_slots(
            &self.cluster,
            &self.status,
            &self.names,
            &claims,
            set_info.as_ref().map(|set| set.replicas),
            existing,
        );

        let member = |ordinal| Member {
            pod_info: self.pods.get(&ordinal).cloned(),
            report: self.report(ordinal),
            ..Member::empty(self.pod_name(ordinal))
        };
        let mut observed = Observed {
            cluster: self.cluster.clone(),
            shard: self.names.shard(),
            siblings: Vec::new(),
            status: self.status.clone(),
            claims,
            infra: self.infra_state(),
            members: (0..slots).map(member).collect(),
            size,
            has_stateful_set: set_info.is_some(),
            stateful_set: set_info,
            now: self.now,
            admin: None,
            fetch_error: None,
            restarting: None,
            stop_required: None,
        };

        if observed.formation() == Formation::Pending {
            sizing::fit_to_membership(&mut observed, &self.names);
        }
        observed.infra.class_problem = match &self.class_problem {
            Some(problem) if Volumes::of(&observed).has_class_drift() => Some(problem.clone()),
            _ => None,
        };
        observed.stop_required = floor::stop_required(std::slice::from_ref(&observed));
        observed
    }

    fn infra_state(&self) -> InfraState {
        let mut infra = InfraState {
            transfer_cooldown: self.now < self.next_transfer,
            ..InfraState::default()
        };
        for (ordinal, pod) in &self.pods {
            let name = self.pod_name(*ordinal);
            if let Some(since) = self.lost_nodes.get(ordinal) {
                infra
                    .node_deleted
                    .extend((*since + NODE_GRACE_PERIOD <= self.now).then(|| (name, "node".to_owned())));
            } else if self.cordoned.contains(ordinal) && pod.node.is_some() {
                infra.cordoned.push(name);
            } else if self.unprovisioned.contains(ordinal) && !pod.deleting && !self.claims.contains_key(ordinal) {
                infra.claim_missing.push(name);
            } else if self.stranded.contains(ordinal) && !pod.deleting {
                if self.claims.contains_key(ordinal) {
                    drop(infra.stranded.insert(name, "node".to_owned()))
                } else {
                    infra.claim_missing.push(name)
                }
            }
        }
        infra
    }

    pub(super) fn report(&self, ordinal: u32) -> Option<MemberReport> {
        let disk = self.live_disk(ordinal)?;
        let member = self.group.iter().find(|member| member.id == disk.id && !disk.quarantined);
        let role = |member: &SimMember| {
            if !member.voter {
                Role::Learner
            } else if self.leader == Some(*member) {
                Role::Primary
            } else {
                Role::Follower
            }
        };

        let member_info = |member: &SimMember| MemberInfo {
            id: member.id,
            name: self.pod_name(member.ordinal),
            peer: String::new(),
            voter: member.voter,
            role: role(member),
            lag: Some(if self.is_caught_up(member) { 0 } else { u64::MAX }),
            lag_bytes: None,
            caught_up: self.is_caught_up(member),
            clock_skew_ms: None,
            heard_ms: self.is_live(member).then_some(0),
        };

        let (level, format) = self.versions;
        let old_level = self.old_level(ordinal);
        let highest = old_level.unwrap_or(level.max(LEVEL_FLOOR));
        let may_serve = level >= LEVEL_FLOOR || old_level.is_some();
        Some(MemberReport {
            cluster_id: self.status.cluster_id.clone().unwrap_or_default(),
            shard: self.names.shard(),
            id: disk.id,
            name: self.pod_name(ordinal),
            version: String::new(),
            format,
            state: match member {
                Some(_) => MemberState::Member,
                None if disk.quarantined => MemberState::Quarantined,
                None => MemberState::Blank,
            },
            reason: None,
            role: member.map(role),
            ready: member.is_some_and(|member| member.voter) && self.leader.is_some() && !disk.fenced && may_serve,
            fenced: (!disk.quarantined).then_some(disk.fenced),
            term: member.map_or(0, |_| self.term),
            leader: member.and(self.leader).map(|leader| MemberAddress {
                id: leader.id,
                name: self.pod_name(leader.ordinal),
                peer: String::new(),
                voter: true,
            }),
            last_log_index: member.map(|_| 1),
            last_log_term: member.map(|_| self.term),
            trust: None,
            applied_index: member.map(|_| 1),
            applied_revision: 1,
            members: member.iter().flat_map(|_| &self.group).map(member_info).collect(),
            change: self
                .replacement
                .filter(|_| member == self.leader.as_ref())
                .map(|replacement| MembershipChange {
                    kind: ChangeKind::Replace,
                    id: replacement.new,
                    replaces: Some(replacement.old),
                    since_ms: 0,
                    stage: ChangeStage::CatchingUp,
                    entries_behind: None,
                    bytes_behind: None,
                }),
            level: (member.is_some() && highest > 0).then_some(level),
            level_held_by: Vec::new(),
            supported_levels: LevelRange {
                lowest: highest.min(1),
                highest,
            },
            storage_used: 0,
            disk: None,
            tenants: 0,
        })
    }
}
