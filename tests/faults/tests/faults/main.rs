//! Fault tests with real processes: acknowledged writes survive and reads are not stale, despite process, network and disk faults.
//!
//! Each test is short by default. `KVFLEET_SCALE=20` multiplies its rounds.
//! Every run prints its seed. `KVFLEET_SEED` repeats the same faults in the same order, though not the same interleaving. The tests fail
//! without root, loop devices and network namespaces.
//!
//! The tests may run in parallel. `KVFLEET_ENFORCE_LIMITS=1` runs them one at a time and enforces their wall-clock limits.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod acked_writes;
mod careless_clients;
mod clocks;
mod connection_flood;
mod corruption;
mod counters;
mod damaged_files;
mod deleted_files;
mod deletions;
mod feed;
mod full_disks;
mod gaps;
mod histories;
mod lists;
mod log_size;
mod many_cpus;
mod moves;
mod pauses;
mod power;
mod redis;
mod resize;
mod rewrites;
mod volumes;
