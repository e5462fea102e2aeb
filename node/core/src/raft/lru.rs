//! LRU tracking for caches: records reads from all members and finds the least recently used records ([`EvictionPool`]). Writes are not
//! tracked, because each record stores its revision. Tenants without eviction are not tracked either.
//!
//! The state is in memory, bounded, and lost on restart. A tenant's reads are kept in two generations; when the newer one is full, the
//! older one is dropped. The last ten thousand or so keys are always remembered, and any other key counts as not recently read.

mod pool;
mod reads;

pub(crate) use pool::{EvictionPool, VictimQuery};
pub(crate) use reads::{ReadEvent, ReadRecency};
