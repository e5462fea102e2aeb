//! Snapshot transfer: streams the leader's published view to a follower that lacks purged entries. `state::snapshot` encodes the frames.
//!
//! A transfer has its own connection, so it never delays heartbeats or appends. It blocks no writer either: a view is immutable, and
//! entries applied meanwhile are in the log. Each side holds only a few frames in memory, whatever the size of the state.

pub(super) mod receive;
mod send;
pub(super) mod transfers;
