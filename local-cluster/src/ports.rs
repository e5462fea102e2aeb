//! Finds free TCP ports on this machine.

use std::{
    net::{Ipv4Addr, TcpListener},
    process,
};

use anyhow::{Context, Result};

/// The range lies above the ports of well-known services and below the kernel's ephemeral ports.
const MIN_PORT: u16 = 12_000;
const MAX_PORT: u16 = 31_000;

/// Returns the first of `count` consecutive free ports. The search starts at a port derived from the PID and `offset`, so that concurrent
/// runs rarely collide.
pub fn find_free(count: u16, offset: u16) -> Result<u16> {
    let span = MAX_PORT - MIN_PORT;
    let start = ((process::id() as u16 % 191) * 97 + offset) % span;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (0..span - count)
        .step_by(count.into())
        .map(|step| MIN_PORT + (start + step) % (span - count))
        .find(|first| (*first..first + count).all(is_free))
        .with_context(|| format!("no {count} consecutive free ports between {MIN_PORT} and {MAX_PORT}"))
}
