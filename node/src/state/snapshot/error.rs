//! Why a snapshot cannot be sent or is not taken, and what helps.

use kvfleet_identity::ClusterId;

use crate::storage::StoreError;

/// Why a snapshot cannot be sent or is not taken.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes are not what a member of this version sends.
    #[error("the snapshot is refused at byte {offset}: {reason}")]
    Refused {
        /// How many bytes of it came before.
        offset: u64,
        /// What was found.
        reason: String,
    },
    /// Its rows are of a newer program.
    #[error("the snapshot has rows of format {found}, this program knows up to {supported}: start a newer kvnode")]
    NewerFormat {
        /// What was found.
        found: u64,
        /// The newest known.
        supported: u64,
    },
    /// Its rows are of a program from before formats could grow.
    #[error("the snapshot has rows of format {found}, this program reads {supported}: upgrade the sender")]
    OlderFormat {
        /// What was found.
        found: u64,
        /// What is read.
        supported: u64,
    },
    /// It is of another cluster or shard.
    #[error("the snapshot is of cluster {found} shard {found_shard}, this member of cluster {own} shard {own_shard}")]
    WrongOrigin {
        /// Whose it is.
        found: ClusterId,
        /// Of which shard.
        found_shard: u32,
        /// Whose this member is.
        own: ClusterId,
        /// Of which shard.
        own_shard: u32,
    },
    /// The rows cannot be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
}
