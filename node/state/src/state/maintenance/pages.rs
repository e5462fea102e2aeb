//! Removes the pages of collections that have lost their owner.

use crate::{
    state::{
        batch::Batch,
        entries::response::Response,
        rows::pages::{PageWrite, UnownedPages},
        tenants::TenantId,
    },
    storage::StoreError,
};

/// Removes the listed pages of those collections that are still unowned. Each removal consumes a revision.
pub(crate) fn reap(batch: &mut Batch, tenant: TenantId, sets: Vec<UnownedPages>) -> Result<Response, StoreError> {
    let mut removed = 0;
    if !batch.tables.may_reap_pages(tenant) {
        return Ok(Response::Swept { removed, more: false });
    }
    for UnownedPages { id, pages, is_last } in sets {
        let Some(mut next) = batch.reap_cursor(tenant, id)? else { continue };
        // The pages of a deleted tenant are left to `Reap`.
        if batch.tables.is_in_use(tenant) {
            for number in pages {
                removed += u32::from(batch.write_page(tenant, id, PageWrite { number, value: None })?);
                next = next.max(number.saturating_add(1));
            }
        }
        if is_last {
            batch.remove_unowned(tenant, id);
        } else {
            batch.set_reap_cursor(tenant, id, next);
        }
    }
    let more = batch.usage(tenant).unowned > 0;
    Ok(Response::Swept { removed, more })
}
