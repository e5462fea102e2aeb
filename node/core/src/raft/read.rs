//! The read path: obtains a view with the requested consistency, and the time as of which to read it.

pub(super) mod expiry;
pub(super) mod freshness;
pub(super) mod linearizable;
pub(super) mod point;
pub(super) mod readiness;
pub(super) mod term_check;
