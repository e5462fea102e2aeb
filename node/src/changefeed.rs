//! What has happened to records, kept for those who follow it: the member's part of the change feed.
//!
//! In: the changes of each batch, from the apply thread ([`HistoryWriter`] is the state machine's [`Keeper`](crate::state::Keeper)). Out: those of a
//! tenant after a revision ([`Subscriber`]), from memory for who keeps up, from files for who is behind. Absent: who may follow (`app`), and how
//! changes look on the wire (`http`). Nothing here travels between members: each keeps what it applies.
//!
//! **The order of writes.** The changes of a batch are written to the file, then its rows to the store, then readers may see both:
//!
//! | the process ends | the next start finds | and does |
//! |---|---|---|
//! | before the file is written | neither | the log replays the batch |
//! | between file and store | changes beyond the state's revision | cuts them off; the log replays the batch, and writes them again |
//! | after the store | both | goes on |
//!
//! So a process that is killed leaves no hole and no change that has not happened. A power cut may take the end of the file, of the store, or
//! of both. The file is flushed before the store is ([`Machine::persist`](crate::state::Machine::persist)), but the store's rows may also reach
//! the disk by themselves. Each batch ends with a mark that says between which revisions it lies. If no mark ends at the state's revision, the
//! changes up to it are not all there: then history begins again at that revision, and readers that ask for more are told so. The same happens after a
//! received snapshot, a failed write and a full disk. There is never a hole that is not told: a reader checks that each mark begins where the
//! one before has ended.
//!
//! **A failure here stays here.** No write waits for history but in the write to its file, which is on the disk that the store is on, and
//! none is refused for it.

mod cache;
mod compactor;
mod feeds;
mod files;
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
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests;
mod writer;

pub use feeds::{FeedStats, Feeds, Subscriber, TooManyFeeds};
pub(crate) use frame::{decode_batch, encode_batch};
pub use page::{CacheRead, ChangePage, Compacted, ReadLimits};
pub use retention::RetentionPolicy;
pub use writer::{HistoryLimits, HistoryWriter, open};
