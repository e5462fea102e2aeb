//! Limits on the work of one write and of one entry, however small the requests. Every member does that work and holds the result in memory
//! until the entry is applied, while later writes wait.

use super::{Batch, WriteCost};
use crate::state::{entries::refusal::Refusal, level::Level};

/// Limit on header and value bytes written. It exceeds any request size, so only operations that rewrite existing data approach it.
const MAX_WRITTEN_BYTES: u64 = 32 << 20;
/// Limit on list element bytes read. A push to the head reads the first row, which may be a single 8 MiB element.
const MAX_READ_BYTES: u64 = MAX_WRITTEN_BYTES;
/// Limit on elements requested by pops. Each may cost a row read.
const MAX_POPPED_ELEMENTS: u64 = 10_000;
/// Limit on the JSON text of popped elements, which the response carries. It exceeds the size of the largest list.
const MAX_POPPED_BYTES: u64 = 16 << 20;
/// An entry that has read this many bytes takes no further push or pop. The write that passes the limit is bounded by those above.
const MAX_ENTRY_READ_BYTES: u64 = 1 << 20;

impl Batch {
    /// Limit on eviction attempts per write. Repeated attempts on the same record all count.
    pub(crate) const MAX_VICTIMS: usize = 10_000;
    /// Limit on the pages of existing collections per write. Each costs a row read.
    pub(crate) const MAX_PAGES: usize = 10_000;

    pub(crate) fn begin_entry(&mut self) {
        self.entry_read_bytes = 0;
    }

    /// Whether the entry's remaining pushes and pops are refused. Never true for its first write.
    pub(crate) fn is_entry_full(&self) -> bool {
        self.entry_read_bytes >= MAX_ENTRY_READ_BYTES && self.tables.level >= Level::SHARED_POPS
    }

    /// Resets the cost counters.
    pub(crate) fn begin_write(&mut self) {
        self.cost = WriteCost::default();
    }

    pub(super) fn charge_written(&mut self, bytes: u64) {
        self.cost.written_bytes += bytes;
    }

    pub(crate) fn charge_read(&mut self, bytes: u64) {
        self.touch(0, bytes);
        self.cost.read_bytes += bytes;
        self.entry_read_bytes += bytes;
    }

    /// Checks that the write is within its limits. Call before each operation.
    pub(crate) fn check_cost(&self) -> Result<(), Refusal> {
        if self.cost.written_bytes >= MAX_WRITTEN_BYTES {
            return Err(Refusal::WriteTooCostly { limit: MAX_WRITTEN_BYTES });
        }
        if self.cost.read_bytes >= MAX_READ_BYTES {
            return Err(Refusal::WriteTooCostly { limit: MAX_READ_BYTES });
        }
        Ok(())
    }

    /// Counts an eviction attempt. A record evicted for a refused operation is restored, and counts again when the next operation evicts
    /// it.
    pub(super) fn charge_eviction(&mut self) -> Result<(), Refusal> {
        if self.cost.victims >= Batch::MAX_VICTIMS {
            let limit = Batch::MAX_VICTIMS as u64;
            return Err(Refusal::WriteTooCostly { limit });
        }
        self.cost.victims += 1;
        Ok(())
    }

    pub(crate) fn charge_pages(&mut self, pages: usize) -> Result<(), Refusal> {
        self.cost.pages += pages;
        if self.cost.pages > Batch::MAX_PAGES {
            let limit = Batch::MAX_PAGES as u64;
            return Err(Refusal::TooManyPages { limit });
        }
        Ok(())
    }

    /// Counts the requested elements and returns the remaining budget for their text, in bytes. A refused pop costs the same.
    pub(crate) fn charge_pop(&mut self, elements: u32) -> Result<u64, Refusal> {
        self.cost.elements += u64::from(elements);
        if self.cost.elements > MAX_POPPED_ELEMENTS {
            return Err(Refusal::WriteTooCostly {
                limit: MAX_POPPED_ELEMENTS,
            });
        }
        Ok(MAX_POPPED_BYTES.saturating_sub(self.cost.popped_bytes))
    }

    /// Counts popped bytes. Once the limit is exceeded, all further pops of the write are refused.
    pub(crate) fn charge_popped(&mut self, bytes: u64) -> Result<(), Refusal> {
        self.cost.popped_bytes += bytes;
        if self.cost.popped_bytes > MAX_POPPED_BYTES {
            return Err(Refusal::WriteTooCostly { limit: MAX_POPPED_BYTES });
        }
        Ok(())
    }
}
