//! The three Tokio runtimes of a member.
//!
//! - `raft`: the openraft core, replication, heartbeats, peer connections, and forwarding of reads and writes to the leader. A tenant
//!   cannot make any of its tasks run long.
//! - `tenants`: the data port and all work for tenant requests. It may be saturated, but heartbeats never wait in its queue.
//! - `member`: the process lifecycle and the health, metrics and admin ports, which stay responsive when `tenants` is saturated.
//!
//! The runtimes communicate through channels. The Raft thread is mostly idle, so the OS schedules it promptly. See
//! docs/internals/adr/0015.

use std::{
    cell::RefCell,
    io,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use kvfleet_node_state::resources::{allocator, threads};
use tokio::runtime::{Builder, Handle, Runtime};

/// The openraft core is a single task that all other Raft work waits for. A second thread would add a cross-thread wakeup per
/// message. It would help only if compression or TLS saturated the first, and compression is offloaded.
const RAFT_WORKERS: usize = 1;

/// Health, metrics and admin get few requests, and none from tenants.
const MEMBER_WORKERS: usize = 1;

/// Covers one log read and one snapshot step for each of up to seven members, a scrub, compression, and up to 48 DNS lookups
/// (`peer::tls_dialer`). Tenants' blocking work is bounded separately (`app::blocking`).
const RAFT_BLOCKING_THREADS: usize = 64;

/// A hung disk must not keep a failed member from exiting.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);

thread_local! {
    /// The Raft runtime. Set on all threads outside it.
    static RAFT_HANDLE: RefCell<Option<Handle>> = const { RefCell::new(None) };
}

/// Returns the Raft runtime, or `None` on its own threads and in a process without one.
pub(super) fn raft_handle() -> Option<Handle> {
    RAFT_HANDLE.try_with(|raft_handle| raft_handle.borrow().clone()).ok().flatten()
}

/// The runtimes of a process.
pub struct Runtimes {
    raft: Runtime,
    tenants: Runtime,
    member: Runtime,
}

impl Runtimes {
    pub fn start() -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        let raft = build_named(
            "raft",
            builder.worker_threads(RAFT_WORKERS).max_blocking_threads(RAFT_BLOCKING_THREADS),
        )?;
        let handle = raft.handle().clone();
        let build = |name, builder: &mut Builder| {
            let handle = handle.clone();
            build_named(name, builder.on_thread_start(move || RAFT_HANDLE.set(Some(handle.clone()))))
        };
        let tenants = build("tenants", Builder::new_multi_thread().worker_threads(threads::count()))?;
        let member = build("member", Builder::new_multi_thread().worker_threads(MEMBER_WORKERS))?;
        Ok(Runtimes { raft, tenants, member })
    }

    /// Returns the runtime for tenant requests.
    pub fn tenants(&self) -> Handle {
        self.tenants.handle().clone()
    }

    /// Runs the process's main future on the current thread.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        RAFT_HANDLE.set(Some(self.raft.handle().clone()));
        let output = self.member.block_on(future);
        RAFT_HANDLE.set(None);
        output
    }

    /// Shuts down all runtimes, abandoning blocked threads after a short timeout.
    pub fn shutdown(self) {
        self.tenants.shutdown_timeout(SHUTDOWN_TIMEOUT);
        self.member.shutdown_timeout(SHUTDOWN_TIMEOUT);
        self.raft.shutdown_timeout(SHUTDOWN_TIMEOUT);
    }
}

/// Builds a runtime whose threads are named `raft-0`, `raft-1` and so on, workers first.
fn build_named(name: &'static str, builder: &mut Builder) -> io::Result<Runtime> {
    let next = AtomicUsize::new(0);
    builder
        .enable_all()
        .on_thread_park(allocator::collect)
        .thread_name_fn(move || format!("{name}-{}", next.fetch_add(1, Ordering::Relaxed)))
        .build()
}
