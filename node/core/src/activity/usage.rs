//! Selects the tenants whose exact usage a report lists.

use kvfleet_api::{
    activity::TenantUsage,
    tenant::{TenantState, Used},
};

use super::interval::identity;
use crate::state::{Tenant, View};

const MAX_TENANTS: usize = 100;

/// Returns the usage of the served tenants that are closest to a quota, fullest first, and of the tenant with `uid`.
pub(super) fn fullest_tenants(view: &View, uid: Option<&str>) -> Vec<TenantUsage> {
    let is_served = |tenant: &Tenant| tenant.state == TenantState::Active && tenant.left_for().is_none();
    let mut tenants: Vec<_> = view.tenant_usage().filter(|(tenant, _)| is_served(tenant)).collect();
    tenants.sort_by(|(one, one_used), (other, other_used)| fullness(other, *other_used).total_cmp(&fullness(one, *one_used)));

    let mut rest = tenants.iter().skip(MAX_TENANTS);
    let requested = rest.find(|(tenant, _)| Some(tenant.config.uid.as_str()) == uid);
    let listed = tenants.iter().take(MAX_TENANTS).chain(requested);
    listed.map(|(tenant, used)| to_usage(tenant, *used)).collect()
}

/// Returns the used part of the quota that is closer to its limit.
fn fullness(tenant: &Tenant, used: Used) -> f64 {
    let limits = &tenant.config.limits;
    let part = |used: u64, quota: u64| used as f64 / quota.max(1) as f64;
    part(used.keys, limits.quota_keys).max(part(used.storage, limits.quota_storage))
}

fn to_usage(tenant: &Tenant, used: Used) -> TenantUsage {
    let mut usage = TenantUsage::default();
    usage.tenant = identity(tenant);
    usage.keys = used.keys;
    usage.storage = used.storage;
    usage
}
