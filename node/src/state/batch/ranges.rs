//! Stores pending range deletes in their rows, the digest and the tables. `records` removes the records that they hide.

use std::sync::Arc;

use super::Batch;
use crate::state::{keys, ranges::RangeDelete, tenants::TenantId};

impl Batch {
    /// Inserts or updates a range delete.
    pub(crate) fn put_range(&mut self, tenant: TenantId, range: RangeDelete) {
        self.replace_range_row(tenant, range.revision, Some(&range));
        Arc::make_mut(&mut self.tables.ranges).insert(tenant, range);
    }

    /// Removes a range delete that hides no more records.
    pub(crate) fn remove_range(&mut self, tenant: TenantId, revision: u64) {
        self.replace_range_row(tenant, revision, None);
        Arc::make_mut(&mut self.tables.ranges).remove(tenant, revision);
    }

    fn replace_range_row(&mut self, tenant: TenantId, revision: u64, new: Option<&RangeDelete>) {
        let old = self.tables.ranges.get(tenant, revision).map(RangeDelete::encode);
        self.replace_tenant_row(keys::range_delete(tenant, revision), old, new.map(RangeDelete::encode));
    }
}
