//! `usage`: prints the quotas and limits of a tenant.

use indicatif::HumanCount;
use kvfleet_api::usage::{Gauge, Usage};

use super::flags::ReadFlags;
use crate::{
    connect::{TenantConnection, parse_response},
    error::Result,
    output::{self, Output, bytes},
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
    let limits = &usage.limits;
    let rows = [
        ("Storage", share(usage.storage, bytes)),
        ("Keys", share(usage.keys, |keys| HumanCount(keys).to_string())),
        ("History", bytes(usage.history.used)),
        ("Access", format!("{:?}", limits.access)),
        ("When full", format!("{:?}", limits.eviction)),
        ("Consistency", usage.consistency.as_str().to_owned()),
    ];
    let rows = rows.into_iter().chain(output::limits(limits));
    output.table(&[], &Vec::from_iter(rows.map(|(name, value)| vec![format!("{name}:"), value])))
}
