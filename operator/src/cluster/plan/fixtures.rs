//! Test fixtures for the plan. The pods are named `p0`, `p1` and so on.

use kvfleet_api::admin::MemberState;
use kvfleet_crds::cluster::Formation;

use super::{
    group::GroupMember,
    input::{MemberSlot, PlanInput},
};

/// An input with one slot per report, and no information from status, PVCs or a leader.
pub(super) fn plan_input(formation: Formation, reports: &[Option<(u64, MemberState)>]) -> PlanInput {
    let slot = |(ordinal, reported): (usize, &Option<_>)| MemberSlot {
        pod: format!("p{ordinal}"),
        reported: *reported,
        flags: None,
    };
    PlanInput {
        formation,
        in_memory: false,
        hibernated: false,
        rebuild: None,
        bootstrap: None,
        founders: Vec::new(),
        formation_blocker: None,
        formed_claims: Vec::new(),
        volumes: Default::default(),
        slots: reports.iter().enumerate().map(slot).collect(),
        desired: 3,
        scale_up_blocker: None,
        voters: Vec::new(),
        group: None,
        leader: None,
        restarting: None,
        restart_hold: None,
        turn: None,
        recreatable: Vec::new(),
        set_deleting: false,
        fenced: Vec::new(),
        pending_fence: None,
        switchover: None,
        drift: Default::default(),
    }
}

/// A member that is reachable and caught up.
pub(super) fn member(ordinal: u32, id: u64, voter: bool) -> GroupMember {
    GroupMember {
        id,
        pod: format!("p{ordinal}"),
        ordinal: Some(ordinal),
        voter,
        caught_up: true,
        reachable: true,
    }
}
