//! Runs real `kvnode` processes on this machine, without Kubernetes, for tests and benchmarks.
//!
//! [`cluster::Cluster`] starts the members. A [`fault_cluster::FaultCluster`] adds partitions, power cuts and clock steps, and requires
//! root. [`shards::Shards`] adds forwarding and moves between shards. [`process::Process`] wraps a single process and reports its resource
//! usage.

#![allow(missing_docs, reason = "not a public library")]

pub mod cases;
pub mod cluster;
pub mod fault_cluster;
pub mod group;
pub mod http;
pub mod mover;
pub mod ports;
pub mod process;
pub mod shards;
pub mod time_limit;
pub mod wait;
