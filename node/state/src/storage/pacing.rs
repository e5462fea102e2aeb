//! Writes and frees large files in small steps, because a flush of the log waits for the disk operation ahead of it (ADR 69).
//!
//! This is only an optimization. After any error, the file is flushed or freed at once by its owner or by the kernel.

mod compaction;
mod releaser;

pub(super) use compaction::CompactionPacer;
pub use releaser::FileReleaser;
