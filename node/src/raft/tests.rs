//! Groups of real members in one process: real sockets on loopback with mutual TLS, real logs and real state machines in temporary
//! directories. Nothing waits for a fixed time; conditions are awaited, with a limit that fails the test.

mod changing;
pub(super) mod commands;
mod consistency;
mod deleting;
mod disks;
mod elsewhere;
mod evicting;
mod fleet;
mod forming;
mod gate;
mod grouping;
mod inflow;
mod latency;
mod losing;
mod messages;
mod raising;
mod rating;
mod reading;
pub(super) mod refused;
mod refusing;
mod repeated;
mod retaining;
#[cfg(tokio_unstable)]
mod simulation;
mod snapshotting;
mod storage_suite;
#[cfg(not(tokio_unstable))]
mod threads;
mod transferring;
