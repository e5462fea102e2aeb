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

/// Returns the size of the file system that contains `path`, if it keeps its files in memory. A tmpfs without a size limit has size 0.
pub fn tmpfs_bytes(path: &Path) -> Option<u64> {
    const TMPFS_MAGIC: i128 = 0x0102_1994;
    // The type of the field differs between platforms.
    let is_tmpfs = i128::from(rustix::fs::statfs(path).ok()?.f_type) == TMPFS_MAGIC;
    fs_space(path).ok().filter(|_| is_tmpfs).map(|space| space.total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn only_a_tmpfs_counts_as_memory() {
        let shm = Path::new("/dev/shm");
        assert_eq!(tmpfs_bytes(shm), Some(fs_space(shm).expect("a file system").total));
        assert_eq!(tmpfs_bytes(Path::new("/proc")), None);
    }

    #[test]
    fn free_space_does_not_exceed_total() {
        let directory = tempfile::tempdir().expect("a directory");
        let stats = fs_space(directory.path()).expect("a file system");
        assert!(stats.total > 0 && stats.free <= stats.total, "{stats:?}");
        let error = fs_space(&directory.path().join("absent")).expect_err("no such path");
        assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
    }
}
