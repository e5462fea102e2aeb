//! Measures the size of the data directory on a background thread, so that a scrape neither walks thousands of files nor blocks on a
//! stalled disk.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use crate::data_dir::DataDir;

/// Costs 0.1% of a core with ten thousand files.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// The last measured size in bytes. The thread exits some time after the last clone is dropped.
#[derive(Clone)]
pub(super) struct DiskUsage(Arc<AtomicU64>);

impl DiskUsage {
    /// Starts the thread. The size is 0 until the first measurement completes.
    pub(super) fn start(directory: PathBuf) -> io::Result<DiskUsage> {
        let gauge = Arc::new(AtomicU64::new(0));
        let weak = Arc::downgrade(&gauge);
        std::thread::Builder::new().name("disk-used".to_owned()).spawn(move || {
            while measure(&weak, &directory) {
                std::thread::sleep(MEASURE_INTERVAL);
            }
        })?;
        Ok(DiskUsage(gauge))
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Updates the gauge. Returns false if it has been dropped.
fn measure(gauge: &Weak<AtomicU64>, directory: &std::path::Path) -> bool {
    let bytes = DataDir::used_bytes(directory);
    gauge.upgrade().is_some_and(|gauge| {
        gauge.store(bytes, Ordering::Relaxed);
        true
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_tracks_directory_until_dropped() {
        let directory = tempfile::tempdir().expect("a directory");
        let gauge = Arc::new(AtomicU64::new(1));
        let weak = Arc::downgrade(&gauge);
        assert!(measure(&weak, directory.path()));
        assert_eq!(gauge.load(Ordering::Relaxed), 0);
        std::fs::write(directory.path().join("file"), vec![1; 100_000]).expect("a file");
        assert!(measure(&weak, directory.path()));
        assert!(gauge.load(Ordering::Relaxed) >= 100_000);
        drop(gauge);
        assert!(!measure(&weak, directory.path()));
    }
}
