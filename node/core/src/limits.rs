//! Per-tenant limits on one member: request and byte rates, account requests, and fair shares of CPU time, memory and threads.
//!
//! `docs/internals/delays.md` lists everything that can delay a request.

pub mod accounts;
pub mod fair_queue;
pub mod fair_share;
pub mod rate;
pub mod scheduler;
pub mod slicer;
