//! Who belongs to the group. In: a change that is wished for, on any member. Out: that it holds, why it is refused, or how far it is.
//! Absent: when to change anything (the operator, a person, or a member that lost its data ask for it).
//!
//! Changes run on the leader, one at a time, and may be asked for again: what holds already is done, what runs is joined. So a caller that
//! lost its answer asks again, whichever member leads then. Voters change by joint consensus only; a leader that finds a change half done,
//! because the one before it was lost in between, finishes it.

mod check;
pub(super) mod client;
pub(super) mod finish;
pub(super) mod form;
pub(super) mod forward;
pub(super) mod join;
mod progress;
pub(super) mod rebuild;
pub(super) mod removal;
pub(super) mod replacement;
pub(super) mod report;
pub(super) mod runner;
