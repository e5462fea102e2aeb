//! Chooses the number of threads that serve tenants, from the CPUs and the memory limit (docs/internals/adr/0012).
//!
//! Each thread has its own pages in the allocator, so the threads of a large node would exceed a small limit. The number is fixed at startup.

use std::sync::OnceLock;

use super::memory::{self, MIN_LIMIT};

/// The threads that fit the smallest memory limit.
const MIN_THREADS: usize = 2;
/// Bytes of the limit for each further thread. The memory budget leaves a third of them to the allocator.
const LIMIT_PER_THREAD: u64 = 64 << 20;

static COUNT: OnceLock<usize> = OnceLock::new();

/// Fixes the number for a memory limit in bytes. Has no effect after the first call of either this function or [`count`].
pub fn set_for_limit(limit: Option<u64>) {
    COUNT.get_or_init(|| cpus().min(limit.map_or(usize::MAX, allowed)));
}

/// Returns the number of threads. Pools of blocking work are sized by it too.
pub fn count() -> usize {
    *COUNT.get_or_init(cpus)
}

/// Returns the CPUs that the process may use: the cgroup's quota, rounded down, or those of the machine. Tokio's variable replaces that.
pub fn cpus() -> usize {
    let configured = std::env::var("TOKIO_WORKER_THREADS").ok().and_then(|count| count.parse().ok());
    let available = || std::thread::available_parallelism().map_or(1, usize::from);
    configured.filter(|count| *count > 0).unwrap_or_else(available)
}

/// Whether the memory limit has fallen so far that it allows fewer than half of the threads. A smaller reduction fits their margin.
pub fn needs_restart() -> bool {
    memory::limit().is_some_and(|limit| count() > allowed(limit).saturating_mul(2))
}

/// Returns the most threads that fit a memory limit in bytes.
fn allowed(limit: u64) -> usize {
    let further = limit.saturating_sub(MIN_LIMIT) / LIMIT_PER_THREAD;
    usize::try_from(further).map_or(usize::MAX, |further| further.saturating_add(MIN_THREADS))
}

#[cfg(test)]
mod tests {
    /// The table in docs/operations/memory.md.
    #[test]
    fn threads_match_the_documentation() {
        let threads = [64, 320, 512, 1_024, 4_096, 16_384].map(|mib| super::allowed(mib << 20));
        assert_eq!(threads, [2, 2, 5, 13, 61, 253]);
    }
}
