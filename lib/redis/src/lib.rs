//! The parts of the Redis port that need no I/O: the wire protocol, the data commands, and the mapping of values to records.
#![allow(missing_docs, reason = "not a public library")]

pub mod command;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod geo;
pub mod glob;
mod hyperloglog;
pub mod keyspace;
pub mod pubsub;
pub mod reply;
pub mod request;
pub mod stream;
pub mod value;

pub use kvfleet_collections::{collection, escape, event, number, tree};

#[cfg(test)]
mod tests;
