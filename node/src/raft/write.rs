//! A command's way into the log. In: a command and a deadline, on any member. Out: the state machine's answer, or an error that says
//! whether the command may have been applied; on request, every voter's word that it has it. Absent: what the command does.
//!
//! On the leader a command waits in a queue, from which one task makes entries: as many writes as wait share one. Each keeps its own
//! deadline and its own answer.

pub(super) mod forward_budget;
mod in_flight;
pub(super) mod prepared;
pub(super) mod propose;
mod proposer;
mod queue;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests;
pub(super) mod wait_for_all;
