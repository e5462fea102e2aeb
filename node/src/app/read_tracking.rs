//! Pages of caches: what is read by its key counts as used. In: the records of a page. Out: the same page, and notes for `raft`. Absent: scans, which
//! would make all records equally new.

use crate::{
    raft::Group,
    state::{Header, PageSink, Record, TenantId},
};

/// A page of a cache: what comes into it was read.
pub(super) struct TrackedPage<'p, P> {
    pub(super) page: &'p mut P,
    pub(super) group: &'p Group,
    pub(super) tenant: TenantId,
    /// Of the state that is read.
    pub(super) revision: u64,
}

impl<P: PageSink> PageSink for TrackedPage<'_, P> {
    fn needs_values(&self) -> bool {
        self.page.needs_values()
    }

    fn may_fit(&self, header: &Header) -> bool {
        self.page.may_fit(header)
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        let added = self.page.add(key, record);
        if added {
            self.group.record_read(self.tenant, key, self.revision);
        }
        added
    }
}
