//! Storage of the state machine's rows: ordered keyspaces that are written in atomic batches and read through snapshots.
//!
//! Keys and values are opaque here, except for the row that holds the [`FORMAT`]; `state` defines them. The newest rows cannot be read
//! directly, because fjall 3.1 exposes parts of a batch while it is being written. A reader is opened between two batches, and its contents
//! never change.

mod budget;
mod bulk_load;
mod durable;
mod engine;
mod error;
mod fjall_store;
mod flush_monitor;
mod format;
mod free_space;
mod generations;
mod io_tracker;
mod keyspace;
mod maintenance;
mod open_keyspaces;
mod reclaim;
mod row_cache;
mod store;
mod tracked_reader;
mod tree_usage;

pub use budget::VolumeBudget;
pub use error::{StoreError, is_full};
pub use fjall_store::FjallStore;
pub use flush_monitor::{FlushMonitor, FlushMonitorGuard, FlushStats};
pub use format::{FORMAT, FORMAT_KEY, check as check_format};
pub use free_space::{FsSpace, fs_space, tmpfs_bytes};
pub use generations::FjallStoreManager;
pub use io_tracker::{IoTracker, PendingIo};
pub use keyspace::{Keyspace, PerKeyspace};
pub use maintenance::{Maintenance, MaintenanceGuard};
pub use store::{BulkLoader, Direction, KeyRange, Reader, ReopeningReader, Row, RowWrite, Rows, Store, StoreManager};
pub(crate) use tracked_reader::TrackedReader;
