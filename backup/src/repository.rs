//! The objects of a backup, in a directory or a bucket. `docs/internals/backup-format.md` specifies their names and content.
//!
//! Objects are written once and never changed, so writers need no locks. Only plain PUT, GET, LIST and DELETE requests are used, which
//! every S3 implementation supports.

mod azure;
mod bucket;
mod diagnosis;
mod directory;
mod gcs;
pub mod keys;
mod location;
pub mod manifest;
pub mod names;
mod notes;
mod part;
mod reader;
mod retry;
mod s3;
mod store;
#[cfg(test)]
pub(crate) mod tests;
mod transport;
mod writer;

pub use self::{
    bucket::{BucketOptions, Environment},
    directory::{Access, ObjectInfo},
    location::RepositoryOptions,
    notes::Note,
    part::{PartRef, sha256},
    reader::LineReader,
    s3::{Addressing, S3Options},
    store::{MAX_OBJECT_BYTES, Repository},
    writer::{FullWriter, IncrementWriter},
};
