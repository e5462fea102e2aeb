//! Per-tenant limits on one member: request and byte rates, and fair shares of memory and threads.

pub mod fair_share;
pub mod rate;
