//! The stored form of Redis values. The state machine runs this code, so a change can alter replicated bytes (docs/internals/formats.md).
#![allow(missing_docs, reason = "not a public library")]

pub mod collection;
mod error;
pub mod escape;
pub mod event;
pub mod number;
pub mod tree;
mod value_type;

pub use error::Error;
pub use value_type::Type;
