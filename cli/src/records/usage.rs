//! `usage`: prints the quotas and limits of a tenant.

use indicatif::HumanCount;
use kvfleet_api::usage::{Gauge, Usage};
use kvfleet_units::duration;

use super::flags::ReadFlags;
use crate::{
    connect::{TenantConnection, parse_response},
    error::Result,
    output::{Output, bytes, count},
};

pub async fn run(flags: &ReadFlags, tenant: &TenantConnection, output: Output) -> Result<()> {
    let body = tenant.read("usage", &flags.query([])).await?;
    let usage: Usage = parse_response(&body)?;
    if output.is_json() {
        // The member's own document, which may have fields of a later release.
        return output.json(&parse_response::<serde_json::Value>(&body)?);
    }
    let share = |gauge: Gauge, format: fn(u64) -> String| {
        let percent = u128::from(gauge.used) * 100 / u128::from(gauge.provisioned.max(1));
        format!("{} of {} ({percent}%)", format(gauge.used), format(gauge.provisioned))
    };
    let optional = |value: Option<u64>, format: fn(u64) -> String| value.map_or("none".to_owned(), format);
    let limits = &usage.limits;
    let rate = &usage.limits.rate_limit;
    let rows = [
        ("Storage:", share(usage.storage, bytes)),
        ("Keys:", share(usage.keys, |keys| HumanCount(keys).to_string())),
        ("History:", bytes(usage.history.used)),
        ("Access:", format!("{:?}", limits.access)),
        ("When full:", format!("{:?}", limits.eviction)),
        ("Consistency:", usage.consistency.as_str().to_owned()),
        ("Max key length:", count(limits.max_key_length.into(), "character")),
        ("Max value size:", bytes(limits.max_value_size)),
        ("Max metadata size:", bytes(limits.max_metadata_size)),
        ("Default TTL:", optional(limits.ttl_default_ms, duration::format)),
        ("Max TTL:", optional(limits.ttl_max_ms, duration::format)),
        ("Request limit:", format!("{}/s", HumanCount(rate.requests_per_second))),
        ("Traffic limit:", optional(rate.bytes_per_second, |limit| bytes(limit) + "/s")),
    ];
    output.table(&[], &rows.map(|(name, value)| vec![name.to_owned(), value]))
}
