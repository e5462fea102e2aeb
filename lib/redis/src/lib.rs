//! The parts of the Redis port that need no I/O: the wire protocol, the data commands, and the mapping of values to records.
#![allow(missing_docs, reason = "not a public library")]
