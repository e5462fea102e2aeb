//! Correctness testing for kvfleet: fault injection, recording of client histories, and a linearizability checker.
//!
//! Tests run against a [`fault_cluster`] of real processes or against any tenant endpoint, and print the seed that reproduces the run.
//! [`mutation`] verifies that the tests detect deliberate bugs. This crate depends on neither Kubernetes nor the node's code.

#![allow(missing_docs, reason = "not a public library")]

pub mod damage;
pub mod harness;
pub mod history;
pub mod linearizability;
pub mod mutation;
pub mod nemesis;
pub mod rng;

pub use kvfleet_harness::fault_cluster;

pub use kvfleet_harness::time_limit;
