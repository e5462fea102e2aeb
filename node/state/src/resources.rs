//! The memory, threads, file descriptors and CPU priority of the process, which storage shares with the layers above it.

pub mod cgroup;
pub mod descriptors;
pub mod memory;
mod priority;
pub mod threads;

pub use priority::lower_priority;
pub(crate) use priority::lower_priority_of;
