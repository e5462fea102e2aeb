//! A table indexed by tenant id, with constant-time lookup and no lock. Values are created on first access and never removed. Ids start at
//! 1 and are not reused, so a deleted tenant leaks a few bytes.

use std::sync::OnceLock;

use crate::state::TenantId;

/// Values per page.
const PAGE_SIZE: usize = 64;
/// Row `n` has 2ⁿ pages. This many rows cover every id.
const ROWS: usize = 27;

type Page<T> = OnceLock<Box<[T]>>;

pub(super) struct TenantTable<T> {
    rows: [OnceLock<Box<[Page<T>]>>; ROWS],
}

impl<T: Default> TenantTable<T> {
    pub(super) fn new() -> Self {
        TenantTable {
            rows: [const { OnceLock::new() }; ROWS],
        }
    }

    /// Never returns `None`, because every id has a slot.
    pub(super) fn get(&self, TenantId(id): TenantId) -> Option<&T> {
        let page = id as usize / PAGE_SIZE + 1;
        let index = id as usize % PAGE_SIZE;
        let row = page.ilog2();
        let pages = self.rows.get(row as usize)?.get_or_init(|| filled(1 << row));
        pages.get(page - (1 << row))?.get_or_init(|| filled(PAGE_SIZE)).get(index)
    }
}

fn filled<T: Default>(count: usize) -> Box<[T]> {
    std::iter::repeat_with(T::default).take(count).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use super::*;

    #[test]
    fn every_id_has_its_own_slot() {
        let table = TenantTable::<AtomicU32>::new();
        let ids = || (0..10_000).chain([1 << 20, (1 << 20) + 1]);
        for id in ids() {
            assert_eq!(table.get(TenantId(id)).unwrap().swap(id + 1, Relaxed), 0, "{id}");
        }
        for id in ids() {
            assert_eq!(table.get(TenantId(id)).unwrap().load(Relaxed), id + 1);
        }
        // The last row has 2²⁶ pages, so the test does not allocate it.
        assert_eq!((u32::MAX as usize / PAGE_SIZE + 1).ilog2() as usize, ROWS - 1);
    }
}
