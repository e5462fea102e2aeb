//! Finds free TCP ports on this machine.

use std::{
    net::{Ipv4Addr, TcpListener},
    process,
    sync::atomic::{AtomicU64, Ordering},
};

use anyhow::{Context, Result};

/// The range lies above the ports of well-known services and below the kernel's ephemeral ports.
const MIN_PORT: u16 = 12_000;
const MAX_PORT: u16 = 31_000;

/// Returns the first of `count` consecutive free ports.
///
/// Each call continues after the ports of the previous one, whose caller may not have bound them yet. The first call starts at a port
/// derived from the PID, so that concurrent processes rarely collide.
pub fn find_free(count: u16) -> Result<u16> {
    static PROBED: AtomicU64 = AtomicU64::new(0);
    let span = MAX_PORT - MIN_PORT;
    let start = u64::from(process::id()) * 2_003;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (0..span / count)
        .map(|_| MIN_PORT + ((start + PROBED.fetch_add(count.into(), Ordering::Relaxed)) % u64::from(span)) as u16)
        .find(|first| (*first..first + count).all(is_free))
        .with_context(|| format!("no {count} consecutive free ports between {MIN_PORT} and {MAX_PORT}"))
}

/// Returns the `kvnode` arguments that bind the data, health, metrics, admin and peer ports to five loopback ports from `first`.
pub fn listen_arguments(first: u16) -> impl Iterator<Item = String> {
    let flags = ["listen", "health-listen", "metrics-listen", "admin-listen", "peer-listen"];
    (first..).zip(flags).map(|(port, flag)| format!("--{flag}=127.0.0.1:{port}"))
}
