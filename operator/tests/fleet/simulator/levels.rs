//! Feature levels of the simulated members. A test turns a running cluster into an old one through [`SimState::old_versions`].

use kvfleet_api::admin::LEVEL_FLOOR;

use super::state::{SimProcess, SimState};
use crate::objects::JsonExt;

/// Returns the highest level that the member supports.
pub fn highest(state: &SimState, process: &SimProcess) -> u32 {
    state.old_versions.get(&process.version).copied().unwrap_or(LEVEL_FLOOR)
}

/// Raises each group to the floor if its leader supports that. An old version obeys `holdLevel`.
pub fn raise(state: &mut SimState) {
    let raises = |process: &&SimProcess| {
        let Some(group) = state.group_of(process) else { return false };
        let is_held = is_old(state, process) && *group.settings.at("/settings/holdLevel") == true;
        group.leader == Some(state.id_of(process)) && highest(state, process) == LEVEL_FLOOR && !is_held
    };
    let shards: Vec<u64> = state.processes.values().filter(raises).map(|process| process.shard).collect();
    for shard in shards {
        state.groups.get_mut(&shard).unwrap().level = LEVEL_FLOOR;
    }
}

/// Records a violation if old and current members run together while a shard is below the floor.
pub fn check_start(state: &mut SimState, process: &SimProcess) {
    let is_below = state.groups.values().any(|group| group.level < LEVEL_FLOOR);
    let mut others = state.processes.values();
    if is_below && let Some(other) = others.find(|other| is_old(state, other) != is_old(state, process)) {
        let violation = format!("{} started {} alongside {}", process.name, process.version, other.version);
        state.violations.insert(violation);
    }
}

/// Records a violation for a change of a group below the floor, except the deletion of a tenant and the release of its level.
pub fn check_request(state: &mut SimState, process: &SimProcess, route: (&str, &[&str])) {
    let is_allowed = match route {
        ("GET", _) | ("DELETE", ["tenants", _]) | ("POST", ["transfers", "moves"]) => true,
        ("PUT", ["settings"]) => highest(state, process) == LEVEL_FLOOR,
        _ => false,
    };
    if !is_allowed && state.group_of(process).is_some_and(|group| group.level < LEVEL_FLOOR) {
        state.violations.insert(format!("{} got {route:?} below the floor", process.name));
    }
}

fn is_old(state: &SimState, process: &SimProcess) -> bool {
    state.old_versions.contains_key(&process.version)
}
