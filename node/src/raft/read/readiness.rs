//! Whether clients should be sent to this member.

use kvfleet_api::admin::Role;

use super::{freshness::Freshness, local::local_read};
use crate::raft::core::Core;
use crate::raft::leadership::{disk_stall::SLOW, leader_health::LeaderHealth, status::GroupStatus};

/// A member that is further behind than this many entries is not ready.
const READY_LAG: u64 = 10_000;

pub(crate) fn readiness(core: &Core, health: &LeaderHealth, freshness: &Freshness) -> Result<(), String> {
    if health.is_fenced() {
        return Err("the member is fenced; take it out of maintenance.fencedMembers".to_owned());
    }
    if let Some(stall) = health.disk.isolated(SLOW) {
        return Err(format!("{stall}; look at the volume of this member"));
    }
    if takes_part(core, health, freshness) {
        Ok(())
    } else {
        Err("the member knows no leader, is not a voter, or is far behind".to_owned())
    }
}

fn takes_part(core: &Core, health: &LeaderHealth, freshness: &Freshness) -> bool {
    let status = GroupStatus::of(core);
    let leadership = *core.leadership.borrow();
    let voter = matches!(status.role, Some(Role::Primary | Role::Follower));
    let heard = if leadership.own {
        leadership.quorum
    } else {
        status.leader.is_some()
            && status
                .last_heartbeat_age
                .is_some_and(|age| age < 2 * core.settings.election_timeout)
    };
    // A storage pause can cost the group its leader. If all members left the Service for that, local reads would end too.
    let heard = heard || health.disk.explains_missing_leader();
    let behind = status
        .committed_index
        .unwrap_or(0)
        .saturating_sub(status.applied_index.unwrap_or(0));
    voter && heard && local_read(core, freshness).is_ok() && behind <= READY_LAG && !core.is_draining() && core.failure.borrow().is_none()
}
