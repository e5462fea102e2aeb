//! Buffer in which the records of one group are encoded and sealed, to be written with a single call.

use super::record::{KIND_OFFSET, LAST_IN_GROUP, Record, Salt, seal};

/// Records that become durable atomically.
#[derive(Default)]
pub(super) struct WriteGroup {
    bytes: Vec<u8>,
    starts: Vec<usize>,
}

impl WriteGroup {
    /// Clears the buffer for the next group, and shrinks it to `keep_bytes` if a large entry has grown it.
    pub(super) fn reset(&mut self, keep_bytes: usize) {
        self.starts.clear();
        self.bytes.clear();
        self.bytes.shrink_to(keep_bytes);
    }

    /// Adds a record; returns its offset inside the group and its length.
    pub(super) fn push(&mut self, number: u64, record: &Record<'_>) -> (usize, usize) {
        let start = self.bytes.len();
        self.starts.push(start);
        record.encode(&mut self.bytes, number);
        (start, self.bytes.len() - start)
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Flags the last record and computes the checksums. Call once, before [`WriteGroup::bytes`].
    pub(super) fn seal(&mut self, salt: &Salt) {
        if let Some(kind) = self.starts.last().and_then(|last| self.bytes.get_mut(last + KIND_OFFSET)) {
            *kind |= LAST_IN_GROUP;
        }
        let mut rest = self.bytes.as_mut_slice();
        for start in self.starts.iter().rev() {
            let (before, record) = rest.split_at_mut(*start);
            seal(record, salt);
            rest = before;
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}
