//! Transfers, which replace a tenant's records with loaded ones (docs/internals/adr/0052).
//!
//! A stage allocates a storage id that no tenant has. Loads write rows under it, without change events. The commit switches the tenant to
//! that id in one entry, and leaves its previous rows to `Reap`, like those of a deleted tenant. A move to another shard uses a stage
//! too (docs/internals/adr/0064), and so does a standby (docs/internals/adr/0070).
//!
//! `docs/internals/stages.md` explains stages and seals, with an example.

pub(super) mod carried;
pub(super) mod commands;
mod commit;
mod load;
mod loaded_keys;
mod moves;
mod name;
pub(super) mod note;
pub(super) mod queue;
#[cfg(any(test, feature = "testing"))]
pub mod samples;
mod stages;
mod standby;
pub(super) mod table;
mod types;

pub use super::rows::ranges::MAX_PENDING as MAX_SEALED_RANGES;
pub use carried::CarriedRows;
pub use note::RestoreNote;
pub use types::{
    Commit, LoadEntry, LoadedRow, MAX_SOURCE_REVISION, MoveRefusal, NewTenant, StageSeal, Target, TransferCommand, TransferName,
    TransferRefusal,
};
