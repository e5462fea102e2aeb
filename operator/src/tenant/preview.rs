//! The warnings of `plan` about the effect of an edited KvCluster on its Tenants.

use kvfleet_api::tenant::policy::Unit;
use kvfleet_crds::{KvCluster, Tenant, tenant::Eviction};

use super::{names::owner, validate::resolve::resolve};

/// Returns a warning for each cache on this shard whose quota `edited` would lower.
pub fn eviction_warnings(edited: &KvCluster, tenants: &[Tenant], shard: u32) -> Vec<String> {
    let on_shard = |tenant: &&Tenant| tenant.status.as_ref().is_some_and(|status| status.shard == Some(shard));
    let caches = tenants.iter().filter(|tenant| tenant.spec.eviction == Eviction::LeastRecentlyUsed);
    let warnings = caches.filter(on_shard).filter_map(|cache| lowered_quotas(edited, cache));
    warnings.flatten().collect()
}

/// Warns whatever the usage is, because status rounds it down and it may grow before the edit is applied.
fn lowered_quotas(edited: &KvCluster, cache: &Tenant) -> Option<Vec<String>> {
    let status = cache.status.as_ref()?;
    let (quota, usage) = status.quota.as_ref().zip(status.usage.as_ref())?;
    let name = edited.spec.tenancy.naming().tenant_name(cache);
    let limits = resolve(&cache.spec, &name, edited).ok()?.settings.limits;

    let warning = |path: &str, unit: Unit, before: u64, after: u64, used: &str| {
        let change = format!("from {} to {}", unit.format(before), unit.format(after));
        let owner = owner(cache);
        (after < before).then(|| format!("{path} of the cache {owner} falls {change}: it uses about {used}, and any excess is evicted"))
    };
    let stored_bytes = quota.storage.bytes().ok()?;
    let warnings = [
        warning(
            "quota.storage",
            Unit::Bytes,
            stored_bytes,
            limits.quota_storage,
            usage.storage.as_str(),
        ),
        warning("quota.keys", Unit::Count, quota.keys, limits.quota_keys, &usage.keys.to_string()),
    ];
    Some(warnings.into_iter().flatten().collect())
}

/// Returns a warning for each override that applies to none of `tenants`.
pub fn override_warnings(edited: &KvCluster, tenants: &[Tenant]) -> Vec<String> {
    let tenancy = &edited.spec.tenancy;
    let names: Vec<_> = tenants.iter().map(|tenant| tenancy.naming().tenant_name(tenant)).collect();
    let unknown = tenancy
        .overrides
        .iter()
        .map(|entry| &entry.tenant)
        .filter(|name| !names.contains(name));
    unknown
        .map(|name| format!("tenancy.overrides has the unknown tenant {name}: use the Tenant's status.tenantName"))
        .collect()
}
