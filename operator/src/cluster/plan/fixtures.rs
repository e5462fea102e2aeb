//! What the tests of the plan are made of: places `p0`, `p1` …, and the members of a group at them.

use kvfleet_api::admin::MemberState;
use kvfleet_crds::cluster::Formation;

use super::{
    evidence::{Evidence, Place},
    group::GroupMember,
};

/// Who is heard at each place, while status, claims and leader say nothing.
pub(super) fn evidence(formation: Formation, places: &[Option<(u64, MemberState)>]) -> Evidence {
    let place = |(ordinal, heard): (usize, &Option<_>)| Place {
        pod: format!("p{ordinal}"),
        heard: *heard,
        run: None,
    };
    Evidence {
        formation,
        in_memory: false,
        hibernated: false,
        rebuild: None,
        bootstrap: None,
        chosen: Vec::new(),
        formed_claims: Vec::new(),
        volumes: Default::default(),
        places: places.iter().enumerate().map(place).collect(),
        desired: 3,
        no_growth: None,
        voters: Vec::new(),
        group: None,
        leader: None,
        restarting: None,
        no_restart: None,
        expendable: Vec::new(),
        set_going: false,
        fenced: Vec::new(),
        fence_due: None,
        drift: Default::default(),
    }
}

/// A member that is heard and has caught up.
pub(super) fn member(ordinal: u32, id: u64, voter: bool) -> GroupMember {
    GroupMember {
        id,
        pod: format!("p{ordinal}"),
        ordinal: Some(ordinal),
        voter,
        caught_up: true,
        heard: true,
    }
}
