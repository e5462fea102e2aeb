//! Measures the size and free space of a file system.

use std::{io, path::Path};

/// Size and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FsSpace {
    /// Size in bytes.
    pub total: u64,
    /// Bytes available to an unprivileged process.
    pub free: u64,
}

/// Measures the file system that contains `path`. Blocks for as long as the disk is stalled.
pub fn fs_space(path: &Path) -> io::Result<FsSpace> {
    let stats = rustix::fs::statvfs(path)?;
    Ok(FsSpace {
        total: stats.f_blocks.saturating_mul(stats.f_frsize),
        free: stats.f_bavail.saturating_mul(stats.f_frsize),
    })
}

#[cfg(test)]
mod tests {
    use super::fs_space;

    #[test]
    fn free_space_does_not_exceed_total() {
        let directory = tempfile::tempdir().expect("a directory");
        let stats = fs_space(directory.path()).expect("a file system");
        assert!(stats.total > 0 && stats.free <= stats.total, "{stats:?}");
        let error = fs_space(&directory.path().join("absent")).expect_err("no such path");
        assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
    }
}
