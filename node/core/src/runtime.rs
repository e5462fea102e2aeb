//! Abstracts task spawning, blocking work and the wall clock. Tasks spawned through it run on the Raft runtime (see `runtimes`), regardless
//! of the calling thread.
//!
//! The simulation (`raft/tests/simulation`) substitutes an implementation with a single thread, pausable processes and skewed clocks.

pub mod latency;
mod machine;
mod runtimes;
#[cfg(all(test, tokio_unstable))]
pub(crate) mod simulated;

pub use kvfleet_node_state::resources::{cgroup, descriptors, lower_priority, memory, threads, usage};
#[cfg(not(all(test, tokio_unstable)))]
pub(crate) use machine::{blocking, run_on_raft, spawn, thread, wall_ms};
pub use runtimes::Runtimes;
#[cfg(all(test, tokio_unstable))]
pub(crate) use simulated::{blocking, run_on_raft, spawn, thread, wall_ms};
