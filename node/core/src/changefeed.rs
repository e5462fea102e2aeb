//! The change feed: stores the history of record changes on this member and serves it to subscribers.
//!
//! The apply thread passes each batch to [`HistoryWriter`], the state machine's [`ChangeSink`](crate::state::ChangeSink). A [`Subscriber`] reads a
//! tenant's changes after a revision: from memory while it keeps up, and from segment files when it lags. History is not replicated; each
//! member stores what it applies.
//!
//! **Write order.** A batch is appended to the segment, then its rows are written to the store, and only then are both visible to
//! readers. Small appends are buffered, but reach the file before the store commits their rows.
//!
//! | crash point | state at the next start | recovery |
//! |---|---|---|
//! | before the file write | neither is written | the log replays the batch |
//! | before the store's commit | changes beyond the state's revision | truncated, and written again when the log replays the batch |
//! | after the store's commit | both are written | none needed |
//!
//! A killed process therefore leaves no gap and no unapplied change. A power failure may lose the tail of the file, the store, or both. The
//! file is flushed before the store ([`Machine::persist`](crate::state::Machine::persist)), but the store's rows may reach the disk earlier
//! on their own. Each batch ends with a mark that holds the revisions before and after it. If no mark ends at the state's revision, history
//! is incomplete: it restarts at that revision, and requests for older changes fail. The same happens after a snapshot is installed, a
//! write fails or the disk fills up. A gap is always detected, because readers check that each mark starts where the previous one ended.
//!
//! **Failure isolation.** A history failure never rejects a write. Writes wait only for the append to the segment file, which is on the
//! same disk as the store.

mod cache;
mod changed_keys;
mod compactor;
mod events;
mod feeds;
mod files;
mod filter;
mod footer;
mod frame;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
mod index;
mod page;
mod recovery;
mod retention;
mod segment;
#[cfg(test)]
mod tests;
mod timeline;
mod waiters;
mod writer;

pub use changed_keys::{ChangedKey, KeyHistory, KeyHistoryError};
pub use events::{EncodedEvent, SharedEvents};
pub use feeds::{FeedStats, Feeds, Subscriber, TooManyFeeds};
pub use filter::KeyFilter;
pub(crate) use frame::{decode_batch, encode_batch};
pub use page::{CacheRead, ChangePage, Compacted, ReadLimits};
pub use retention::RetentionPolicy;
pub use writer::{HistoryLimits, HistoryWriter, open};
