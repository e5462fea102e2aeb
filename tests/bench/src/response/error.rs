//! The error of both parsers.

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("the response has no valid status line or length")]
pub struct MalformedResponse;
