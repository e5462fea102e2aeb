//! Resolves a Tenant's limits, weight and options from its spec and its cluster. [`Policies`] has the rules for each field.

use std::collections::BTreeMap;

use kvfleet_api::tenant::{
    Access, DefaultConsistency, Eviction, TenantLimits, TenantOptions, TenantReport, Weight,
    policy::{LimitSource, Policies, PolicyError, Unit, WEIGHT},
};
use kvfleet_crds::{
    KvCluster, TenantSpec,
    cluster::Naming,
    conditions::Reason,
    tenant::{self, TenantPolicy},
};

use super::rejection::TenantRejection;

/// The part of a tenant's configuration that the cluster's policy bounds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub limits: TenantLimits,
    pub weight: Weight,
    pub options: TenantOptions,
}

/// The result of [`resolve`].
pub struct Resolution {
    /// They are within the cluster's policy, whatever the spec requests.
    pub settings: Settings,
    pub sources: BTreeMap<&'static str, LimitSource>,
    /// Names the first field above its ceiling.
    pub excess: Option<TenantRejection>,
}

impl Resolution {
    /// Returns the settings, or [`Reason::EXCEEDS_CEILING`].
    pub fn accept(self) -> Result<Settings, TenantRejection> {
        self.excess.map_or(Ok(self.settings), Err)
    }
}

impl Settings {
    pub fn of(stored: &TenantReport) -> Self {
        Settings {
            limits: stored.config.limits.clone(),
            weight: stored.weight,
            options: stored.options,
        }
    }

    /// Returns the stored settings, lowered to the cluster's policy. It is for a tenant whose spec cannot be used, so it raises nothing.
    pub fn restricted(stored: &TenantReport, cluster: &KvCluster) -> Self {
        let policies = cluster_policies(&stored.name, cluster);
        let mut settings = Settings::of(stored);
        policies.restrict(&mut settings.limits);
        settings.limits.access = effective_access(settings.limits.access, &stored.name, cluster);

        let max_weight = policies.bound(WEIGHT, Unit::Count).and_then(Weight::new);
        settings.weight = settings.weight.min(max_weight.unwrap_or(Weight::MAX));
        settings
    }
}

/// Whether the members store a value that the cluster's policy does not allow.
pub fn exceeds_policy(stored: &TenantReport, cluster: &KvCluster) -> bool {
    Settings::restricted(stored, cluster) != Settings::of(stored)
}

/// Resolves the settings of the tenant `name`.
///
/// # Errors
/// [`Reason::INVALID_SPEC`] reports a value that the schema should have rejected.
pub fn resolve(spec: &TenantSpec, name: &str, cluster: &KvCluster) -> Result<Resolution, TenantRejection> {
    let built_in = if cluster.spec.redis.enabled {
        TenantLimits::default_with_redis()
    } else {
        TenantLimits::default()
    };
    let policies = policies(spec, name, cluster);
    let resolved = policies.resolve(&built_in).map_err(rejection)?;
    let weight = Weight::new(resolved.weight).ok_or_else(|| {
        let problem = format!("it must be {}", Weight::EXPECTED);
        rejection(PolicyError::Invalid { path: WEIGHT, problem })
    })?;

    let mut limits = resolved.limits;
    limits.access = effective_access(spec.access.into(), name, cluster);
    limits.eviction = match spec.eviction {
        tenant::Eviction::Reject => Eviction::Reject,
        tenant::Eviction::LeastRecentlyUsed => Eviction::LeastRecentlyUsed,
    };

    let mut options = TenantOptions::default();
    if !policies.sets_value_size() {
        options = TenantOptions::for_default_value_size(&limits);
    }
    options.consistency = match spec.consistency {
        None | Some(tenant::ReadConsistency::Linearizable) => DefaultConsistency::Linearizable,
        Some(tenant::ReadConsistency::Leader) => DefaultConsistency::Leader,
    };

    Ok(Resolution {
        settings: Settings { limits, weight, options },
        sources: resolved.sources,
        excess: resolved.excess.map(rejection),
    })
}

/// Returns the strictest of the requested access, the tenant's override and `maintenance.readOnly`.
pub fn effective_access(requested: Access, name: &str, cluster: &KvCluster) -> Access {
    let maintenance = cluster.spec.maintenance.read_only.then_some(Access::ReadOnly);
    imposed_access(name, cluster)
        .into_iter()
        .chain(maintenance)
        .fold(requested, Access::max)
}

/// Returns the access in the override of the tenant `name`.
pub fn imposed_access(name: &str, cluster: &KvCluster) -> Option<Access> {
    cluster.spec.tenancy.override_of(name)?.access.map(Access::from)
}

pub fn policies(spec: &TenantSpec, name: &str, cluster: &KvCluster) -> Policies {
    let own = TenantPolicy {
        quota: spec.quota.clone(),
        limits: spec.limits.clone(),
        ttl: spec.ttl.clone(),
        rate_limit: spec.rate_limit.clone(),
        weight: spec.weight,
    };
    Policies {
        own: own.values(),
        ..cluster_policies(name, cluster)
    }
}

fn cluster_policies(name: &str, cluster: &KvCluster) -> Policies {
    let tenancy = &cluster.spec.tenancy;
    let mut ceilings = tenancy.ceilings.values();
    // Weights are relative, so a team that raises its own takes capacity from the others.
    if tenancy.naming() == Naming::Namespaced {
        let default = tenancy.defaults.weight.unwrap_or(Weight::DEFAULT.get());
        ceilings.entry(WEIGHT.to_owned()).or_insert(default.to_string());
    }
    Policies {
        defaults: tenancy.defaults.values(),
        ceilings,
        overrides: tenancy.override_of(name).map(|entry| entry.policy.values()).unwrap_or_default(),
        ..Policies::default()
    }
}

fn rejection(error: PolicyError) -> TenantRejection {
    let (reason, message) = match error {
        PolicyError::Invalid { path, problem } => (
            Reason::INVALID_SPEC,
            format!("{path} of the Tenant, or of the cluster's tenancy: {problem}"),
        ),
        PolicyError::AboveCeiling { .. } => (Reason::EXCEEDS_CEILING, error.to_string()),
        // The schema compares the two if the Tenant sets both, so this maximum comes from the cluster.
        PolicyError::TtlOrder { own, max_ms } => (
            Reason::EXCEEDS_CEILING,
            format!(
                "ttl.default is {own}, and the cluster lets records of this Tenant live for at most {max_ms}ms (tenancy.ceilings.ttl.max or \
                 tenancy.defaults.ttl.max): lower ttl.default, or set ttl.max as far as the ceiling allows"
            ),
        ),
    };
    TenantRejection { reason, message }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::{RateLimit, policy::LIMITS};

    use super::*;

    fn spec(yaml: &str) -> TenantSpec {
        serde_yaml::from_str(&format!("{{clusterRef: {{name: prod}}, {yaml}}}")).unwrap()
    }

    fn accepted(spec: &TenantSpec, cluster: &KvCluster) -> Result<Settings, TenantRejection> {
        super::resolve(spec, "acme", cluster)?.accept()
    }

    fn resolve(spec: &TenantSpec, cluster: &KvCluster) -> Result<TenantLimits, TenantRejection> {
        accepted(spec, cluster).map(|settings| settings.limits)
    }

    /// Returns a cluster with this `tenancy`.
    fn tenancy(yaml: &str) -> KvCluster {
        crate::tenant::fixtures::cluster(&format!("tenancy: {{{yaml}}}"))
    }

    #[test]
    fn nothing_set_gives_the_built_in_limits() {
        assert_eq!(resolve(&spec(""), &tenancy("")).unwrap(), TenantLimits::default());
    }

    fn resolve_in(own: &str, cluster: &str) -> TenantLimits {
        resolve(&spec(own), &crate::tenant::fixtures::cluster(cluster)).unwrap()
    }

    #[test]
    fn redis_port_raises_the_value_size_unless_something_limits_it() {
        let mebibytes =
            |own: &str, tenancy: &str| resolve_in(own, &format!("redis: {{enabled: true}}, tenancy: {{{tenancy}}}")).max_value_size >> 20;
        assert_eq!(resolve_in("", "").max_value_size, 1 << 20);
        assert_eq!(mebibytes("", ""), 8);
        assert_eq!(mebibytes("limits: {maxValueSize: 2Mi}", ""), 2);
        assert_eq!(mebibytes("", "defaults: {limits: {maxValueSize: 3Mi}}"), 3);
        assert_eq!(mebibytes("", "ceilings: {limits: {maxValueSize: 4Mi}}"), 4);
        assert_eq!(mebibytes("", "ceilings: {limits: {maxValueSize: 8Mi}}"), 8);
    }

    #[test]
    fn only_the_default_of_the_redis_port_counts_as_raised() {
        for (own, tenancy, is_raised) in [
            ("", "", true),
            ("", "ceilings: {limits: {maxValueSize: 4Mi}}", true),
            ("", "ceilings: {limits: {maxValueSize: 1Mi}}", false),
            ("", "defaults: {limits: {maxValueSize: 8Mi}}", false),
            ("limits: {maxValueSize: 8Mi}", "", false),
        ] {
            let cluster = format!("redis: {{enabled: true}}, tenancy: {{{tenancy}}}");
            let options = accepted(&spec(own), &crate::tenant::fixtures::cluster(&cluster)).unwrap().options;
            assert_eq!(options.raised_value_size, is_raised, "{own} {tenancy}");
        }
    }

    #[test]
    fn consistency_is_linearizable_unless_the_spec_chooses_leader() {
        let cluster = "redis: {enabled: true}";
        for (own, consistency, is_raised) in [
            ("", DefaultConsistency::Linearizable, true),
            ("consistency: linearizable", DefaultConsistency::Linearizable, true),
            ("consistency: leader", DefaultConsistency::Leader, true),
            (
                "consistency: leader, limits: {maxValueSize: 8Mi}",
                DefaultConsistency::Leader,
                false,
            ),
        ] {
            let options = accepted(&spec(own), &crate::tenant::fixtures::cluster(cluster)).unwrap().options;
            assert_eq!((options.consistency, options.raised_value_size), (consistency, is_raised), "{own}");
        }
    }

    #[test]
    fn redis_port_raises_the_unset_limits() {
        let limits = |own: &str, cluster: &str| {
            let limits = resolve_in(own, cluster);
            (limits.max_key_length, limits.max_batch_operations, limits.max_batch_size >> 20)
        };
        let redis = "redis: {enabled: true}";
        assert_eq!(limits("", ""), (512, 1_000, 4));
        assert_eq!(limits("", redis), (8_192, 10_000, 4));
        let tenancy = "tenancy: {defaults: {limits: {maxBatchSize: 2Mi}}, ceilings: {limits: {maxKeyLength: 600}}}";
        assert_eq!(
            limits("limits: {maxBatchOperations: 1000}", &format!("{redis}, {tenancy}")),
            (600, 1_000, 2)
        );
    }

    #[test]
    fn tenant_fields_override_cluster_and_built_in_defaults() {
        let limits = resolve(
            &spec("quota: {storage: 2Gi}, limits: {maxKeyLength: 32}, ttl: {max: 2h}, access: ReadOnly, eviction: LeastRecentlyUsed"),
            &tenancy(
                "defaults: {quota: {storage: 5Gi, keys: 7}, limits: {maxKeyLength: 64, maxValueSize: 16Ki}, ttl: {default: 24h, max: 48h}}",
            ),
        )
        .unwrap();
        assert_eq!(
            limits,
            TenantLimits {
                quota_storage: 2 << 30,
                quota_keys: 7,
                max_key_length: 32,
                max_value_size: 16 << 10,
                // The cluster's default exceeds the Tenant's maximum TTL.
                ttl_default_ms: Some(2 * 3_600_000),
                ttl_max_ms: Some(2 * 3_600_000),
                access: Access::ReadOnly,
                eviction: Eviction::LeastRecentlyUsed,
                ..TenantLimits::default()
            }
        );
    }

    #[test]
    fn burst_is_derived_from_the_rate_unless_set() {
        let rate = |own: &str, cluster: &str| resolve(&spec(own), &tenancy(cluster)).unwrap().rate_limit;
        let limit = |requests_per_second, burst, bytes_per_second| RateLimit {
            requests_per_second,
            burst,
            bytes_per_second,
        };
        assert_eq!(rate("", ""), limit(1_000_000, 1_000_000, None));
        assert_eq!(rate("rateLimit: {requestsPerSecond: 5}", ""), limit(5, 10, None));
        assert_eq!(
            rate(
                "rateLimit: {requestsPerSecond: 5}",
                "defaults: {rateLimit: {requestsPerSecond: 9, burst: 7, bytesPerSecond: 1Mi}}"
            ),
            limit(5, 7, Some(1 << 20))
        );
        // An unset limit is clamped to the ceiling instead of being rejected.
        assert_eq!(
            rate("", "ceilings: {rateLimit: {requestsPerSecond: 10, burst: 15, bytesPerSecond: 1Ki}}"),
            limit(10, 15, Some(1 << 10))
        );
    }

    #[test]
    fn override_of_the_rate_raises_the_burst_only_as_an_exemption() {
        let ceilings = "ceilings: {rateLimit: {requestsPerSecond: 2000, burst: 500}}";
        let cluster = |policy: &str, rate: &str| tenancy(&format!("{policy}, overrides: [{{tenant: acme, rateLimit: {{{rate}}}}}]"));
        for (policy, rate, burst) in [
            (ceilings, "requestsPerSecond: 100", 200),
            (ceilings, "requestsPerSecond: 1000", 500),
            (ceilings, "requestsPerSecond: 2000", 500),
            (ceilings, "requestsPerSecond: 2001", 4_002),
            (ceilings, "requestsPerSecond: 1000, burst: 3000", 3_000),
            ("defaults: {rateLimit: {burst: 300}}", "requestsPerSecond: 1000", 300),
            ("defaults: {rateLimit: {burst: 300}}", "requestsPerSecond: 100", 200),
        ] {
            let limits = resolve(&spec(""), &cluster(policy, rate)).unwrap();
            assert_eq!(limits.rate_limit.burst, burst, "{policy} {rate}");
        }

        let throttled = cluster(ceilings, "requestsPerSecond: 1000");
        let restricted = Settings::restricted(&crate::tenant::fixtures::stored_tenant(), &throttled);
        assert_eq!(restricted.limits.rate_limit.burst, 500);
        let rejection = resolve(&spec("rateLimit: {burst: 501}"), &throttled).unwrap_err();
        assert_eq!(rejection.reason, Reason::EXCEEDS_CEILING);
    }

    #[test]
    fn default_is_clamped_to_its_ceiling() {
        let limits = resolve(
            &spec(""),
            &tenancy(
                "defaults: {quota: {keys: 100}, ttl: {max: 48h}}, \
                 ceilings: {quota: {keys: 10, storage: 1Mi}, limits: {maxKeyLength: 16, maxValueSize: 1Ki, maxMetadataSize: 0}, ttl: {default: 1h, max: 24h}}",
            ),
        )
        .unwrap();
        assert_eq!(
            limits,
            TenantLimits {
                quota_storage: 1 << 20,
                quota_keys: 10,
                max_key_length: 16,
                max_value_size: 1 << 10,
                max_metadata_size: 0,
                ttl_default_ms: Some(3_600_000),
                ttl_max_ms: Some(24 * 3_600_000),
                access: Access::ReadWrite,
                ..TenantLimits::default()
            }
        );
    }

    #[test]
    fn value_above_a_ceiling_is_rejected_with_its_field_name() {
        let assert_rejected = |own: &str, ceilings: &str, start: &str, ceiling: &str| {
            let rejection = resolve(&spec(own), &tenancy(&format!("ceilings: {{{ceilings}}}"))).expect_err(own);
            assert_eq!(rejection.reason, Reason::EXCEEDS_CEILING, "{own}");
            assert!(rejection.message.starts_with(start), "{}", rejection.message);
            assert!(rejection.message.contains(&format!("at most {ceiling} ")), "{}", rejection.message);
        };
        for limit in LIMITS {
            let (section, name) = limit.split_path();
            let [min, max] = limit.format_range();
            let [own, ceilings] = [&max, &min].map(|value| format!("{section}: {{{name}: {value}}}"));
            assert_rejected(&own, &ceilings, &format!("{} is {max},", limit.path), &min);
        }
        assert_rejected("ttl: {default: 2h}", "ttl: {max: 1h}", "ttl.default is 2h", "3600000ms");
    }

    #[test]
    fn exactly_the_ceiling_is_allowed() {
        let limits = resolve(
            &spec("quota: {storage: 1024Mi}, ttl: {default: 60m, max: 1h}"),
            &tenancy("ceilings: {quota: {storage: 1Gi}, ttl: {max: 1h}}"),
        )
        .unwrap();
        assert_eq!((limits.quota_storage, limits.ttl_max_ms), (1 << 30, Some(3_600_000)));
    }

    #[test]
    fn weight_follows_the_defaults_and_ceilings() {
        let resolved = |own: &str, cluster: &str| accepted(&spec(own), &tenancy(cluster)).map(|settings| settings.weight);
        for (own, cluster, expected) in [
            ("", "", 1),
            ("", "ceilings: {weight: 10}", 1),
            ("", "defaults: {weight: 5}", 5),
            ("", "defaults: {weight: 50}, ceilings: {weight: 10}", 10),
            ("weight: 1", "defaults: {weight: 5}", 1),
            ("weight: 10", "ceilings: {weight: 10}", 10),
            ("weight: 100", "", 100),
            ("weight: 5", "naming: Namespaced, defaults: {weight: 5}", 5),
            ("weight: 9", "naming: Namespaced, ceilings: {weight: 9}", 9),
        ] {
            assert_eq!(resolved(own, cluster).unwrap().get(), expected, "{own} {cluster}");
        }
        for (own, cluster, reason, message) in [
            (
                "weight: 11",
                "ceilings: {weight: 10}",
                Reason::EXCEEDS_CEILING,
                "at most 10 (tenancy.ceilings.weight)",
            ),
            ("weight: 2", "naming: Namespaced", Reason::EXCEEDS_CEILING, "at most 1 "),
            ("weight: 0", "", Reason::INVALID_SPEC, "from 1 to 100"),
            ("weight: 101", "", Reason::INVALID_SPEC, "from 1 to 100"),
        ] {
            let rejection = resolved(own, cluster).expect_err(own);
            assert_eq!(rejection.reason, reason, "{own}");
            assert!(rejection.message.contains(message), "{}", rejection.message);
        }
    }
}
