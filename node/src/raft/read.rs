//! Reads. In: a wish to read, with a deadline. Out: a view that is as fresh as was asked for, and the moment as of which to read it. Absent:
//! reading the rows (`state`).

pub(super) mod expiry;
pub(super) mod freshness;
pub(super) mod linearizable;
pub(super) mod local;
pub(super) mod point;
pub(super) mod readiness;
