//! Applies the entries with which release 0.7.0 starts and ends a tenant's early paging. This version proposes none, but must compute the
//! same rows from them (docs/internals/adr/0065).

use super::{
    batch::Batch,
    codec::numbered::choice,
    entries::{refusal::ApplyError, response::Response},
    tenants::{Tenant, TenantId},
};

/// How long a recorded read of the feed prevents early paging: eight days.
const READ_EFFECT_MS: u64 = 8 * 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PagingEvent {
    /// Starts early paging, unless the feed was read recently.
    Rewritten,
    /// Ends early paging.
    FeedRead,
}

choice!("paging event", PagingEvent { 1 = Rewritten, 2 = FeedRead });

pub(super) fn apply(batch: &mut Batch, now_ms: u64, tenant: TenantId, event: PagingEvent) -> Result<Response, ApplyError> {
    let mut tenant = Tenant::clone(batch.tables.unfrozen_tenant(tenant)?);
    match event {
        PagingEvent::Rewritten => {
            let read_age_ms = tenant.paging.feed_read_ms.map(|read_ms| now_ms.saturating_sub(read_ms));
            tenant.paging.is_on = read_age_ms.is_none_or(|age_ms| age_ms >= READ_EFFECT_MS);
        }
        PagingEvent::FeedRead => {
            if tenant.paging.is_on {
                // A long write refuses the entry.
                batch.tables.write_target(tenant.id)?;
                tenant.paging.is_on = false;
                tenant.paging.ended_revision = batch.tables.revision;
            }
            tenant.paging.feed_read_ms = Some(now_ms);
        }
    }

    batch.store_tenant(tenant);
    Ok(Response::None)
}
