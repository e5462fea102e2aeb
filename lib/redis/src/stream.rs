//! The items of a stream. `elements` has the entries, and `index` has the state, in the layout of docs/api/redis-collections.md.
//!
//! To build a stream from outside, collect [`entry()`] for its elements, and [`Metadata::item`], [`Group::item`], [`Consumer::items`] and
//! [`Pending::items`] for its state. Groups and consumers get their numbers from [`Metadata::allocate`].
//!
//! REST can store any JSON as the state, so each reader fails on a malformed or missing item.

mod entry;
mod group;
mod id;
mod metadata;
mod pending;
mod progress;
mod state;

pub use self::entry::{MAX_ENTRY_FIELDS, entry};
pub(crate) use self::entry::{entry_id, entry_ranks, entry_words, newest_id};
pub use self::group::{Consumer, Group};
pub use self::id::StreamId;
pub use self::metadata::Metadata;
pub use self::pending::Pending;
pub(crate) use self::progress::Progress;
