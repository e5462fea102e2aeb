//! Has the disk write early what the apply thread will have to flush: while the thread waits for a flush it applies nothing, and under full load
//! 64 MiB of log are followed by as much in the store's journal and in the history. In: the log's bytes, which grow as those do. Out: files
//! that are flushed already. Absent: any promise; the flush that counts is the state machine's own, and finds little left to do.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::log::Wal;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Less than this is flushed in a moment.
const MIN_FLUSH_BYTES: u64 = 4 << 20;
/// Below the state machine's directory: its sets of rows, and in each the engine's files.
const MAX_DEPTH: usize = 3;

/// Looks until it is dropped.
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
                // A file that has gone, or a disk that fails: the state machine's own flush finds out, with a file descriptor of its own.
                let _ = flush(directory, MAX_DEPTH);
            }
        });
        let _ = flushing.await;
    }
}

/// Flushes the files that are appended to.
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
