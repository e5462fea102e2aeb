//! Which threads run what. In: nothing. Out: three tokio runtimes, and for every thread of them where the tasks of consensus run.
//!
//! - `raft`: openraft's core, replication, heartbeats, the peers' connections, the reads' and the writes' ways to the leader. Nothing runs there
//!   that a tenant can make long.
//! - `tenants`: the data port, and everything that a tenant's request does. It may be busy without end: a heartbeat never waits in its queue.
//! - `member`: the process itself, and the ports by which it is looked after (health, metrics, admin). It answers when tenants fill theirs.
//!
//! They meet in channels. The operating system shares the processors among the threads: one that has slept, as Raft's mostly has, comes
//! before those that have not. Figures: docs/adr/0023.

use std::{
    cell::RefCell,
    io,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use tokio::runtime::{Builder, Handle, Runtime};

/// One: openraft's core is one task that everything else of Raft waits for, so a second thread would mostly pass it work; each such pass is a
/// system call. A second only helps where packing or TLS fill the first, and the former is done aside.
///
/// Safety depends on it too. openraft 0.10.0-alpha.37 checks for a change of leader and then reads the commit index, without an await in
/// between. On a second thread its core could run between the two, and a follower could commit the wrong entry (docs/adr/0045).
const RAFT_WORKERS: usize = 1;
const _: () = assert!(RAFT_WORKERS == 1, "upgrade openraft before Raft gets a second thread");

/// Health, metrics and admin together: few requests, and none of a tenant.
const MEMBER_WORKERS: usize = 1;

/// Raft's threads for calls that block: one log read and one snapshot step for each of at most seven members, a scrub, and bodies that are packed.
/// DNS lookups take 48 at most (`peer::tls_dialer`). Those of tenants are bounded by their lanes (`app::blocking`).
const RAFT_BLOCKING_THREADS: usize = 64;

/// A disk that hangs must not keep a failed member from ending.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);

thread_local! {
    /// Where Raft's tasks run, on a thread that is none of Raft's.
    static RAFT_HANDLE: RefCell<Option<Handle>> = const { RefCell::new(None) };
}

/// Where Raft's tasks run, unless that is here.
#[cfg_attr(all(test, tokio_unstable), allow(dead_code))]
pub(super) fn raft_handle() -> Option<Handle> {
    RAFT_HANDLE.try_with(|raft_handle| raft_handle.borrow().clone()).ok().flatten()
}

/// The threads of a process.
pub struct Runtimes {
    raft: Runtime,
    tenants: Runtime,
    member: Runtime,
}

impl Runtimes {
    /// Starts them.
    ///
    /// # Errors
    /// When the system gives no threads.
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
        // As many as there are processors: tokio's own choice.
        let tenants = build("tenants", &mut Builder::new_multi_thread())?;
        let member = build("member", Builder::new_multi_thread().worker_threads(MEMBER_WORKERS))?;
        Ok(Runtimes { raft, tenants, member })
    }

    /// Where tenants' requests run.
    pub fn tenants(&self) -> Handle {
        self.tenants.handle().clone()
    }

    /// Runs the process's life on this thread.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        RAFT_HANDLE.set(Some(self.raft.handle().clone()));
        let output = self.member.block_on(future);
        RAFT_HANDLE.set(None);
        output
    }

    /// Ends them, without waiting for what blocks.
    pub fn shutdown(self) {
        self.tenants.shutdown_timeout(SHUTDOWN_TIMEOUT);
        self.member.shutdown_timeout(SHUTDOWN_TIMEOUT);
        self.raft.shutdown_timeout(SHUTDOWN_TIMEOUT);
    }
}

/// `raft-0`, `raft-1`, …: workers first.
fn build_named(name: &'static str, builder: &mut Builder) -> io::Result<Runtime> {
    let next = AtomicUsize::new(0);
    builder
        .enable_all()
        .thread_name_fn(move || format!("{name}-{}", next.fetch_add(1, Ordering::Relaxed)))
        .build()
}
