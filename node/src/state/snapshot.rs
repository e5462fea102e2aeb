//! The whole state as a stream of frames, for a member that the log can no longer bring up to date.
//!
//! In: a view on the one side, frames on the other. Out: frames, and a set of rows that is known to be whole and to be the sender's.
//! Absent: the way between the two (`raft` has it), and the moment at which the rows take the place of others ([`Machine::replace`]).
//!
//! A view never changes, so the stream is the state after one entry, data and counters alike, and writers are not held
//! up. The keyspaces come in a fixed order and the rows in the order of their keys, so equal states give equal streams.
//!
//! ```text
//! frame  kind u8 | length u32 of the body | body | crc32c u32 of all before it
//! 1      "KVSN" | format u16 | rows' format u64 | level u32 | cluster 16 B | shard u32 | applied | sections u8 | each: keyspace u8
//!        | flag u8, and if 1: membership's place | its bytes
//! 2      keyspace u8 | rows u32 | each: key's length u16, value's length u32, key, value
//! 3      sections u8 | each: keyspace u8, rows u64 | digest 16 B
//! ```
//! `applied` and the membership's place are term and index, a u64 each; all numbers are big-endian. The digest is XXH3-128 over
//! the first frame's body and then, for each section, over its code, its rows as they stand in the frames, and their number. A section is a
//! keyspace that has rows; the first frame names them all, so a reader that does not know one refuses before it has touched a row. The
//! sender compares each large value with the hash in its header: damage is not passed on.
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
