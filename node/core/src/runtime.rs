//! Abstracts task spawning, blocking work and the wall clock. Tasks spawned through it run on the Raft runtime (see `threads`), regardless
//! of the calling thread.
//!
//! The simulation (`raft/tests/simulation`) substitutes an implementation with a single thread, pausable processes and skewed clocks.

pub mod cgroup;
pub mod descriptors;
mod machine;
pub mod memory;
#[cfg(all(test, tokio_unstable))]
pub(crate) mod simulated;
mod threads;

#[cfg(not(all(test, tokio_unstable)))]
pub(crate) use machine::{blocking, run_on_raft, spawn, thread, wall_ms};
#[cfg(all(test, tokio_unstable))]
pub(crate) use simulated::{blocking, run_on_raft, spawn, thread, wall_ms};
pub use threads::Runtimes;
pub(crate) use threads::{lower_priority, lower_priority_of};
