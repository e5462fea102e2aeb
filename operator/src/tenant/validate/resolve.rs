//! Resolves a Tenant's limits and weight from its own fields, then the cluster's defaults, then the built-in defaults.
//!
//! A default above its ceiling is clamped to the ceiling. An explicit value above its ceiling is rejected.

use kvfleet_api::tenant::{Access, DefaultConsistency, Eviction, RateLimit, TenantLimits, TenantOptions, Weight, bounds};
use kvfleet_crds::{
    KvCluster, TenantSpec,
    cluster::Tenancy,
    conditions::Reason,
    duration::Duration,
    quantity::Quantity,
    tenant::{self, TenantPolicy},
};

use super::rejection::TenantRejection;

/// A parsed number and its original text.
#[derive(Clone, Debug)]
struct Value {
    number: u64,
    text: String,
}

/// One limit, as set in the Tenant, the cluster's defaults and the cluster's ceilings.
struct Field {
    /// The field's path, which is the same in `spec`, `tenancy.defaults` and `tenancy.ceilings`.
    path: &'static str,
    own: Option<Value>,
    default: Option<Value>,
    ceiling: Option<Value>,
}

/// Returns the cluster's `tenancy`. If it has the Redis port, the port's higher limits become defaults.
pub fn tenancy(cluster: &KvCluster) -> Tenancy {
    let mut tenancy = cluster.spec.tenancy.clone();
    if !cluster.spec.redis.enabled {
        return tenancy;
    }

    let redis = TenantLimits::default_with_redis();
    let limits = &mut tenancy.defaults.limits;
    limits.max_key_length.get_or_insert(redis.max_key_length);
    limits.max_batch_operations.get_or_insert(redis.max_batch_operations);
    limits.max_value_size.get_or_insert_with(|| bounds::VALUE_SIZE_MAX.into());
    tenancy
}

/// Returns the effective limits of a Tenant.
///
/// # Errors
/// [`Reason::EXCEEDS_CEILING`] names the first field above its ceiling. [`Reason::INVALID_SPEC`] reports a value that the schema should
/// have rejected.
pub fn resolve(spec: &TenantSpec, tenancy: &Tenancy) -> Result<TenantLimits, TenantRejection> {
    let own = TenantPolicy {
        quota: spec.quota.clone(),
        limits: spec.limits.clone(),
        ttl: spec.ttl.clone(),
        rate_limit: spec.rate_limit.clone(),
        weight: spec.weight,
    };

    // Each field is read from the Tenant, the cluster's defaults and its ceilings.
    let policies = [&own, &tenancy.defaults, &tenancy.ceilings];
    let size =
        |path: &'static str, of: fn(&TenantPolicy) -> &Option<Quantity>| Field::of(path, policies, |policy| quantity(path, of(policy)));
    let count = |path: &'static str, of: fn(&TenantPolicy) -> Option<u64>| Field::of(path, policies, |policy| Ok(of(policy).map(number)));

    let key_length = count("limits.maxKeyLength", |policy| policy.limits.max_key_length.map(u64::from))?;
    let key_length = key_length.resolve(bounds::KEY_LENGTH_DEFAULT.into())?;
    let operations = count("limits.maxBatchOperations", |policy| policy.limits.max_batch_operations)?;
    let requests = count("rateLimit.requestsPerSecond", |policy| policy.rate_limit.requests_per_second)?;
    let requests_per_second = requests.resolve(bounds::REQUESTS_PER_SECOND)?;
    let burst = count("rateLimit.burst", |policy| policy.rate_limit.burst)?;
    let (ttl_default_ms, ttl_max_ms) = ttl(policies)?;

    Ok(TenantLimits {
        quota_storage: size("quota.storage", |policy| &policy.quota.storage)?.resolve(bounds::QUOTA_STORAGE_DEFAULT)?,
        quota_keys: count("quota.keys", |policy| policy.quota.keys)?.resolve(bounds::QUOTA_KEYS_DEFAULT)?,
        max_key_length: u32::try_from(key_length).unwrap_or(u32::MAX),
        max_value_size: size("limits.maxValueSize", |policy| &policy.limits.max_value_size)?.resolve(bounds::VALUE_SIZE_DEFAULT)?,
        max_metadata_size: size("limits.maxMetadataSize", |policy| &policy.limits.max_metadata_size)?
            .resolve(bounds::METADATA_SIZE_DEFAULT)?,
        ttl_default_ms,
        ttl_max_ms,
        access: access(spec),
        max_list_length: count("limits.maxListLength", |policy| policy.limits.max_list_length)?.resolve(bounds::LIST_LENGTH_DEFAULT)?,
        max_feeds: count("limits.maxFeeds", |policy| policy.limits.max_feeds)?.resolve(bounds::FEEDS_DEFAULT)?,
        max_batch_size: size("limits.maxBatchSize", |policy| &policy.limits.max_batch_size)?.resolve(bounds::BATCH_BYTES)?,
        max_batch_operations: operations.resolve(bounds::BATCH_OPERATIONS as u64)?,
        rate_limit: RateLimit {
            requests_per_second,
            burst: burst.resolve(bounds::burst(requests_per_second))?,
            bytes_per_second: size("rateLimit.bytesPerSecond", |policy| &policy.rate_limit.bytes_per_second)?.resolve_optional()?,
        },
        eviction: match spec.eviction {
            tenant::Eviction::Reject => Eviction::Reject,
            tenant::Eviction::LeastRecentlyUsed => Eviction::LeastRecentlyUsed,
        },
    })
}

/// Returns the effective weight of a Tenant.
///
/// # Errors
/// The same as [`resolve`].
pub fn weight(spec: &TenantSpec, tenancy: &Tenancy) -> Result<Weight, TenantRejection> {
    let [own, default, ceiling] =
        [spec.weight, tenancy.defaults.weight, tenancy.ceilings.weight].map(|weight| weight.map(u64::from).map(number));
    let path = "weight";
    let resolved = Field {
        path,
        own,
        default,
        ceiling,
    }
    .resolve(Weight::DEFAULT.get().into())?;
    Weight::new(resolved).ok_or_else(|| invalid(path, &format_args!("it must be {}", Weight::EXPECTED)))
}

/// Returns the options of a Tenant whose effective limits are `limits`.
pub fn options(spec: &TenantSpec, cluster: &KvCluster, limits: &TenantLimits) -> TenantOptions {
    let mut options = TenantOptions::default();
    if spec.limits.max_value_size.is_none() && cluster.spec.tenancy.defaults.limits.max_value_size.is_none() {
        options = TenantOptions::for_default_value_size(limits);
    }
    options.consistency = match spec.consistency {
        None | Some(tenant::ReadConsistency::Linearizable) => DefaultConsistency::Linearizable,
        Some(tenant::ReadConsistency::Leader) => DefaultConsistency::Leader,
    };
    options
}

/// Returns the access mode that the members must enforce.
pub fn effective_access(spec: &TenantSpec, cluster: &KvCluster) -> Access {
    match access(spec) {
        Access::ReadWrite if cluster.spec.maintenance.read_only => Access::ReadOnly,
        requested => requested,
    }
}

fn access(spec: &TenantSpec) -> Access {
    match spec.access {
        tenant::Access::ReadWrite => Access::ReadWrite,
        tenant::Access::ReadOnly => Access::ReadOnly,
        tenant::Access::Suspended => Access::Suspended,
    }
}

/// Returns the default and the maximum TTL in milliseconds. `None` means no expiry, which is above every ceiling.
fn ttl(policies: [&TenantPolicy; 3]) -> Result<(Option<u64>, Option<u64>), TenantRejection> {
    let max = Field::of("ttl.max", policies, |policy| duration("ttl.max", &policy.ttl.max))?;
    let default = Field::of("ttl.default", policies, |policy| duration("ttl.default", &policy.ttl.default))?;
    let max_ms = max.resolve_optional()?;
    let default_ms = default.resolve_optional()?;
    match (default_ms, max_ms, &default.own) {
        // The schema compares the two if the Tenant sets both, so this maximum comes from the cluster.
        (Some(default_ms), Some(max_ms), Some(own)) if default_ms > max_ms => Err(TenantRejection {
            reason: Reason::EXCEEDS_CEILING,
            message: format!(
                "ttl.default is {}, and the cluster lets records of this Tenant live for at most {max_ms}ms (tenancy.ceilings.ttl.max or \
                 tenancy.defaults.ttl.max): lower ttl.default, or set ttl.max as far as the ceiling allows",
                own.text
            ),
        }),
        (Some(default_ms), Some(max_ms), _) => Ok((Some(default_ms.min(max_ms)), Some(max_ms))),
        (default_ms, max_ms, _) => Ok((default_ms, max_ms)),
    }
}

impl Field {
    /// Reads the field from the Tenant's policy, the cluster's defaults and its ceilings.
    fn of(
        path: &'static str,
        policies: [&TenantPolicy; 3],
        read: impl Fn(&TenantPolicy) -> Result<Option<Value>, TenantRejection>,
    ) -> Result<Self, TenantRejection> {
        let [own, default, ceiling] = policies.map(read);
        Ok(Field {
            path,
            own: own?,
            default: default?,
            ceiling: ceiling?,
        })
    }

    /// Resolves a field that has a built-in default.
    fn resolve(mut self, built_in: u64) -> Result<u64, TenantRejection> {
        self.default.get_or_insert_with(|| number(built_in));
        Ok(self.resolve_optional()?.unwrap_or(built_in))
    }

    /// Resolves a field without a built-in default. `None` means unlimited.
    fn resolve_optional(&self) -> Result<Option<u64>, TenantRejection> {
        let number = |value: &Option<Value>| value.as_ref().map(|value| value.number);
        match (self.checked_own()?, number(&self.default), number(&self.ceiling)) {
            (Some(own), _, _) => Ok(Some(own)),
            (None, Some(default), Some(ceiling)) => Ok(Some(default.min(ceiling))),
            (None, default, ceiling) => Ok(default.or(ceiling)),
        }
    }

    fn checked_own(&self) -> Result<Option<u64>, TenantRejection> {
        match (&self.own, &self.ceiling) {
            (Some(own), Some(ceiling)) if own.number > ceiling.number => Err(TenantRejection {
                reason: Reason::EXCEEDS_CEILING,
                message: format!(
                    "{path} is {}, and the cluster allows at most {} (tenancy.ceilings.{path}): lower {path}, or ask the team that runs the \
                     cluster to raise the ceiling",
                    own.text,
                    ceiling.text,
                    path = self.path
                ),
            }),
            (own, _) => Ok(own.as_ref().map(|own| own.number)),
        }
    }
}

fn number(number: u64) -> Value {
    Value {
        number,
        text: number.to_string(),
    }
}

fn quantity(path: &'static str, quantity: &Option<Quantity>) -> Result<Option<Value>, TenantRejection> {
    let Some(quantity) = quantity else { return Ok(None) };
    let number = quantity.bytes().map_err(|error| invalid(path, &error))?;
    Ok(Some(Value {
        number,
        text: quantity.as_str().to_owned(),
    }))
}

fn duration(path: &'static str, duration: &Option<Duration>) -> Result<Option<Value>, TenantRejection> {
    let Some(duration) = duration else { return Ok(None) };
    let length = duration.get().map_err(|error| invalid(path, &error))?;
    let number = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
    if !(bounds::TTL_MIN_MS..=bounds::TTL_MAX_MS).contains(&number) {
        return Err(invalid(path, &"it must be between 1s and 87600h"));
    }
    Ok(Some(Value {
        number,
        text: duration.as_str().to_owned(),
    }))
}

fn invalid(path: &str, problem: &dyn std::fmt::Display) -> TenantRejection {
    TenantRejection {
        reason: Reason::INVALID_SPEC,
        message: format!("{path} of the Tenant, or of the cluster's tenancy: {problem}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(yaml: &str) -> TenantSpec {
        serde_yaml::from_str(&format!("{{clusterRef: {{name: prod}}, {yaml}}}")).unwrap()
    }

    fn tenancy(yaml: &str) -> Tenancy {
        serde_yaml::from_str(&format!("{{{yaml}}}")).unwrap()
    }

    #[test]
    fn nothing_set_gives_the_built_in_limits() {
        assert_eq!(resolve(&spec(""), &tenancy("")).unwrap(), TenantLimits::default());
    }

    fn resolve_in(own: &str, cluster: &str) -> TenantLimits {
        resolve(&spec(own), &super::tenancy(&crate::tenant::fixtures::cluster(cluster))).unwrap()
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
            let limits = resolve_in(own, &cluster);
            let options = options(&spec(own), &crate::tenant::fixtures::cluster(&cluster), &limits);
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
            let limits = resolve_in(own, cluster);
            let options = options(&spec(own), &crate::tenant::fixtures::cluster(cluster), &limits);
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
        for (own, ceilings, field, ceiling) in [
            (
                "quota: {storage: 2Gi}",
                "quota: {storage: 1Gi}",
                "quota.storage is 2Gi",
                "at most 1Gi",
            ),
            ("quota: {keys: 2}", "quota: {keys: 1}", "quota.keys is 2", "at most 1 "),
            (
                "limits: {maxKeyLength: 33}",
                "limits: {maxKeyLength: 32}",
                "limits.maxKeyLength is 33",
                "at most 32",
            ),
            (
                "limits: {maxValueSize: 17Ki}",
                "limits: {maxValueSize: 16Ki}",
                "limits.maxValueSize is 17Ki",
                "at most 16Ki",
            ),
            (
                "limits: {maxMetadataSize: 2Ki}",
                "limits: {maxMetadataSize: 1Ki}",
                "limits.maxMetadataSize is 2Ki",
                "at most 1Ki",
            ),
            (
                "limits: {maxBatchSize: 5Mi}",
                "limits: {maxBatchSize: 4Mi}",
                "limits.maxBatchSize is 5Mi",
                "at most 4Mi",
            ),
            (
                "limits: {maxListLength: 11}",
                "limits: {maxListLength: 10}",
                "limits.maxListLength is 11",
                "at most 10 ",
            ),
            (
                "limits: {maxBatchOperations: 11}",
                "limits: {maxBatchOperations: 10}",
                "limits.maxBatchOperations is 11",
                "at most 10 ",
            ),
            (
                "rateLimit: {requestsPerSecond: 11}",
                "rateLimit: {requestsPerSecond: 10}",
                "rateLimit.requestsPerSecond is 11",
                "at most 10 ",
            ),
            (
                "rateLimit: {burst: 11}",
                "rateLimit: {burst: 10}",
                "rateLimit.burst is 11",
                "at most 10 ",
            ),
            (
                "rateLimit: {bytesPerSecond: 2Mi}",
                "rateLimit: {bytesPerSecond: 1Mi}",
                "rateLimit.bytesPerSecond is 2Mi",
                "at most 1Mi",
            ),
            ("ttl: {default: 2h}", "ttl: {default: 1h}", "ttl.default is 2h", "at most 1h"),
            ("ttl: {max: 2h}", "ttl: {max: 1h}", "ttl.max is 2h", "at most 1h"),
            ("ttl: {default: 2h}", "ttl: {max: 1h}", "ttl.default is 2h", "at most 3600000ms"),
        ] {
            let rejection = resolve(&spec(own), &tenancy(&format!("ceilings: {{{ceilings}}}"))).expect_err(own);
            assert_eq!(rejection.reason, Reason::EXCEEDS_CEILING, "{own}");
            assert!(rejection.message.starts_with(field), "{}", rejection.message);
            assert!(rejection.message.contains(ceiling), "{}", rejection.message);
        }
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
        let resolved = |own: &str, cluster: &str| weight(&spec(own), &tenancy(cluster));
        for (own, cluster, expected) in [
            ("", "", 1),
            ("", "ceilings: {weight: 10}", 1),
            ("", "defaults: {weight: 5}", 5),
            ("", "defaults: {weight: 50}, ceilings: {weight: 10}", 10),
            ("weight: 1", "defaults: {weight: 5}", 1),
            ("weight: 10", "ceilings: {weight: 10}", 10),
            ("weight: 100", "", 100),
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
            ("weight: 0", "", Reason::INVALID_SPEC, "from 1 to 100"),
            ("weight: 101", "", Reason::INVALID_SPEC, "from 1 to 100"),
        ] {
            let rejection = resolved(own, cluster).expect_err(own);
            assert_eq!(rejection.reason, reason, "{own}");
            assert!(rejection.message.contains(message), "{}", rejection.message);
        }
    }
}
