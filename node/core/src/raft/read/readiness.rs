//! Readiness check: decides whether clients should be routed to this member.

use kvfleet_api::admin::Role;

use super::{freshness::Freshness, leader_probe::LeaderProbe, point::local_read};
use crate::raft::core::Core;
use crate::raft::leadership::{disk_stall::SLOW_STALL, leader_health::LeaderHealth, status::GroupStatus};
use crate::state::Level;

/// A member with more committed but unapplied entries than this is not ready.
const MAX_READY_LAG: u64 = 10_000;

pub(crate) fn readiness(core: &Core, health: &LeaderHealth, freshness: &Freshness, probe: &LeaderProbe) -> Result<(), String> {
    if health.is_fenced() {
        return Err("the member is fenced; take it out of maintenance.fencedMembers".to_owned());
    }
    if let Some(stall) = health.disk.isolated(SLOW_STALL) {
        return Err(format!("{stall}; check the volume of this member"));
    }
    check_floor(core)?;
    if !is_participating(core, health, freshness) {
        return Err("the member knows no leader, is not a voter, or is far behind".to_owned());
    }
    if !core.leadership.borrow().is_leader && !probe.reaches_leader() {
        return Err("the member cannot connect to the leader's peer port; check DNS, firewalls and NetworkPolicies".to_owned());
    }
    Ok(())
}

/// Fails if this member is in a group, and has not applied [`Level::FLOOR`].
pub(crate) fn check_floor(core: &Core) -> Result<(), String> {
    let level = core.views.peek().level();
    if level >= Level::FLOOR || GroupStatus::of(core).role.is_none() {
        return Ok(());
    }
    Err(format!(
        "the member is at feature level {level}, and serves only from level {}. The level rises once a member of this release leads. If \
         other members run an earlier release: {}",
        Level::FLOOR,
        Level::floor_remedy()
    ))
}

fn is_participating(core: &Core, health: &LeaderHealth, freshness: &Freshness) -> bool {
    let status = GroupStatus::of(core);
    let leadership = *core.leadership.borrow();
    let voter = matches!(status.role, Some(Role::Primary | Role::Follower));
    let in_contact = if leadership.is_leader {
        leadership.has_quorum
    } else {
        status.leader.is_some()
            && status
                .last_heartbeat_age
                .is_some_and(|age| age < 2 * core.settings.election_timeout)
    };
    // A storage pause can cost the group its leader. If all members left the Service for that, local reads would end too.
    let in_contact = in_contact || health.disk.explains_missing_leader();
    let lag = status
        .committed_index
        .unwrap_or(0)
        .saturating_sub(status.applied_index.unwrap_or(0));
    voter
        && in_contact
        && local_read(core, freshness).is_ok()
        && lag <= MAX_READY_LAG
        && !core.is_draining()
        && core.failure.borrow().is_none()
}
