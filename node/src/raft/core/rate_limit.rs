//! What the leader counts for requests that other members bring on, and what those take over from its answer. In: whose, and how many. Out: how
//! many may be served. Absent: the buckets (`rates`).
//!
//! A request has been counted where it came in. The leader counts it again, among those of all members, so its count is the tenant's. Below the
//! level that knows limits nothing is counted: some members would, others not.

use super::Core;
use crate::{
    limits::rate::{PartialGrant, RateExceeded, RateScope},
    state::TenantId,
};

/// Counts requests of this tenant that another member brings, and bytes that it has had.
///
/// # Errors
/// [`PartialGrant`] when not all of them may be served.
pub(crate) fn charge(core: &Core, tenant: TenantId, requests: u64, bytes: u64) -> Result<(), PartialGrant> {
    let view = core.views.peek();
    let Some(limit) = view.rate_limit(tenant) else { return Ok(()) };
    core.rates.charge_with_limit(tenant, limit, RateScope::Leader, bytes);
    core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests)
}

/// On the member that asked: the leader has refused one. From here on its bucket is as empty as the leader's, so what would be refused there is
/// refused here.
pub(crate) fn sync_rate_limit(core: &Core, tenant: TenantId, over: RateExceeded) {
    if let Some(limit) = core.views.peek().rate_limit(tenant) {
        core.rates.apply_rejection(tenant, limit, over);
    }
}
