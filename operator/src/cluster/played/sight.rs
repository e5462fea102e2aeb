//! What the operator would see of a [`World`].

use std::sync::Arc;

use kvfleet_api::admin::{LevelRange, MemberAddress, MemberReport, MemberStanding, MemberState, Role};
use kvfleet_crds::cluster::Formation;

use super::{Seat, World};
use crate::cluster::observe::{Claim, Member, Observed, Surroundings, missing_nodes::GONE_AFTER, release_0_1, set};

impl World {
    pub(super) fn observe(&self) -> Observed {
        let claims: Vec<Claim> = self.claims.values().cloned().map(Arc::new).collect();
        let there = self.pods.keys().next_back().map_or(0, |ordinal| ordinal + 1);
        let seen = self.set.as_ref().map(|set| set.seen.clone());
        let (size, places) = set::extent(
            &self.cluster,
            &self.status,
            &self.names,
            &claims,
            seen.as_ref().map(|set| set.replicas),
            there,
        );
        let member = |ordinal| Member {
            seen: self.pods.get(&ordinal).cloned(),
            report: self.report(ordinal),
            ..Member::empty(self.pod_name(ordinal))
        };
        let mut observed = Observed {
            cluster: self.cluster.clone(),
            shard: self.names.shard(),
            others: Vec::new(),
            status: self.status.clone(),
            claims,
            surroundings: self.surroundings(),
            members: (0..places).map(member).collect(),
            size,
            has_set: seen.is_some(),
            set: seen,
            now: self.now,
            admin: None,
            unread: None,
            restarting: None,
        };
        release_0_1::translate(&mut observed);
        if observed.formation() == Formation::Pending {
            set::take_in_those_named(&mut observed, &self.names);
        }
        observed
    }

    fn surroundings(&self) -> Surroundings {
        let mut found = Surroundings {
            handed_over_lately: self.now < self.next_handover,
            ..Surroundings::default()
        };
        for (ordinal, pod) in &self.pods {
            let name = self.pod_name(*ordinal);
            if let Some(since) = self.nodeless.get(ordinal) {
                found
                    .nodeless
                    .extend((*since + GONE_AFTER <= self.now).then(|| (name, "node".to_owned())));
            } else if self.cordoned.contains(ordinal) && pod.node.is_some() {
                found.cordoned.push(name);
            } else if self.stranded.contains(ordinal) && !pod.deleting {
                match self.claims.contains_key(ordinal) {
                    true => drop(found.stranded.insert(name, "node".to_owned())),
                    false => found.unclaimed.push(name),
                }
            }
        }
        found
    }

    pub(super) fn report(&self, ordinal: u32) -> Option<MemberReport> {
        let disk = self.answering(ordinal)?;
        let seat = self.group.iter().find(|seat| seat.id == disk.id && !disk.quarantined);
        let role = |seat: &Seat| match seat.voter {
            true if self.leader == Some(*seat) => Role::Primary,
            true => Role::Follower,
            false => Role::Learner,
        };
        let image = self
            .pods
            .get(&ordinal)
            .and_then(|pod| pod.image.as_ref().or(pod.container_image.as_ref()));
        let has_levels = image.is_none_or(|image| !self.images_of_0_1.contains(image));
        let standing = |seat: &Seat| MemberStanding {
            id: seat.id,
            name: self.pod_name(seat.ordinal),
            peer: String::new(),
            voter: seat.voter,
            role: role(seat),
            lag: Some(if self.is_caught_up(seat) { 0 } else { u64::MAX }),
            lag_bytes: None,
            caught_up: has_levels && self.is_caught_up(seat),
            clock_skew_ms: None,
            heard_ms: self.is_live(seat).then_some(0),
        };
        let (level, format) = self.versions;
        Some(MemberReport {
            cluster_id: self.status.cluster_id.clone().unwrap_or_default(),
            shard: self.names.shard(),
            id: disk.id,
            name: self.pod_name(ordinal),
            version: String::new(),
            format,
            state: match seat {
                Some(_) => MemberState::Member,
                None if disk.quarantined => MemberState::Quarantined,
                None => MemberState::Blank,
            },
            reason: None,
            role: seat.map(role),
            ready: seat.is_some_and(|seat| seat.voter) && self.leader.is_some() && !disk.fenced,
            fenced: (has_levels && !disk.quarantined).then_some(disk.fenced),
            term: seat.map_or(0, |_| self.term),
            leader: seat.and(self.leader).map(|leader| MemberAddress {
                id: leader.id,
                name: self.pod_name(leader.ordinal),
                peer: String::new(),
                voter: true,
            }),
            last_log_index: seat.map(|_| 1),
            last_log_term: seat.map(|_| self.term),
            trust: None,
            applied_index: seat.map(|_| 1),
            applied_revision: 1,
            members: seat.iter().flat_map(|_| &self.group).map(standing).collect(),
            change: None,
            level: seat.filter(|_| has_levels).map(|_| level),
            level_held_by: Vec::new(),
            supported_levels: match has_levels {
                true => LevelRange { lowest: 1, highest: level },
                false => LevelRange { lowest: 0, highest: 0 },
            },
            storage_used: 0,
            disk: None,
            tenants: 0,
        })
    }
}
