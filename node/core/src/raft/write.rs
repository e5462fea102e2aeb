//! The write path: takes a command on any member and returns the state machine's response, or an error that states whether the command may
//! have been applied.
//!
//! On the leader, commands wait in a queue, from which one task batches them into log entries. Each write keeps its own deadline and its
//! own response.

pub(super) mod forward_budget;
mod gather;
mod in_flight;
pub(super) mod prepared;
pub(super) mod propose;
mod proposer;
mod queue;
#[cfg(test)]
mod tests;
pub(super) mod wait_for_all;
