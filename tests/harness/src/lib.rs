//! Runs real `kvnode` processes on this machine, without Kubernetes, for tests and benchmarks.
//!
//! The members of a [`fleet::Fleet`] can be killed, stopped and partitioned, and can lose power. [`process::Process`] wraps a single
//! process and reports its resource usage. Only a fleet and a [`fleet::Container`] require root.

#![allow(missing_docs, reason = "not a public library")]

pub mod cases;
pub mod fleet;
pub mod group;
pub mod ports;
pub mod process;
pub mod wait;
