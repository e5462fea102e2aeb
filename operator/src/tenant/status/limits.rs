//! Builds `status.limits`: each stored limit with its source and its ceiling.

use kvfleet_api::tenant::{
    TenantReport,
    policy::{LIMITS, Unit, WEIGHT},
};
use kvfleet_crds::{
    KvCluster, TenantSpec,
    tenant::{LimitSource, LimitStatus},
    variant_name,
};

use crate::tenant::validate::resolve::{self, Settings};

pub const ACCESS: &str = "access";

/// Lists the limits of the tenant `name`. `stored` must be this Tenant's own. Without it, only the cluster's ceilings are listed.
pub fn list(spec: &TenantSpec, name: &str, cluster: &KvCluster, stored: Option<&TenantReport>) -> Vec<LimitStatus> {
    let mut policies = resolve::policies(spec, name, cluster);
    if stored.is_none() {
        // The name, and with it the override, may belong to another team.
        policies.overrides.clear();
    }
    let resolution = resolve::resolve(spec, name, cluster).ok();
    let settings = stored.map(Settings::of);

    let entry = |path: &'static str, unit: Unit, get: &dyn Fn(&Settings) -> Option<u64>| {
        let value = settings.as_ref().and_then(get);
        let current = resolution.as_ref().filter(|resolution| get(&resolution.settings) == value);
        let source = current.and_then(|resolution| resolution.sources.get(path).copied());
        LimitStatus {
            name: path.to_owned(),
            value: value.map(|value| unit.format(value)),
            source: value.map(|_| source.map_or(LimitSource::Earlier, LimitSource::from)),
            ceiling: policies.bound(path, unit).map(|bound| unit.format(bound)),
        }
    };
    let mut entries: Vec<_> = LIMITS
        .iter()
        .map(|limit| entry(limit.path, limit.unit, &|settings| (limit.get)(&settings.limits)))
        .collect();
    entries.push(entry(WEIGHT, Unit::Count, &|settings| Some(settings.weight.get().into())));
    entries.retain(|entry| entry.value.is_some() || entry.ceiling.is_some());

    let imposed = resolve::imposed_access(name, cluster).filter(|imposed| *imposed > spec.access.into());
    let in_force = imposed.filter(|imposed| settings.as_ref().is_some_and(|settings| settings.limits.access == *imposed));
    entries.extend(in_force.map(|access| LimitStatus {
        name: ACCESS.to_owned(),
        value: Some(variant_name(&access)),
        source: Some(LimitSource::Override),
        ceiling: None,
    }));
    entries
}

/// Returns the names of the limits whose value an override sets.
pub fn overridden(limits: &[LimitStatus]) -> Vec<&str> {
    let imposed = limits.iter().filter(|limit| limit.source == Some(LimitSource::Override));
    imposed.map(|limit| limit.name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::Access;

    use super::*;
    use crate::tenant::fixtures::{cluster, stored_tenant, tenant};

    #[test]
    fn limits_show_their_value_source_and_ceiling() {
        let cluster = cluster(
            "tenancy: {defaults: {quota: {keys: 7}}, ceilings: {quota: {storage: 10Mi}, ttl: {max: 1h}, weight: 5}, overrides: \
             [{tenant: acme, access: ReadOnly, rateLimit: {requestsPerSecond: 2}}, {tenant: other, weight: 9}]}",
        );
        let spec = tenant("name: acme", "quota: {storage: 1Gi}, weight: 3").spec;
        let mut stored = stored_tenant();
        let resolved = resolve::resolve(&spec, "acme", &cluster).unwrap().settings;
        stored.config.limits = resolved.limits;
        stored.weight = resolved.weight;
        stored.config.limits.max_feeds = 9;

        let row = |limit: &LimitStatus| {
            let parts = [limit.value.clone(), limit.source.as_ref().map(variant_name), limit.ceiling.clone()];
            format!("{} {}", limit.name, parts.map(|part| part.unwrap_or("-".to_owned())).join(" "))
        };
        let rows = |stored: Option<&TenantReport>| list(&spec, "acme", &cluster, stored).iter().map(row).collect::<Vec<_>>();
        let listed = rows(Some(&stored));
        for expected in [
            "quota.storage 10Mi Ceiling 10Mi",
            "quota.keys 7 Default -",
            "limits.maxKeyLength 512 BuiltIn -",
            "limits.maxFeeds 9 Earlier -",
            "ttl.max 1h Ceiling 1h",
            "rateLimit.requestsPerSecond 2 Override 2",
            "rateLimit.burst 4 Override 4",
            "weight 3 Tenant 5",
            "access ReadOnly Override -",
        ] {
            assert!(listed.iter().any(|row| row == expected), "{expected}: {listed:#?}");
        }

        stored.config.limits.access = Access::ReadWrite;
        assert_eq!(rows(Some(&stored)).len(), listed.len() - 1, "the members do not enforce the access");
        let ceilings = ["quota.storage - - 10Mi", "ttl.max - - 1h", "weight - - 5"];
        assert_eq!(rows(None), ceilings, "the override may be that of another team");
    }
}
