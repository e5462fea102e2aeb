//! `make bench`: measures kvfleet, etcd and Redis alternately, under the same load on one machine, without Kubernetes.
//!
//! The [`report`] compares throughput, latency, CPU time, memory and bytes written. The [`load`] generator is custom, because no existing
//! one is as cheap and supports all three systems. It is closed-loop: a client sends nothing while it waits, so the latencies are not those
//! of a fixed request rate, except in [`zones`]. The systems share the machine with the load generator. Absolute numbers depend on the
//! machine, so compare the ratios.

#![allow(missing_docs, reason = "not a public library")]

pub mod access;
pub mod backup;
pub mod bare;
mod c_program;
pub mod cluster;
pub mod collections;
pub mod compare;
pub mod disk;
pub mod etcd;
pub mod histogram;
pub mod isolation;
pub mod kvfleet;
pub mod large;
pub mod launcher;
pub mod load;
pub mod moves;
pub mod peers;
pub mod quiet;
pub mod redis;
pub mod redis_client;
pub mod redis_port;
pub mod report;
pub mod request;
pub mod response;
pub mod slow_flushes;
pub mod steal;
pub mod suite;
pub mod table;
pub mod target;
pub mod workload;
pub mod zones;
