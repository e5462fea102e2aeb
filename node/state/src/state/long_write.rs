//! An atomic write that is too large for one log entry (docs/internals/adr/0065).
//!
//! ```text
//! Begin   Stage 0 … Stage n   Seal   Finish … Finish
//! └──────────── the tenant is locked ──────────────┘
//! ```
//!
//! `Stage` stores a slice in a journal, and changes no record. `Seal` is the commit point. Each `Finish` takes one slice from the journal:
//! it applies the slice after a seal, and discards it otherwise. So a new leader only has to propose `Finish` until the lock is gone.
//!
//! Nothing else changes the records of a locked tenant, and its reads wait. The leader can therefore check the conditions and the quotas on
//! a view, outside the log, and may even compute the write after `Begin`. A shard has one long write at a time.

pub(super) mod commands;
pub(super) mod quota;
pub(super) mod slice;
pub(super) mod table;
