//! Snapshots: the whole state as a stream of frames, for a member that cannot catch up from the log.
//!
//! The sender encodes a view, and the receiver verifies the frames and writes them to a new store. `raft` transports the frames, and
//! [`Machine::replace`] installs the result.
//!
//! A view is immutable, so the stream is the exact state after one entry, including counters, and does not block writers. Keyspaces have a
//! fixed order and rows are in key order, so equal states produce equal streams.
//!
//! ```text
//! frame  kind u8 | body length u32 | body | crc32c u32 of all preceding bytes
//! 1      "KVSN" | format u16 | row format u64 | level u32 | cluster 16 B | shard u32 | applied | sections u8 | each: keyspace u8
//!        | flag u8, and if 1: membership entry id | membership bytes
//! 2      keyspace u8 | rows u32 | each: key length u16, value length u32, key, value
//! 3      sections u8 | each: keyspace u8, rows u64 | digest 16 B | drift 16 B, unless it is 0
//! ```
//! `applied` and the membership entry id are a term and an index, each a u64. All numbers are big-endian. The digest is XXH3-128 over the
//! first frame's body and then, for each section, its code, its encoded rows and its row count. A section is a non-empty keyspace. The
//! first frame lists all sections, so a receiver refuses an unknown one before it writes any row. The sender verifies each large value
//! against the hash in its header, so that corruption does not spread.
//!
//! [`Machine::replace`]: super::Machine::replace

mod error;
mod frame;
mod header;
mod receiver;
mod stream;

pub use error::SnapshotError;
pub use frame::MAX_FRAME_BYTES;
pub use header::{Origin, SnapshotHeader};
pub use receiver::{ReceivedSnapshot, SnapshotReceiver};
pub use stream::SnapshotStream;
