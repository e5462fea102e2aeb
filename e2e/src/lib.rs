//! Black-box tests of kvfleet on a real cluster.
//!
//! Each test creates its own namespace ([`namespace::Namespace`]), applies manifests with `kubectl` as a user would, and sends requests
//! from a pod ([`probe::Probe`]) or through a port-forward. Tests wait for conditions instead of sleeping. A failing test prints the
//! namespace's objects, events and logs. This crate must not depend on the operator or the node.

#![allow(missing_docs, reason = "not a public library")]

pub mod age;
pub mod bucket;
pub mod chart;
pub mod collections;
pub mod guide;
pub mod injector;
pub mod kubectl;
pub mod load;
pub mod manifest;
pub mod mixed_load;
pub mod namespace;
pub mod namespace_backup;
pub mod operator;
pub mod port_forward;
pub mod probe;
pub mod process;
pub mod records;
pub mod trend;
pub mod wait;

pub use kvfleet_faults::time_limit;
