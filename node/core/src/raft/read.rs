//! The read path: obtains a view with the requested consistency, and the time as of which to read it.

pub(super) mod expiry;
pub(super) mod follower_check;
pub(super) mod freshness;
pub(super) mod leader_probe;
mod learned_commit;
pub(super) mod linearizable;
pub(super) mod point;
pub(super) mod readiness;
mod request_window;
pub(super) mod term_check;
