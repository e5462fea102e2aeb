//! Range deletes in a draft: their rows, and their place in the tables. In: a range delete. Out: its row, in the digest too. Absent: removing
//! what one hides (`records`).

use std::sync::Arc;

use super::Batch;
use crate::state::{keys, ranges::RangeDelete, tenants::TenantId};

impl Batch {
    /// Adds a range delete, or puts it in the place of itself.
    pub(crate) fn put_range(&mut self, tenant: TenantId, range: RangeDelete) {
        self.replace_range_row(tenant, range.revision, Some(&range));
        Arc::make_mut(&mut self.tables.ranges).insert(tenant, range);
    }

    /// Forgets a range delete that hides nothing any more.
    pub(crate) fn remove_range(&mut self, tenant: TenantId, revision: u64) {
        self.replace_range_row(tenant, revision, None);
        Arc::make_mut(&mut self.tables.ranges).remove(tenant, revision);
    }

    fn replace_range_row(&mut self, tenant: TenantId, revision: u64, new: Option<&RangeDelete>) {
        let old = self.tables.ranges.get(tenant, revision).map(RangeDelete::encode);
        self.replace_tenant_row(keys::range_delete(tenant, revision), old, new.map(RangeDelete::encode));
    }
}
