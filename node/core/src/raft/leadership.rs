//! A member's status, its fitness to lead, heartbeats, leadership transfer and early elections. Other elections are left to openraft.

mod disk_demand;
pub(super) mod disk_stall;
pub(super) mod early_election;
pub(super) mod heartbeats;
pub(super) mod leader_health;
mod leader_log;
mod quorum_space;
pub(super) mod status;
pub(super) mod transfer;
mod transfer_delay;
