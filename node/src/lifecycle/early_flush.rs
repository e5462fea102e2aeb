//! Flushes the store's journal and the history in small steps, because the log's flushes wait behind a large one on the same disk.
//!
//! Growth of the log is the trigger, because those files grow with it. This is only an optimization: durability comes from the state
//! machine's own flush.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use kvfleet_node_core::log::Wal;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Smaller amounts flush quickly enough without help.
const MIN_FLUSH_BYTES: u64 = 512 << 10;
/// Directory levels to descend: the state machine's directory holds its databases, and each holds its journals.
const MAX_DEPTH: usize = 1;

/// Runs until dropped.
pub(super) async fn run(log: Wal, directories: [PathBuf; 2]) {
    let mut flushed_bytes = log.metrics().bytes;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let log_bytes = log.metrics().bytes;
        if log_bytes.saturating_sub(flushed_bytes) < MIN_FLUSH_BYTES {
            continue;
        }
        flushed_bytes = log_bytes;
        let directories = directories.clone();
        let flushing = tokio::task::spawn_blocking(move || {
            for directory in &directories {
                // Ignore deleted files and disk errors. The state machine's own flush detects errors through its own file descriptor.
                let _ = flush(directory, MAX_DEPTH);
            }
        });
        let _ = flushing.await;
    }
}

/// Flushes the journal and segment files below `directory`.
fn flush(directory: &Path, depth: usize) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let is_append_only = path.extension().is_some_and(|extension| extension == "jnl" || extension == "seg");
        if is_append_only {
            fs::File::open(&path)?.sync_data()?;
        } else if depth > 0 && path.is_dir() {
            flush(&path, depth - 1)?;
        }
    }
    Ok(())
}
