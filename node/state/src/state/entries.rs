//! The input and output of the state machine: committed entries, their commands, and the responses and refusals.

pub(super) mod command;
pub(super) mod committed;
pub(super) mod exemption;
pub(super) mod refusal;
pub(super) mod request_id;
pub(super) mod response;
pub(super) mod savepoint;
pub(super) mod shard;
pub(super) mod write;
