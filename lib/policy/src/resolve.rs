//! Resolves each limit from the tenant's own value, then the cluster's default, then the built-in default.
//!
//! A default above its ceiling is clamped to the ceiling. An explicit value above its ceiling is rejected.

use std::collections::BTreeMap;

use crate::{
    bounds,
    limits::{LIMITS, TenantLimits},
    unit::Unit,
};

/// The default burst, in seconds of the request rate.
const BURST_SECONDS: u64 = 2;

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
}

/// The reason why a tenant's limits cannot be resolved.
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
         cluster to raise the ceiling"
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

impl Policies {
    /// Returns `built_in` with every limit resolved. The error names the first field that is invalid or above its ceiling.
    pub fn resolve(&self, built_in: &TenantLimits) -> Result<TenantLimits, PolicyError> {
        let mut limits = built_in.clone();
        for limit in LIMITS {
            let path = limit.path;
            let built_in = match path {
                // The table lists the rate before the burst, so the rate is already resolved.
                "rateLimit.burst" => Some((BURST_SECONDS * limits.rate_limit.requests_per_second).min(bounds::REQUESTS_MAX)),
                _ => (limit.get)(built_in),
            };
            let Some(value) = self.resolve_field(path, limit.unit, built_in)? else {
                continue;
            };
            if !limit.range.contains(&value) {
                let [min, max] = limit.format_range();
                let written = self.own.get(path).cloned().unwrap_or_else(|| limit.unit.format(value));
                let remedy = if built_in.is_none() { ", or leave it out for no limit" } else { "" };
                let problem = format!("`{written}` must be between {min} and {max}{remedy}");
                return Err(PolicyError::Invalid { path, problem });
            }
            (limit.set)(&mut limits, value);
        }

        if let Some(max_ms) = limits.ttl_max_ms
            && limits.ttl_default_ms > Some(max_ms)
        {
            if let Some(own) = self.own.get("ttl.default").cloned() {
                return Err(PolicyError::TtlOrder { own, max_ms });
            }
            limits.ttl_default_ms = Some(max_ms);
        }
        Ok(limits)
    }

    /// Resolves one field. `None` means no limit, which is above every ceiling.
    pub fn resolve_field(&self, path: &'static str, unit: Unit, built_in: Option<u64>) -> Result<Option<u64>, PolicyError> {
        let parse = |text: &String| {
            unit.parse(text).map_err(|error| {
                let problem = match unit {
                    Unit::Count => format!("`{text}` is not a count: write a whole number, such as 100"),
                    Unit::Bytes | Unit::Milliseconds => error.to_string(),
                };
                PolicyError::Invalid { path, problem }
            })
        };
        let read = |policy: &Policy| policy.get(path).map(parse).transpose();
        let own = read(&self.own)?;
        let default = read(&self.defaults)?;
        let ceiling = read(&self.ceilings)?;

        if own.zip(ceiling).is_some_and(|(own, ceiling)| own > ceiling) {
            let [own, ceiling] = [&self.own, &self.ceilings].map(|policy| policy.get(path).cloned().unwrap_or_default());
            return Err(PolicyError::AboveCeiling { path, own, ceiling });
        }
        let requested = own.or(default).or(built_in);
        Ok(requested.into_iter().chain(ceiling).min())
    }

    /// Whether the tenant or the cluster sets `maxValueSize`, so that the built-in default does not apply.
    pub fn sets_value_size(&self) -> bool {
        [&self.own, &self.defaults]
            .iter()
            .any(|policy| policy.contains_key("limits.maxValueSize"))
    }
}
