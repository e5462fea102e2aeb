//! Enforces a tenant's rate limit across members.
//!
//! A request is counted on the member that received it, and again on the leader, whose count therefore covers the whole tenant.

use super::Core;
use crate::{
    limits::rate::{PartialGrant, RateExceeded, RateScope},
    state::TenantId,
};

/// On the leader: charges a tenant for requests and bytes that another member reports, and marks it as active. Fails if not all
/// of the requests may be served.
pub(crate) fn charge(core: &Core, tenant: TenantId, requests: u64, bytes: u64) -> Result<(), PartialGrant> {
    core.scheduler.mark_active(tenant);
    let view = core.views.peek();
    let Some(limit) = view.rate_limit(tenant) else { return Ok(()) };
    core.rates.charge_with_limit(tenant, limit, RateScope::Leader, bytes);
    core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests)
}

/// On a follower, after the leader has rejected a request: drains the local bucket to the leader's level, so that further requests are
/// rejected locally.
pub(crate) fn sync_rate_limit(core: &Core, tenant: TenantId, over: RateExceeded) {
    if let Some(limit) = core.views.peek().rate_limit(tenant) {
        core.rates.apply_rejection(tenant, limit, over);
    }
}
