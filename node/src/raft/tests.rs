//! Tests of Raft groups whose members run in one process, with real mTLS sockets on loopback and real logs and state machines in temporary
//! directories. Tests wait for conditions, with a timeout, instead of sleeping.

mod accounts;
pub(super) mod assertions;
mod batching;
pub(super) mod commands;
mod consistency;
mod disk_faults;
mod early_elections;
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
mod threads;
mod workload;
