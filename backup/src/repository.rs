//! The objects of a backup, in a directory or an S3 bucket. `docs/backup-format.md` specifies their names and content.
//!
//! Objects are written once and never changed, so writers need no locks. Only plain PUT, GET, LIST and DELETE requests are used, which
//! every S3 implementation supports.

pub mod keys;
mod location;
pub mod manifest;
pub mod names;
mod part;
mod reader;
mod s3;
mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
pub(crate) mod tests;
mod writer;

pub use self::{
    location::{Access, RepositoryOptions},
    part::PartRef,
    reader::LineReader,
    s3::{Addressing, Environment, S3Options},
    store::{MAX_OBJECT_BYTES, ObjectInfo, Repository},
    writer::{FullWriter, IncrementWriter},
};
