//! Keeps the pages of a tenant's collections in temporary files, because they sort before the keys that own them.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    os::unix::fs::FileExt,
};

use crate::merge::TempSpace;

/// The id of a collection in the upper half, and the number of a page in the lower.
pub(super) type PageKey = u128;

/// An index entry is a key, an offset and a length.
type IndexEntry = [[u8; 16]; 3];
const BLOCK_ENTRIES: usize = 128;

pub(super) struct PageSpool {
    pages: BufWriter<File>,
    index: BufWriter<File>,
    /// The first key of each block of the index: about 128 KiB for 1 GiB of pages.
    block_starts: Vec<PageKey>,
    count: usize,
    bytes: u128,
}

impl PageSpool {
    pub(super) fn new(temp: &TempSpace) -> io::Result<Self> {
        Ok(PageSpool {
            pages: BufWriter::new(temp.create()?),
            index: BufWriter::new(temp.create()?),
            block_starts: Vec::new(),
            count: 0,
            bytes: 0,
        })
    }

    /// The keys must ascend.
    pub(super) fn push(&mut self, key: PageKey, page: &[u8]) -> io::Result<()> {
        if self.count.is_multiple_of(BLOCK_ENTRIES) {
            self.block_starts.push(key);
        }
        let entry: IndexEntry = [key, self.bytes, page.len() as u128].map(u128::to_be_bytes);
        self.count += 1;
        self.bytes += page.len() as u128;
        self.index.write_all(entry.as_flattened())?;
        self.pages.write_all(page)
    }

    /// Makes the pages so far readable.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.index.flush()?;
        self.pages.flush()
    }

    pub(super) fn get(&self, key: PageKey) -> io::Result<Option<Vec<u8>>> {
        let first = self.block_starts.partition_point(|start| *start <= key).saturating_sub(1) * BLOCK_ENTRIES;
        let mut block = vec![IndexEntry::default(); BLOCK_ENTRIES.min(self.count - first)];
        self.index.get_ref().read_exact_at(
            block.as_flattened_mut().as_flattened_mut(),
            (first * size_of::<IndexEntry>()) as u64,
        )?;
        let Some(entry) = block.iter().find(|[found, ..]| *found == key.to_be_bytes()) else {
            return Ok(None);
        };
        let [_, offset, length] = entry.map(u128::from_be_bytes);
        let mut page = vec![0; length as usize];
        self.pages.get_ref().read_exact_at(&mut page, offset as u64)?;
        Ok(Some(page))
    }
}
