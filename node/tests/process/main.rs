//! The real program, from outside: started, asked over its ports, ended and killed.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test may panic; its helper functions are not seen as tests"
)]

mod admin;
mod alone;
mod certs;
mod cluster;
mod dump_log;
mod ending;
mod feeds;
mod http;
mod joining;
mod levels;
mod member;
mod membership;
mod migration;
mod neighbours;
mod quarantine;
mod rates;
mod reads;
mod releases;
mod replacement;
mod stored_data;
mod strangers;
mod threads;
#[path = "../../../proof/src/time_limit.rs"]
mod time_limit;
