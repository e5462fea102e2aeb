//! Reads records by their keys, all in one view.

use super::{
    View,
    scan::{PageEnd, PageSink},
};
use crate::{
    state::{keys, tenants::TenantId},
    storage::{Keyspace, StoreError},
};

impl View {
    /// Gives the records of these keys that are there to `page`, in the order of the keys, until it has no more room. How many keys were
    /// looked at is where it ended. `is_wanted` is asked before each row. Blocks on the store: keep it off the async threads.
    ///
    /// # Errors
    /// Those of the store.
    pub fn get_many(
        &self,
        tenant: TenantId,
        keys: &[String],
        now_ms: u64,
        is_needed: &dyn Fn() -> bool,
        page: &mut dyn PageSink,
    ) -> Result<PageEnd<usize>, StoreError> {
        if self.tables.tenants.by_id(tenant).is_none() {
            return Ok(PageEnd::Complete);
        }
        let mut is_empty = true;
        for (index, key) in keys.iter().enumerate() {
            if !is_needed() {
                return Ok(PageEnd::Cancelled);
            }
            let row = keys::record(tenant, key);
            let Some(header) = self.reader.get(Keyspace::Records, &row)? else {
                continue;
            };
            let Some(header) = self.visible_header(tenant, key, &header, now_ms)? else {
                continue;
            };
            if !page.may_fit(&header) || !page.add(key, &self.load_record(&row, header)?) {
                return Ok(if is_empty { PageEnd::NoSpace } else { PageEnd::After(index) });
            }
            is_empty = false;
        }
        Ok(PageEnd::Complete)
    }
}
