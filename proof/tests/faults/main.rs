//! The proof with real processes: what is acknowledged stays, what is read is not stale, whatever happens to processes, networks and disks.
//!
//! `make faults` runs each of these quickly, `make test-faults` at full length (variables `KVFLEET_HISTORIES`, `KVFLEET_FREEZES`,
//! `KVFLEET_GAPS`, `KVFLEET_CUTS`, `KVFLEET_CORRUPTIONS`, `KVFLEET_OVERWRITES`, `KVFLEET_AWAY_SECONDS`, `KVFLEET_DELETIONS`,
//! `KVFLEET_PAUSE_SECONDS`, `KVFLEET_VOLUMES`). Every run prints its seed; `KVFLEET_SEED` repeats it: the same faults in the same
//! order, though not the same interleaving. Root, loop devices and network namespaces are needed, and missing ones fail the test.
//!
//! The tests may run in parallel. `KVFLEET_BARS=1` runs them one at a time and enforces their wall-clock limits.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod acked_writes;
mod client;
mod clocks;
mod connection_flood;
mod corruption;
mod counters;
mod deletions;
mod feed;
mod frozen;
mod full_disks;
mod gaps;
mod histories;
mod lists;
mod log_size;
mod partition;
mod pauses;
mod power;
mod volumes;
