//! Formats the limits of a tenant, for the terminal and the console.

use indicatif::HumanCount;
use kvfleet_api::tenant::{
    TenantLimits,
    policy::{LIMITS, Unit},
};

use super::text::bytes;

/// Returns the label and the value of every limit. The quotas are omitted, because they are shown with their usage.
pub fn limits(limits: &TenantLimits) -> impl Iterator<Item = (&'static str, String)> {
    LIMITS.iter().filter(|limit| !limit.is_quota()).map(|limit| {
        let value = (limit.get)(limits).map_or("none".to_owned(), |value| amount(limit.unit, value));
        (limit.label, value)
    })
}

/// Formats the value of a limit, or a usage in the same unit.
pub fn amount(unit: Unit, value: u64) -> String {
    match unit {
        Unit::Count => HumanCount(value).to_string(),
        Unit::Bytes => bytes(value),
        Unit::Milliseconds => unit.format(value),
    }
}
