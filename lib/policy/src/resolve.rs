//! Resolves each limit by itself, so that a problem with one field never lifts the ceiling of another.
//!
//! The request is the tenant's own value, then the cluster's default, then the built-in default. The result is the lesser of the request
//! and the ceiling. An override replaces both the default and the ceiling of its field.

use std::collections::BTreeMap;

use crate::{
    bounds,
    limits::{LIMITS, Limit, TenantLimits},
    unit::Unit,
};

/// The path of the weight, which is resolved like a limit but stored beside them.
pub const WEIGHT: &str = "weight";
const RATE: &str = "rateLimit.requestsPerSecond";
const BURST: &str = "rateLimit.burst";
const TTL_DEFAULT: &str = "ttl.default";
const TTL_MAX: &str = "ttl.max";

/// The fields that a user has set: the text of each value by its path, such as `quota.storage`.
pub type Policy = BTreeMap<String, String>;

/// The sources of a tenant's limits. A tenants file has only `own`.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    /// The tenant's own fields.
    pub own: Policy,
    /// The cluster's values for the fields that the tenant omits.
    pub defaults: Policy,
    /// The highest values that the cluster allows.
    pub ceilings: Policy,
    /// The cluster's values for this tenant alone.
    pub overrides: Policy,
}

/// The origin of a resolved value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitSource {
    /// The built-in default.
    BuiltIn,
    /// The cluster's default.
    Default,
    /// The tenant's own field.
    Tenant,
    /// The cluster's ceiling, which is below the request.
    Ceiling,
    /// The cluster's override for this tenant.
    Override,
}

/// The limits of a tenant, each within its ceiling.
#[derive(Debug)]
pub struct ResolvedLimits {
    /// The limits to enforce.
    pub limits: TenantLimits,
    /// The weight. Its range is not checked.
    pub weight: u64,
    /// The origin of each value, by its path.
    pub sources: BTreeMap<&'static str, LimitSource>,
    /// The first of the tenant's own values that the cluster does not allow.
    pub excess: Option<PolicyError>,
}

/// A problem with a tenant's limits.
#[derive(Debug, thiserror::Error)]
pub enum PolicyError {
    /// A value is malformed or out of range.
    #[error("{path}: {problem}")]
    Invalid {
        /// The field.
        path: &'static str,
        /// The value and the remedy.
        problem: String,
    },
    /// The tenant's own value is above the ceiling.
    #[error(
        "{path} is {own}, and the cluster allows at most {ceiling} (tenancy.ceilings.{path}): lower {path}, or ask the team that runs the \
         cluster for an override"
    )]
    AboveCeiling {
        /// The field.
        path: &'static str,
        /// The tenant's value, as written.
        own: String,
        /// The ceiling, as written.
        ceiling: String,
    },
    /// The tenant's own default TTL is above the resolved maximum.
    #[error("ttl.default: is longer than ttl.max: shorten it, or raise ttl.max")]
    TtlOrder {
        /// The tenant's default TTL, as written.
        own: String,
        /// The resolved maximum.
        max_ms: u64,
    },
}

impl ResolvedLimits {
    /// Returns the limits, unless the tenant has requested more than it gets.
    pub fn accept(self) -> Result<TenantLimits, PolicyError> {
        self.excess.map_or(Ok(self.limits), Err)
    }
}

impl Policies {
    /// Resolves every limit and the weight. Fails only with [`PolicyError::Invalid`].
    pub fn resolve(&self, built_in: &TenantLimits) -> Result<ResolvedLimits, PolicyError> {
        let mut resolved = ResolvedLimits {
            limits: built_in.clone(),
            weight: 1,
            sources: BTreeMap::new(),
            excess: None,
        };
        for limit in LIMITS {
            let built_in = match limit.path {
                // The table lists the rate before the burst, so the rate is already resolved.
                BURST => Some(default_burst(resolved.limits.rate_limit.requests_per_second)),
                _ => (limit.get)(built_in),
            };
            if let Some(value) = self.resolve_field(limit.path, limit.unit, built_in, &mut resolved)? {
                self.check_range(limit, value, built_in)?;
                (limit.set)(&mut resolved.limits, value);
            }
        }
        self.order_ttls(&mut resolved);

        let weight = self.resolve_field(WEIGHT, Unit::Count, Some(resolved.weight), &mut resolved)?;
        resolved.weight = weight.unwrap_or(resolved.weight);
        Ok(resolved)
    }

    /// Lowers each of `limits` to its [bound](Self::bound). It is for stored limits whose request is unknown, so it raises none.
    pub fn restrict(&self, limits: &mut TenantLimits) {
        for limit in LIMITS {
            // A ceiling outside the range would make the members refuse all other limits too.
            let bound = self.bound(limit.path, limit.unit).filter(|bound| limit.range.contains(bound));
            if let Some(value) = (limit.get)(limits).into_iter().chain(bound).min() {
                (limit.set)(limits, value);
            }
        }
        if let Some(max_ms) = limits.ttl_max_ms {
            limits.ttl_default_ms = limits.ttl_default_ms.min(Some(max_ms));
        }
    }

    /// Returns the highest value that the tenant can have: its override, or else the ceiling, and at most an implied burst.
    pub fn bound(&self, path: &'static str, unit: Unit) -> Option<u64> {
        let imposed = self.read_override(path, unit).ok().flatten();
        let bound = imposed.or_else(|| read(&self.ceilings, path, unit).ok().flatten());
        bound.into_iter().chain(self.implied_burst(path).ok().flatten()).min()
    }

    /// Whether the tenant or the cluster sets `maxValueSize`, so that the built-in default does not apply.
    pub fn sets_value_size(&self) -> bool {
        [&self.own, &self.defaults, &self.overrides]
            .iter()
            .any(|policy| policy.contains_key("limits.maxValueSize"))
    }

    /// Resolves one field, and records its source and its excess. `None` means no limit, which is above every ceiling.
    fn resolve_field(
        &self,
        path: &'static str,
        unit: Unit,
        built_in: Option<u64>,
        resolved: &mut ResolvedLimits,
    ) -> Result<Option<u64>, PolicyError> {
        let from = |source| move |value| (value, source);
        let own = read(&self.own, path, unit)?.map(from(LimitSource::Tenant));
        let default = read(&self.defaults, path, unit)?.map(from(LimitSource::Default));
        let ceiling = read(&self.ceilings, path, unit)?.map(from(LimitSource::Ceiling));
        let imposed = self.read_override(path, unit)?.map(from(LimitSource::Override));

        let requested = own.or(imposed).or(default).or(built_in.map(from(LimitSource::BuiltIn)));
        let candidates = requested.into_iter().chain(imposed.or(ceiling));
        let Some((value, source)) = candidates.min_by_key(|(value, _)| *value) else {
            return Ok(None);
        };

        resolved.sources.insert(path, source);
        if own.is_some() && source == LimitSource::Ceiling {
            let [own, ceiling] = [&self.own, &self.ceilings].map(|policy| policy.get(path).cloned().unwrap_or_default());
            resolved.excess.get_or_insert(PolicyError::AboveCeiling { path, own, ceiling });
        }
        if let Some(burst) = self.implied_burst(path)?.filter(|burst| *burst <= value) {
            resolved.sources.insert(path, LimitSource::Override);
            return Ok(Some(burst));
        }
        Ok(Some(value))
    }

    /// Returns the value that replaces the default and the ceiling. An implied burst does so only if the rate is exempt from its ceiling.
    fn read_override(&self, path: &'static str, unit: Unit) -> Result<Option<u64>, PolicyError> {
        let Some(burst) = self.implied_burst(path)? else {
            return read(&self.overrides, path, unit);
        };
        let rate = read(&self.overrides, RATE, unit)?;
        let is_exempt = read(&self.ceilings, RATE, unit)?.is_some_and(|ceiling| rate > Some(ceiling));
        Ok(is_exempt.then_some(burst))
    }

    /// An override of the rate alone also limits the burst. Otherwise a throttled tenant could keep its speed with a large burst.
    fn implied_burst(&self, path: &'static str) -> Result<Option<u64>, PolicyError> {
        if path != BURST || self.overrides.contains_key(BURST) {
            return Ok(None);
        }
        Ok(read(&self.overrides, RATE, Unit::Count)?.map(default_burst))
    }

    fn check_range(&self, limit: &Limit, value: u64, built_in: Option<u64>) -> Result<(), PolicyError> {
        if limit.range.contains(&value) {
            return Ok(());
        }
        let path = limit.path;
        let [min, max] = limit.format_range();
        let written = self.own.get(path).cloned().unwrap_or_else(|| limit.unit.format(value));
        let remedy = if built_in.is_none() { ", or leave it out for no limit" } else { "" };
        let problem = format!("`{written}` must be between {min} and {max}{remedy}");
        Err(PolicyError::Invalid { path, problem })
    }

    /// Lowers the default TTL to the maximum. As in any other field, an override is no excess of the tenant.
    fn order_ttls(&self, resolved: &mut ResolvedLimits) {
        let limits = &mut resolved.limits;
        let Some(max_ms) = limits.ttl_max_ms.filter(|max_ms| limits.ttl_default_ms > Some(*max_ms)) else {
            return;
        };
        limits.ttl_default_ms = Some(max_ms);

        let source = resolved.sources.get(TTL_MAX).copied();
        resolved.sources.extend(source.map(|source| (TTL_DEFAULT, source)));
        if let Some(own) = self.own.get(TTL_DEFAULT).cloned()
            && source != Some(LimitSource::Override)
        {
            resolved.excess.get_or_insert(PolicyError::TtlOrder { own, max_ms });
        }
    }
}

/// Two seconds of the request rate.
fn default_burst(requests_per_second: u64) -> u64 {
    requests_per_second.saturating_mul(2).min(bounds::REQUESTS_MAX)
}

fn read(policy: &Policy, path: &'static str, unit: Unit) -> Result<Option<u64>, PolicyError> {
    let Some(text) = policy.get(path) else { return Ok(None) };
    unit.parse(text).map(Some).map_err(|error| {
        let problem = match unit {
            Unit::Count => format!("`{text}` is not a count: write a whole number, such as 100"),
            Unit::Bytes | Unit::Milliseconds => error.to_string(),
        };
        PolicyError::Invalid { path, problem }
    })
}
