//! Errors in sending or receiving a snapshot.

use kvfleet_identity::ClusterId;

use crate::storage::StoreError;

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The stream is malformed or fails verification.
    #[error("the snapshot is refused at byte {offset}: {reason}")]
    Refused {
        /// Bytes received before the failing frame.
        offset: u64,
        reason: String,
    },
    /// The rows were written by a newer release.
    #[error("the snapshot has row format {found}, but this binary supports up to {supported}: start a newer kvnode")]
    NewerFormat { found: u64, supported: u64 },
    /// The rows were written by a release that predates extensible formats.
    #[error("the snapshot has row format {found}, but this binary requires {supported}: upgrade the sender")]
    OlderFormat { found: u64, supported: u64 },
    /// The snapshot belongs to another cluster or shard.
    #[error("the snapshot is from cluster {found} shard {found_shard}, but this member is in cluster {own} shard {own_shard}")]
    WrongOrigin {
        found: ClusterId,
        found_shard: u32,
        own: ClusterId,
        own_shard: u32,
    },
    /// The rows cannot be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
}
