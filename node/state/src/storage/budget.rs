//! Measures a volume, and divides it among log, memtables, history and reserve. Each gets a fixed fraction, up to a maximum.

use std::{io, path::Path};

use kvfleet_api::admin::MIN_FILE_SYSTEM_BYTES;

use super::keyspace::MEMTABLE_BYTES;

const MIB: u64 = 1 << 20;
const MAX_SEGMENT_BYTES: u64 = 64 * MIB;
const MAX_HISTORY_BYTES: u64 = 1 << 30;
/// Upper bound of the reserve, unless 5% of the file system is larger.
const MAX_SCALED_RESERVE_BYTES: u64 = 256 * MIB;
/// Bytes of a large file that are flushed or freed in one step.
pub(super) const STEP_BYTES: u64 = 2 * MIB;

/// Default sizes, in bytes, for a file system of a given size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeBudget {
    total: u64,
    max_memtable_bytes: u64,
}

impl VolumeBudget {
    /// The budget of a file system of `total` bytes. An unknown size counts as large.
    pub fn new(total: Option<u64>) -> Self {
        VolumeBudget {
            total: total.filter(|total| *total > 0).unwrap_or(u64::MAX),
            max_memtable_bytes: MEMTABLE_BYTES,
        }
    }

    /// Lowers the limit of the memtables to the memory that is available for them.
    pub(super) fn with_memtable_memory(self, bytes: u64) -> Self {
        VolumeBudget {
            max_memtable_bytes: bytes.min(MEMTABLE_BYTES),
            ..self
        }
    }

    /// Whether log segments are below their maximum size, which is the case on volumes under 4 GiB.
    pub fn is_small(self) -> bool {
        self.segment_bytes() < MAX_SEGMENT_BYTES
    }

    /// Size of a log segment. The log takes about six. A power of two, so that spare segments still fit after a slight resize.
    pub fn segment_bytes(self) -> u64 {
        1 << (self.total / 64).clamp(MIB, MAX_SEGMENT_BYTES).ilog2()
    }

    /// Limit of all memtables together.
    pub fn memtable_bytes(self) -> u64 {
        (self.total / 16).min(self.max_memtable_bytes)
    }

    /// Limit of the history files.
    pub fn history_bytes(self) -> u64 {
        (self.total / 10).min(MAX_HISTORY_BYTES)
    }

    /// Free space below which writes that add data are rejected. `headroom` returns the space that the storage engine will need for its
    /// existing data; it is called only if it affects the result.
    pub fn reserve_bytes(self, headroom: impl FnOnce() -> u64) -> u64 {
        match self.total / 8 {
            _ if self.total < MIN_FILE_SYSTEM_BYTES => self.total,
            base if base < MAX_SCALED_RESERVE_BYTES => base.saturating_add(headroom()).min(MAX_SCALED_RESERVE_BYTES),
            _ => (self.total / 20).max(MAX_SCALED_RESERVE_BYTES),
        }
    }

    /// The part of the default reserve that writes may use if they add no data. Deletions and compactions need the rest.
    pub fn usable_reserve_bytes(self) -> u64 {
        self.reserve_bytes(|| 0) / 2
    }
}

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
    if !is_tmpfs {
        return None;
    }
    fs_space(path).ok().map(|space| space.total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_scale_with_the_file_system_up_to_their_maximum() {
        for (total, expected) in [
            (240, [2, 15, 24, 30 + 70]),
            (1_000, [8, 62, 100, 125 + 70]),
            (1_900, [16, 64, 190, 256]),
            (4_096, [64, 64, 409, 256]),
            (102_400, [64, 64, 1_024, 5_120]),
        ] {
            let budget = VolumeBudget::new(Some(total * MIB));
            let sizes = [
                budget.segment_bytes(),
                budget.memtable_bytes(),
                budget.history_bytes(),
                budget.reserve_bytes(|| 70 * MIB),
            ];
            assert_eq!(sizes.map(|bytes| bytes / MIB), expected, "{total} MiB");
        }
        assert!(!VolumeBudget::new(None).is_small());
    }

    #[test]
    fn file_system_too_small_for_the_journal_is_all_reserve() {
        assert_eq!(VolumeBudget::new(Some(55 * MIB)).reserve_bytes(|| 0), 55 * MIB);
    }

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
