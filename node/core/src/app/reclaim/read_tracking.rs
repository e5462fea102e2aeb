//! Records the keys of a multi-key read as recently used, for LRU eviction in cache tenants. Scans are not tracked, because they would make
//! all records equally recent.

use crate::{
    raft::Group,
    state::{Header, PageSink, Record, TenantId},
};

/// A page that reports each added record as read.
pub(in crate::app) struct TrackedPage<'p, P> {
    pub(in crate::app) page: &'p mut P,
    pub(in crate::app) group: &'p Group,
    pub(in crate::app) tenant: TenantId,
    /// The revision of the view being read.
    pub(in crate::app) revision: u64,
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
