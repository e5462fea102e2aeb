//! The production runtime, backed by Tokio and the operating system.

use std::{
    io,
    time::{SystemTime, UNIX_EPOCH},
};

use kvfleet_node_state::resources::allocator;
use tokio::{runtime::Handle, task::JoinHandle};

use super::runtimes;

/// Spawns a task on the Raft runtime, or on the current runtime if there is none.
pub(crate) fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    match runtimes::raft_handle() {
        Some(raft) => raft.spawn(future),
        None => tokio::spawn(future),
    }
}

/// Runs a future where [`spawn`] would and awaits it, so that its sockets, timers and tasks belong to that runtime. Fails if the future
/// panics or the runtime is shutting down.
pub(crate) async fn run_on_raft<F>(future: F) -> io::Result<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    match runtimes::raft_handle() {
        Some(raft) => raft.spawn(future).await.map_err(io::Error::other),
        None => Ok(future.await),
    }
}

/// Runs `work` on the blocking thread pool. Fails if it panics or the runtime is shutting down.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(allocator::collecting(work))
        .await
        .map_err(io::Error::other)
}

/// Runs a future on a dedicated OS thread, where it may block. Must be called within a runtime.
pub(crate) fn thread(name: &str, future: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    let runtime = runtimes::raft_handle().unwrap_or_else(Handle::current);
    let work = move || runtime.block_on(future);
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

/// Returns the wall clock in Unix milliseconds. A clock before 1970 reads as 0, so that the other members' clocks decide.
pub(crate) fn wall_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
