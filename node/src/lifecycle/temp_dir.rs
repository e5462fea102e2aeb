//! Temporary data directory for `kvnode --dev` and `--engine memory`. It is removed on graceful shutdown.

use std::{fs::Permissions, io, os::unix::fs::PermissionsExt, path::Path};

use kvfleet_node_state::storage;
use tempfile::TempDir;

/// Linux's in-memory file system.
pub(super) const SHM_PATH: &str = "/dev/shm";
/// The log and the disk reserve need about 640 MiB. Containers have 64 MiB by default.
const MIN_SHM_FREE_BYTES: u64 = 1 << 30;

pub(super) fn create() -> io::Result<TempDir> {
    create_in(&std::env::temp_dir())
}

/// Creates the directory in shared memory. If that is too small, logs a warning and uses the system's temporary directory.
pub(super) fn in_memory() -> io::Result<TempDir> {
    let shm = Path::new(SHM_PATH);
    if storage::fs_space(shm).is_ok_and(|space| space.free >= MIN_SHM_FREE_BYTES) {
        return create_in(shm);
    }
    let temp_dir = create()?;
    tracing::warn!(
        directory = %temp_dir.path().display(),
        "{SHM_PATH} has less than 1 GiB free, so the data is kept in a temporary directory until this process exits; in a container, \
         raise --shm-size"
    );
    Ok(temp_dir)
}

fn create_in(parent: &Path) -> io::Result<TempDir> {
    // The directory will hold private keys, and its parent is world-writable.
    let owner_only = Permissions::from_mode(0o700);
    tempfile::Builder::new()
        .prefix("kvnode-")
        .permissions(owner_only)
        .tempdir_in(parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_owner_has_access() {
        let directory = create().unwrap();
        assert_eq!(directory.path().metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
}
