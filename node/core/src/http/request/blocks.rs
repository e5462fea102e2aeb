//! A buffer for input of unknown length, which grows without reallocation.
//!
//! The allocator keeps freed memory resident for a second or longer. A buffer that doubles would therefore occupy up to three times its
//! length, and no tenant would be charged for the outgrown parts.

use bytes::Bytes;

use crate::app::UNTRACKED_BYTES;

/// One block needs no memory accounting.
const BLOCK_BYTES: usize = UNTRACKED_BYTES as usize;

pub(super) struct BlockBuffer {
    /// All but the last are full.
    blocks: Vec<Vec<u8>>,
    len: usize,
    /// No spare capacity is allocated beyond this length.
    expected_len: usize,
}

impl BlockBuffer {
    pub(super) fn new(expected_len: u64) -> Self {
        BlockBuffer {
            blocks: Vec::new(),
            len: 0,
            expected_len: usize::try_from(expected_len).unwrap_or(usize::MAX),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the bytes that are allocated once the buffer has this length.
    pub(super) fn capacity_at(&self, len: usize) -> usize {
        len.next_multiple_of(BLOCK_BYTES).min(self.expected_len).max(len)
    }

    pub(super) fn push(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            match self.blocks.last_mut().filter(|block| block.len() < block.capacity()) {
                Some(block) => {
                    let (fitting, rest) = data.split_at(data.len().min(block.capacity() - block.len()));
                    block.extend_from_slice(fitting);
                    self.len += fitting.len();
                    data = rest;
                }
                None => {
                    let missing = self.capacity_at(self.len + data.len()) - self.len;
                    self.blocks.push(Vec::with_capacity(missing.min(BLOCK_BYTES)));
                }
            }
        }
    }

    /// Empties the buffer, and returns its contents followed by `tail`. The contents exist twice during this call.
    pub(super) fn take_with(&mut self, tail: Bytes) -> Bytes {
        if self.is_empty() {
            return tail;
        }
        let mut joined = Vec::with_capacity(std::mem::take(&mut self.len) + tail.len());
        for block in self.blocks.drain(..) {
            joined.extend_from_slice(&block);
        }
        joined.extend_from_slice(&tail);
        joined.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocates_only_the_reported_capacity_and_keeps_the_bytes() {
        let input: Vec<u8> = (0..=250).cycle().take(20 * BLOCK_BYTES + 1).collect();
        for chunk_len in [1_000, BLOCK_BYTES - 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 1] {
            for expected_len in [input.len() - 2_000, input.len(), 1 << 30] {
                let mut buffer = BlockBuffer::new(expected_len as u64);
                let allocated = allocation_counter::measure(|| input.chunks(chunk_len).for_each(|chunk| buffer.push(chunk)));
                // The list of blocks takes the rest.
                assert!(
                    allocated.bytes_total < buffer.capacity_at(input.len()) as u64 + 2_000,
                    "{allocated:?}"
                );
                assert!(buffer.take_with("end".into()) == [&input[..], b"end"].concat());
                assert_eq!(buffer.take_with("next".into()), "next");
            }
        }
    }
}
