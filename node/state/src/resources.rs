//! The memory, threads, file descriptors and CPU time of the process, which storage shares with the layers above it.

pub mod allocator;
pub mod cgroup;
mod cpu_limit;
pub mod descriptors;
pub mod memory;
mod priority;
pub mod threads;
pub mod usage;

pub use priority::lower_priority;
pub(crate) use priority::lower_priority_of;
