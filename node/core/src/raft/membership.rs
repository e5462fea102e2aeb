//! Group membership: formation, changes, joins, replacement and removal. The operator, an administrator or a member that lost its data
//! requests the changes.
//!
//! Changes run on the leader, one at a time, and are idempotent: a change that is already in effect succeeds, and a repeated request joins
//! the running one. A caller that lost its response can therefore retry on any leader. A replacement uses joint consensus, and a new
//! leader finishes a change that its predecessor left halfway.

mod check;
pub(super) mod client;
pub(super) mod finish;
pub(super) mod form;
pub(super) mod forward;
pub(super) mod join;
pub(super) mod progress;
pub(super) mod removal;
pub(super) mod replacement;
pub(super) mod report;
pub(super) mod runner;
