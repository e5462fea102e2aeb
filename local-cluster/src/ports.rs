//! Ports of this machine that are free.

use std::{
    net::{Ipv4Addr, TcpListener},
    process,
};

use anyhow::{Context, Result};

/// Below those that the kernel gives to clients, above those of well-known services.
const MIN_PORT: u16 = 12_000;
const MAX_PORT: u16 = 31_000;

/// The first of `count` free ports in a row, beginning where other runs on this machine likely do not.
///
/// # Errors
/// When there is no such row.
pub fn find_free(count: u16, offset: u16) -> Result<u16> {
    let span = MAX_PORT - MIN_PORT;
    let start = ((process::id() as u16 % 191) * 97 + offset) % span;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (0..span - count)
        .step_by(count.into())
        .map(|step| MIN_PORT + (start + step) % (span - count))
        .find(|first| (*first..first + count).all(is_free))
        .with_context(|| format!("no {count} free ports in a row between {MIN_PORT} and {MAX_PORT}"))
}
