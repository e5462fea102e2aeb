//! The parts of the Redis port that need no I/O: the wire protocol, the data commands, and the mapping of values to records.
#![allow(missing_docs, reason = "not a public library")]

pub mod collection;
pub mod command;
mod error;
pub mod escape;
pub mod event;
mod geo;
pub mod glob;
mod hyperloglog;
pub mod keyspace;
pub mod number;
pub mod pubsub;
pub mod reply;
pub mod request;
pub mod stream;
pub mod tree;
pub mod value;
mod value_type;

#[cfg(test)]
mod tests;
