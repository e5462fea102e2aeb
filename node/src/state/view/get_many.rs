//! Reads multiple records by key from one view.

use super::{
    View,
    scan::{PageEnd, PageSink},
};
use crate::{
    state::{keys, tenants::TenantId},
    storage::{Keyspace, StoreError},
};

impl View {
    /// Adds the existing records of `keys` to `page` in order, until it is full. A partial page ends with the number of keys processed.
    /// `is_needed` is polled before each row. Blocks, so keep it off the async threads.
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
