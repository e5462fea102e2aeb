//! What one write may cost, whatever few bytes ask for it. All members do it and hold it in memory until its entry is applied, and every write
//! behind it waits. In: what operations have written, read of lists and taken off them. Out: a refusal for those that are too much.

use super::{Batch, write_state::WriteCost};
use crate::state::refusal::Refusal;

/// Bytes of headers and values that a write may write: more than any batch brings, so only operations that write again what is there come near.
const MAX_WRITTEN_BYTES: u64 = 32 << 20;
/// Bytes of elements that a write may read: to add one before the first, its row is read, which may be one element of 8 MiB.
const MAX_READ_BYTES: u64 = MAX_WRITTEN_BYTES;
/// Elements that a write may ask to take off lists: each may be a row to read.
const MAX_POPPED_ELEMENTS: u64 = 10_000;
/// Bytes of their text, which stands in the answer: more than the longest list has.
const MAX_POPPED_BYTES: u64 = 16 << 20;

impl Batch {
    /// Records that one write may look at to make room, each time counted.
    pub(crate) const MAX_VICTIMS: usize = 10_000;

    /// Another write begins.
    pub(crate) fn begin_write(&mut self) {
        self.cost = WriteCost::default();
    }

    pub(super) fn charge_written(&mut self, bytes: u64) {
        self.cost.written_bytes += bytes;
    }

    /// Before each operation: whether the write may go on.
    pub(crate) fn check_cost(&self) -> Result<(), Refusal> {
        if self.cost.written_bytes >= MAX_WRITTEN_BYTES {
            return Err(Refusal::WriteTooCostly { limit: MAX_WRITTEN_BYTES });
        }
        if self.cost.read_bytes >= MAX_READ_BYTES {
            return Err(Refusal::WriteTooCostly { limit: MAX_READ_BYTES });
        }
        Ok(())
    }

    /// Before a record goes to make room. One that went for a refused operation has come back, and goes again for the next.
    pub(super) fn charge_eviction(&mut self) -> Result<(), Refusal> {
        if self.cost.victims >= Batch::MAX_VICTIMS {
            let limit = Batch::MAX_VICTIMS as u64;
            return Err(Refusal::WriteTooCostly { limit });
        }
        self.cost.victims += 1;
        Ok(())
    }

    /// Before elements are taken off a list: how many bytes of text they may have. What is refused has cost the same.
    pub(crate) fn charge_pop(&mut self, elements: u32) -> Result<u64, Refusal> {
        self.cost.elements += u64::from(elements);
        if self.cost.elements > MAX_POPPED_ELEMENTS {
            return Err(Refusal::WriteTooCostly {
                limit: MAX_POPPED_ELEMENTS,
            });
        }
        Ok(MAX_POPPED_BYTES.saturating_sub(self.cost.popped_bytes))
    }

    /// Notes that elements of so many bytes were read. When they are too many, no further operation takes any.
    pub(crate) fn charge_popped(&mut self, bytes: u64) -> Result<(), Refusal> {
        self.cost.popped_bytes += bytes;
        if self.cost.popped_bytes > MAX_POPPED_BYTES {
            return Err(Refusal::WriteTooCostly { limit: MAX_POPPED_BYTES });
        }
        Ok(())
    }
}
