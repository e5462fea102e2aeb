//! Background tasks of a member: sweeping and reaping, pausing ticks, purging the log, checking digests and raising the feature level.

pub(super) mod compare_digests;
mod drift;
pub(super) mod finish_long_write;
pub(super) mod purge_log;
pub(super) mod raise_level;
pub(super) mod scrub;
pub(super) mod sweep;
