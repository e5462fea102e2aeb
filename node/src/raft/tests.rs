//! Groups of real members in one process: real sockets on loopback with mutual TLS, real logs and real state machines in temporary
//! directories. Nothing waits for a fixed time; conditions are awaited, with a limit that fails the test.

mod append_batching;
pub(super) mod assertions;
pub(super) mod commands;
mod consistency;
mod disk_faults;
mod eviction;
mod failover;
mod faulty_disk;
mod feature_levels;
mod formation;
mod forward_budget;
mod latency;
mod leadership_transfer;
mod linearizable_reads;
mod log_retention;
mod membership_changes;
mod peer_rejection;
mod range_deletes;
mod rate_limits;
mod remote_history;
#[cfg(tokio_unstable)]
mod simulation;
mod snapshots;
mod storage_suite;
mod test_cluster;
#[cfg(not(tokio_unstable))]
mod threads;
mod workload;
mod write_batching;
