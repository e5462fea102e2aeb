//! Where this member stands in its group, whether it is fit to lead, and handing leadership over. Absent: elections (openraft holds them).

pub(super) mod disk_stall;
pub(super) mod heartbeats;
pub(super) mod leader_health;
mod quorum_space;
pub(super) mod status;
pub(super) mod transfer;
