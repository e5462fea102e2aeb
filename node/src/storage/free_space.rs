//! The room that a file system has. In: a path. Out: bytes. Absent: what is done about it.

use std::{io, path::Path};

/// A file system as a process without privileges sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FsSpace {
    /// Its size, bytes.
    pub total: u64,
    /// What can still be written, bytes.
    pub free: u64,
}

/// The file system that `path` is on. May block as long as a disk that hangs.
///
/// # Errors
/// When the path is gone, or the file system does not answer.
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
