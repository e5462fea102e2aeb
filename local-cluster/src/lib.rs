//! Real `kvnode` processes on this machine, without Kubernetes: what proofs do harm to and benchmarks load.
//!
//! In: how many members, and what kind of disks. Out: a [`fleet::Fleet`] whose members can be killed, stopped, cut off and deprived of
//! power, and any single [`process::Process`] with what it uses. Absent by design: judgement of what was seen, and Kubernetes.

#![allow(missing_docs, reason = "not a public library")]

pub mod fleet;
pub mod group;
pub mod ports;
pub mod process;
pub mod wait;
