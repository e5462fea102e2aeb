//! Storage of the state machine's rows: ordered keyspaces that are written in atomic batches and read through snapshots.
//!
//! Keys and values are opaque here, except for the row that holds the [`FORMAT`]; `state` defines them. The newest rows cannot be read
//! directly, because fjall 3.1 exposes parts of a batch while it is being written. A reader is opened between two batches, and its contents
//! never change.

mod budget;
mod bulk_load;
mod commit_status;
mod disk_reads;
mod durable;
mod engine;
mod error;
mod fjall_store;
mod flush_monitor;
mod generations;
mod io_tracker;
mod keyspace;
mod maintenance;
mod merge;
mod open_keyspaces;
mod options;
mod pacing;
mod reclaim;
mod recovery;
mod row_cache;
mod sealing;
mod store;
mod tree_usage;
mod write_back;

pub use budget::{FsSpace, VolumeBudget, fs_space, tmpfs_bytes};
pub use commit_status::CommitStatus;
pub use error::{StoreError, is_full};
pub use fjall_store::FjallStore;
pub use flush_monitor::{FlushMonitor, FlushMonitorGuard, FlushStats};
pub use generations::FjallStoreManager;
pub use io_tracker::{IoTracker, PendingIo};
pub use keyspace::{Keyspace, PerKeyspace};
pub use maintenance::{Maintenance, MaintenanceGuard};
pub(crate) use merge::merge_rows;
pub use open_keyspaces::{FORMAT, FORMAT_KEY, check_format};
pub use pacing::FileReleaser;
pub use recovery::{SalvageCopy, remove_damaged_journals};
pub(crate) use store::TrackedReader;
pub use store::{
    BulkLoader, CacheReader, Direction, FlushRequest, KeyRange, Reader, ReopeningReader, Row, RowWrite, Rows, Store, StoreManager, Warmth,
};
#[cfg(any(test, feature = "testing"))]
pub use write_back::CommitStage;
