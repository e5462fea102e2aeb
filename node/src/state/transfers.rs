//! Transfers, which replace a tenant's records with loaded ones (docs/internals/adr/0052).
//!
//! A stage allocates a storage id that no tenant has. Loads write rows under it, without change events. The commit switches the tenant to
//! that id in one entry, and leaves its previous rows to `Reap`, like those of a deleted tenant.

pub(super) mod commands;
mod commit;
#[cfg(test)]
pub(crate) mod samples;
pub(super) mod table;
mod types;

pub use types::{Commit, LoadEntry, LoadedRow, MAX_SOURCE_REVISION, NewTenant, Target, TransferCommand, TransferName, TransferRefusal};
