//! Chooses the memory limit of the process from `--memory-limit`, the container's limit and the data directory, and follows changes.

use std::{
    io,
    path::PathBuf,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use kvfleet_node_core::{
    config::{Config, DataLocation, Mode},
    runtime::{
        cgroup::SystemMemory,
        memory::{self, DEFAULT_LIMIT, MIN_LIMIT, MemoryBudget},
        threads,
    },
};
use kvfleet_node_state::storage;
use kvfleet_units::quantity::format;

use super::temp_dir::SHM_PATH;

/// A cgroup of version 1 sends no notification when its limit changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for the data directory's file system before the health port opens.
const FILE_SYSTEM_TIMEOUT: Duration = Duration::from_secs(1);

/// Fixes the number of threads that serve tenants. Call this before the runtimes start.
///
/// # Errors
/// Fails if the process has no file descriptor or thread left.
pub fn size_threads(config: &Config) -> io::Result<()> {
    let data_dir = match &config.mode {
        Mode::Cluster { data_dir, .. }
        | Mode::SingleNode {
            data: DataLocation::Persistent(data_dir),
            ..
        } => data_dir.clone(),
        Mode::SingleNode {
            data: DataLocation::InMemory,
            ..
        } => SHM_PATH.into(),
        Mode::SingleNode { .. } => std::env::temp_dir(),
    };

    // The directory may not exist yet, and its file system may hang. One that does not respond is not in memory.
    let (sender, receiver) = mpsc::channel();
    thread::Builder::new().name("data-volume".to_owned()).spawn(move || {
        let existing = data_dir.ancestors().find(|directory| directory.exists());
        // Fails only after the timeout.
        let _ = sender.send(existing.and_then(storage::tmpfs_bytes));
    })?;
    let tmpfs = receiver.recv_timeout(FILE_SYSTEM_TIMEOUT).unwrap_or(None);

    let (limit, _) = choose(config.memory_limit, SystemMemory::detect()?, tmpfs);
    threads::set_for_limit(limit);
    Ok(())
}

/// Sets the limit, and starts a thread that updates it until the process exits. Further calls do nothing. Blocks while the disk is stalled.
pub(super) fn follow(configured: Option<u64>, data_dir: PathBuf) -> io::Result<()> {
    static IS_STARTED: AtomicBool = AtomicBool::new(false);
    if IS_STARTED.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    let detect = move || SystemMemory::detect().map(|system| choose(configured, system, storage::tmpfs_bytes(&data_dir)));
    let (limit, warnings) = detect()?;
    memory::set_limit(limit);
    log_sizes(&warnings);
    let poll = move || loop {
        thread::sleep(POLL_INTERVAL);
        // After an error, the last limit applies until the next poll.
        if let Ok((limit, warnings)) = detect()
            && limit != memory::limit()
        {
            memory::update_limit(limit);
            log_sizes(&warnings);
        }
    };
    thread::Builder::new().name("memory-limit".to_owned()).spawn(poll).map(drop)
}

fn log_sizes(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    if memory::needs_restart() {
        tracing::warn!(
            "the block cache cannot shrink to fit the lowered memory limit, so this member may be killed under load; raise the limit, \
             or restart the member unless the operator does"
        );
    }
    if threads::needs_restart() {
        tracing::warn!(
            "the threads no longer fit the lowered memory limit, so this member may be killed under load; raise the limit, or restart \
             the member unless the operator does"
        );
    }
    let budget = MemoryBudget::current();
    tracing::info!(
        limit = %memory::limit().map_or("none".to_owned(), format),
        requests = %format(budget.requests),
        forwarded = %format(budget.forwarded),
        memtables = %format(budget.memtables),
        row_cache = %format(budget.row_cache),
        block_cache = %format(budget.block_cache),
        log_cache = %format(budget.log_cache),
        feed_cache = %format(budget.feed_cache),
        cpus = threads::cpus(),
        threads = threads::count(),
        "sized the member's memory and threads"
    );
}

/// Returns the limit in bytes, and the warnings to log. `tmpfs` is the size of the data directory's file system, if that is in memory.
fn choose(configured: Option<u64>, system: SystemMemory, tmpfs: Option<u64>) -> (Option<u64>, Vec<String>) {
    let Some(total) = system.container.or(configured.and(system.machine)) else {
        return (configured, Vec::new());
    };
    let mut warnings = Vec::new();
    let available = match tmpfs {
        None => total,
        Some(size) if (1..total).contains(&size) => total - size,
        // The size of the file system says nothing about how much the data will take.
        Some(_) if configured.is_some() => total,
        Some(_) => {
            warnings.push(format!(
                "the data directory is in memory and can outgrow the container's limit of {}: use a smaller tmpfs, or set \
                 --memory-limit to the part that the data leaves free",
                format(total)
            ));
            total.min(DEFAULT_LIMIT)
        }
    };
    let limit = configured.map_or(available, |configured| configured.min(available));
    if let Some(configured) = configured.filter(|configured| *configured > available) {
        let owner = if system.container.is_some() { "container" } else { "machine" };
        warnings.push(format!(
            "--memory-limit is {}, but the {owner} has only {} for this process, so that limit applies",
            format(configured),
            format(available)
        ));
    }
    if limit < MIN_LIMIT {
        warnings.push(format!(
            "this process has {} of memory and needs {}: it uses the minimum sizes, and may be killed under load; raise the memory limit \
             of its container",
            format(limit),
            format(MIN_LIMIT)
        ));
    }
    (Some(limit), warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes and returns MiB, on a machine with 8 GiB.
    fn chosen(configured: Option<u64>, container: Option<u64>, tmpfs: Option<u64>) -> (Option<u64>, String) {
        let bytes = |mib: Option<u64>| mib.map(|mib| mib << 20);
        let system = SystemMemory {
            machine: Some(8 << 30),
            container: bytes(container),
        };
        let (limit, warnings) = choose(bytes(configured), system, bytes(tmpfs));
        (limit.map(|bytes| bytes >> 20), warnings.join("\n"))
    }

    #[test]
    fn flag_overrides_the_limit_of_the_container() {
        assert_eq!(chosen(None, None, None), (None, String::new()));
        assert_eq!(chosen(None, Some(2_048), None), (Some(2_048), String::new()));
        assert_eq!(chosen(Some(1_024), Some(2_048), None), (Some(1_024), String::new()));
        assert_eq!(chosen(Some(1_024), None, None), (Some(1_024), String::new()));
    }

    #[test]
    fn flag_above_the_available_memory_is_lowered_with_a_warning() {
        for (container, tmpfs, expected, text) in [
            (Some(1_024), None, 1_024, "is 16Gi, but the container has only 1Gi"),
            (Some(4_096), Some(1_024), 3_072, "the container has only 3Gi"),
            (None, None, 8_192, "the machine has only 8Gi"),
        ] {
            let (limit, warnings) = chosen(Some(16_384), container, tmpfs);
            assert_eq!(limit, Some(expected));
            assert!(warnings.contains(text), "{warnings}");
        }
    }

    #[test]
    fn small_container_starts_with_a_warning() {
        let (limit, warnings) = chosen(None, Some(128), None);
        assert_eq!(limit, Some(128));
        assert!(warnings.contains("has 128Mi of memory and needs 320Mi"), "{warnings}");
    }

    #[test]
    fn data_in_memory_counts_against_the_container() {
        assert_eq!(chosen(None, Some(2_560), Some(2_048)), (Some(512), String::new()));
        assert_eq!(chosen(None, None, Some(2_048)), (None, String::new()));
    }

    #[test]
    fn caches_do_not_grow_beside_a_tmpfs_that_can_fill_the_container() {
        // A tmpfs without a size reports 0.
        for tmpfs in [0, 4_096, 6_000] {
            let (limit, warnings) = chosen(None, Some(4_096), Some(tmpfs));
            assert_eq!(limit, Some(512));
            assert!(warnings.contains("--memory-limit"), "{warnings}");
            assert_eq!(chosen(Some(1_024), Some(4_096), Some(tmpfs)), (Some(1_024), String::new()));
        }
    }
}
