//! The data directory of a member that keeps nothing: `kvnode --dev`, and `--engine memory`. It is gone when the process ends in good order.

use std::path::{Path, PathBuf};

use crate::storage;

/// The file system in memory that Linux has.
const MEMORY: &str = "/dev/shm";
/// What must be free there: the log, and the reserve below which no write is taken, need some 640 MiB. Containers have 64 MiB unless told
/// otherwise.
const LEAST_MEMORY: u64 = 1 << 30;

/// A directory that goes when this is dropped.
#[derive(Debug)]
pub(super) struct Temporary(PathBuf);

impl Temporary {
    pub(super) fn create() -> std::io::Result<Temporary> {
        Temporary::below(&std::env::temp_dir())
    }

    /// In memory where there is room for it. Elsewhere the data is gone at the end just the same, and a warning says where it is until then.
    pub(super) fn in_memory() -> std::io::Result<Temporary> {
        let memory = Path::new(MEMORY);
        if storage::space(memory).is_ok_and(|space| space.free >= LEAST_MEMORY) {
            return Temporary::below(memory);
        }
        let temporary = Temporary::create()?;
        tracing::warn!(
            directory = %temporary.0.display(),
            "{MEMORY} has less than 1 GiB free, so the data is in a temporary directory until this process ends; a container gets more with \
             --shm-size"
        );
        Ok(temporary)
    }

    fn below(parent: &Path) -> std::io::Result<Temporary> {
        use std::os::unix::fs::DirBuilderExt;
        let path = parent.join(format!("kvnode-{}", crate::protocol::problem::trace_id()));
        // Its owner's alone: it will hold private keys, and others can write beside it.
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Temporary(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        // What cannot be removed is left to the system's own cleaning of temporary files.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
