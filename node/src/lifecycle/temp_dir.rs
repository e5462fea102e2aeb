//! The data directory of a member that keeps nothing: `kvnode --dev`, and `--engine memory`. It is gone when the process ends in good order.

use std::path::{Path, PathBuf};

use crate::storage;

/// The file system in memory that Linux has.
const SHM_PATH: &str = "/dev/shm";
/// What must be free there: the log, and the reserve below which no write is taken, need some 640 MiB. Containers have 64 MiB unless told
/// otherwise.
const MIN_SHM_FREE_BYTES: u64 = 1 << 30;

/// A directory that goes when this is dropped.
#[derive(Debug)]
pub(super) struct TempDataDir(PathBuf);

impl TempDataDir {
    pub(super) fn create() -> std::io::Result<TempDataDir> {
        TempDataDir::create_in(&std::env::temp_dir())
    }

    /// In memory where there is room for it. Elsewhere the data is gone at the end just the same, and a warning says where it is until then.
    pub(super) fn in_memory() -> std::io::Result<TempDataDir> {
        let shm = Path::new(SHM_PATH);
        if storage::fs_space(shm).is_ok_and(|space| space.free >= MIN_SHM_FREE_BYTES) {
            return TempDataDir::create_in(shm);
        }
        let temp_dir = TempDataDir::create()?;
        tracing::warn!(
            directory = %temp_dir.0.display(),
            "{SHM_PATH} has less than 1 GiB free, so the data is in a temporary directory until this process ends; a container gets more with \
             --shm-size"
        );
        Ok(temp_dir)
    }

    fn create_in(parent: &Path) -> std::io::Result<TempDataDir> {
        use std::os::unix::fs::DirBuilderExt;
        let path = parent.join(format!("kvnode-{}", crate::protocol::problem::new_trace_id()));
        // Its owner's alone: it will hold private keys, and others can write beside it.
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(TempDataDir(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDataDir {
    fn drop(&mut self) {
        // What cannot be removed is left to the system's own cleaning of temporary files.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
