//! Records the operations of clients and verifies the resulting history.
//!
//! Operations are recorded with the revisions from REST responses. The revisions are checked for consistency, and then mapped to values
//! for the [`crate::linearizability`] checker. All times come from the test's monotonic clock.

mod load;
mod record;
mod recorder;
mod redis;
mod verify;

pub use load::{KeyMode, Load, OpMix, Workload, parse_read, read_all, record_reads};
pub use record::{OpRecord, OpResult};
pub use recorder::Recorder;
pub use redis::{Connection, RedisClients, Reply};
pub use verify::History;
