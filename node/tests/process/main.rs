//! Black-box tests that start the `kvnode` binary, send requests to its ports, and stop or kill it.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test may panic; its helper functions are not seen as tests"
)]

mod accounts;
mod admin;
mod certs;
mod cluster;
mod compatibility;
mod config;
mod copy;
mod dump_log;
mod grants_file;
mod harness;
mod http;
mod levels;
mod lost_settings;
mod member;
mod membership;
mod memory_limit;
mod migration;
mod prefetch;
mod quarantine;
mod reads;
mod replacement;
mod saturation;
mod shutdown;
mod single_member;
mod stored_data;
mod tenant_isolation;
mod tls;
#[path = "../../core/src/http/tests/tls_client.rs"]
mod tls_client;
mod transfers;
mod unauthenticated;
mod write_back;

use kvfleet_harness::time_limit;
