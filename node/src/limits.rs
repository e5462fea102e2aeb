//! Per-tenant limits on one member: request and byte rates, account requests, and fair shares of memory and threads.

pub mod accounts;
pub mod fair_share;
pub mod rate;
