//! Temporary data directory for `kvnode --dev` and `--engine memory`. It is removed on graceful shutdown.

use std::path::{Path, PathBuf};

use kvfleet_node_state::storage;

/// Linux's in-memory file system.
pub(super) const SHM_PATH: &str = "/dev/shm";
/// The log and the disk reserve need about 640 MiB. Containers have 64 MiB by default.
const MIN_SHM_FREE_BYTES: u64 = 1 << 30;

/// A directory that is removed on drop.
#[derive(Debug)]
pub(super) struct TempDataDir(PathBuf);

impl TempDataDir {
    pub(super) fn create() -> std::io::Result<TempDataDir> {
        TempDataDir::create_in(&std::env::temp_dir())
    }

    /// Creates the directory in shared memory. If that is too small, logs a warning and uses the system's temporary directory.
    pub(super) fn in_memory() -> std::io::Result<TempDataDir> {
        let shm = Path::new(SHM_PATH);
        if storage::fs_space(shm).is_ok_and(|space| space.free >= MIN_SHM_FREE_BYTES) {
            return TempDataDir::create_in(shm);
        }
        let temp_dir = TempDataDir::create()?;
        tracing::warn!(
            directory = %temp_dir.0.display(),
            "{SHM_PATH} has less than 1 GiB free, so the data is kept in a temporary directory until this process exits; in a \
             container, raise --shm-size"
        );
        Ok(temp_dir)
    }

    fn create_in(parent: &Path) -> std::io::Result<TempDataDir> {
        use std::os::unix::fs::DirBuilderExt;
        let path = parent.join(format!("kvnode-{}", kvfleet_node_core::protocol::trace_id::new_trace_id()));
        // Owner-only: the directory will hold private keys, and its parent is world-writable.
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(TempDataDir(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDataDir {
    fn drop(&mut self) {
        // Anything that remains is left to the system's cleanup of temporary files.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
