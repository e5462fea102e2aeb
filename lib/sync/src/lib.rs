//! Locks that ignore poisoning, and exponential backoff.

pub mod backoff;
pub mod locked;
