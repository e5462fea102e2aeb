//! Divides a volume among log, memtables, history and reserve. Each gets a fixed fraction, up to a maximum.

use kvfleet_api::admin::MIN_FILE_SYSTEM_BYTES;

use super::keyspace::MEMTABLE_BYTES;

const MIB: u64 = 1 << 20;
const MAX_SEGMENT_BYTES: u64 = 64 * MIB;
const MAX_HISTORY_BYTES: u64 = 1 << 30;
/// Upper bound of the reserve, unless 5% of the file system is larger.
const MAX_SCALED_RESERVE_BYTES: u64 = 256 * MIB;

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
}
