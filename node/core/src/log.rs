//! Write-ahead log for Raft entries and the vote.
//!
//! Appends, votes, truncations and purges become durable in request order, and each callback runs after its `fdatasync`. Reopening yields
//! the same log or an [`OpenError`]. Payloads are opaque, and the `raft` module adapts the log to openraft.
//!
//! The log is a directory of segments. All blocks of a segment are written before it is used, so that an append changes no file metadata
//! and one `fdatasync` is one device flush:
//!
//! ```text
//! 00000000000000000007.seg     | header (4 KiB) | mark 0 (4 KiB) | mark 1 (4 KiB) | record | record | … | zeros or stale data |
//! 00000000000000000004.spare   a purged or preallocated segment, ready for use
//! prepare-3.tmp                being zeroed; deleted at start
//! ```
//!
//! Records are written in **groups** (group commit): all requests that were queued during the previous flush share one write and one
//! `fdatasync`. Every record carries its group's number, and the last one carries a flag. Only complete groups count. A group is written
//! only after the previous one is durable, so recovery can distinguish a torn tail from damage:
//!
//! - An unreadable group with no newer group after it is a torn write. It was never acknowledged, and is dropped.
//! - An unreadable group with a newer group anywhere after it was once durable, so the log is [damaged](OpenError::Damaged).
//! - The **mark** is the number of the last durable group, written before that group's callbacks run. A log that ends below its mark has
//!   lost acknowledged data, and is also damaged.
//!
//! Write path: [`Wal`] → `state` (readers' view and queue) → `writer` (one thread) → `record` → `segment` → [`Disk`]. At start, `recovery`
//! reads the whole log.

mod disk;
mod entry;
mod entry_table;
mod error;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
mod inspect;
mod metrics;
mod options;
mod read_only;
mod record;
mod recovery;
mod repair;
mod replay;
mod segment;
mod spares;
mod state;
#[cfg(all(test, tokio_unstable))]
#[allow(clippy::unwrap_used)]
pub(crate) mod task;
mod wal;
mod writer;

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use disk::fake;
pub use disk::{Disk, File, RealDisk};
pub use entry::{Entry, LogId, Vote};
pub use entry_table::LogSize;
pub use error::OpenError;
pub use inspect::{InspectedEntry, LogInspection};
pub use metrics::WalMetrics;
pub use options::WalOptions;
pub use read_only::ReadOnlyLog;
pub use state::WriteCallback;
pub use wal::Wal;
