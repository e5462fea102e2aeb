//! Which records of caches were read last. In: reads, here and on other members. Out: when a record was used last, and those that were used least
//! recently ([`EvictionPool`]). Absent: writes, which the records themselves remember, and tenants that refuse what is above their quota: nothing is
//! noted of them.
//!
//! It is in memory and bounded, and goes with the process. A tenant's reads are kept in two halves; when the newer one is full, the older is
//! dropped: some ten thousand keys are remembered with certainty, and of the others that they were not read lately.

mod pool;
mod reads;

pub(crate) use pool::{EvictionPool, VictimQuery};
pub(crate) use reads::{ReadEvent, ReadRecency};
