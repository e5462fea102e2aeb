//! Formats the state of a standby and the lag of its tenants.

use kvfleet_crds::variant_name;

use crate::{
    fleet::summary::{StandbySummary, StandbyTenantSummary},
    output::{escape, table},
};

const HEADER: [&str; 7] = ["STANDBY", "CLUSTER", "MODE", "CURRENT", "LAG", "LOADED", "SOURCE"];
const TENANT_HEADER: [&str; 5] = ["TENANT", "LAG", "RECOVERY POINT", "VERIFIED", "PRIMARY"];

/// Describes the standby, and up to `max_tenants` tenants that are furthest behind.
pub fn describe(standby: &StandbySummary, max_tenants: usize) -> String {
    let cells = [
        Some(format!("{}/{}", standby.namespace, standby.name)),
        standby.cluster.clone(),
        standby.mode.as_ref().map(variant_name),
        Some(if standby.current { "yes" } else { "no" }.to_owned()),
        Some(standby.lag()),
        standby.total.map(|total| format!("{}/{total}", standby.loaded)),
        standby.source_cluster_id.clone(),
    ];
    let mut blocks = vec![table(&HEADER, &[row(cells)])];
    let tenants: Vec<_> = standby.tenants.iter().take(max_tenants).map(tenant).collect();
    if !tenants.is_empty() {
        blocks.push(table(&TENANT_HEADER, &tenants) + &standby.other_tenants(max_tenants).unwrap_or_default());
    }
    let notes: Vec<_> = standby
        .notes()
        .iter()
        .map(|note| format!("{}: {}", standby.name, escape(note)))
        .collect();
    if !notes.is_empty() {
        blocks.push(notes.join("\n"));
    }
    blocks.iter().map(|block| block.trim_end()).collect::<Vec<_>>().join("\n\n")
}

fn tenant(tenant: &StandbyTenantSummary) -> Vec<String> {
    row([
        Some(tenant.name.clone()),
        Some(tenant.lag()),
        tenant.point.map(|time| time.to_string()),
        tenant.verified_at.map(|time| time.to_string()),
        tenant.primary().map(str::to_owned),
    ])
}

fn row(cells: impl IntoIterator<Item = Option<String>>) -> Vec<String> {
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
}
