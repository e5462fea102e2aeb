//! What shows that kvfleet keeps its promises: faults, histories of what clients saw, and the checker that judges them.
//!
//! In: a fleet of real processes ([`fleet`]) or any endpoint of a tenant. Out: a verdict, with the seed that repeats the run. [`mutation`]
//! breaks the code and expects a test to see it. Absent by design: Kubernetes, and the node's code.

#![allow(missing_docs, reason = "not a public library")]

pub mod damage;
pub mod features;
pub mod harness;
pub mod history;
pub mod linearizability;
pub mod mutation;
pub mod nemesis;
pub mod rng;
pub mod time_limit;

pub use kvfleet_local_cluster::fleet;
