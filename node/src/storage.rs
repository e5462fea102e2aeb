//! Where the state machine keeps its rows: a few ordered keyspaces, written in atomic batches, read through consistent pictures.
//!
//! In: batches of rows from `state`. Out: rows, by key or by range, as of a moment between two batches. Absent by design: what a row
//! means (`state` has keys and values; only the row that names the [`FORMAT`] is known here), and any way to read the newest rows while a
//! batch is being written: fjall 3.1 shows parts of it then, so a reader is opened between batches and lives on unchanged.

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
pub use free_space::{FsSpace, fs_space};
pub use generations::FjallStoreManager;
pub use io_tracker::{IoTracker, PendingIo};
pub use keyspace::{Keyspace, PerKeyspace};
pub use maintenance::{Maintenance, MaintenanceGuard};
pub use store::{BulkLoader, Direction, KeyRange, Reader, ReopeningReader, Row, RowWrite, Rows, Store, StoreManager};
pub(crate) use tracked_reader::TrackedReader;
