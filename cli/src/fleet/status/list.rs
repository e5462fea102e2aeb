//! Prints one line per cluster.

use serde_json::json;

use crate::{
    connect::{Kubernetes, Scope},
    error::Result,
    fleet::{
        page::{Page, Row, Tone, age, or_unknown},
        summary::{BackupSummary, ClusterSummary, Health, ReadyPods, StandbySummary},
    },
    output::{self, Output},
};

const HEADER: [&str; 9] = [
    "NAMESPACE",
    "NAME",
    "HEALTH",
    "READY",
    "PRIMARY",
    "VERSION",
    "TENANTS",
    "AGE",
    "DETAIL",
];
const DETAIL_WIDTH: usize = 100;

/// Prints the clusters of `scope`, with the health that their pods, backups and standbys give them.
pub async fn print(mut clusters: Vec<ClusterSummary>, kubernetes: &Kubernetes, scope: Scope<'_>, output: Output) -> Result<()> {
    let (pods, backups, standbys) = tokio::join!(
        ReadyPods::list(kubernetes, scope),
        BackupSummary::list(kubernetes, scope),
        StandbySummary::list(kubernetes, scope)
    );
    for cluster in &mut clusters {
        cluster.observe(pods.as_ref().ok(), None);
        cluster.add_standbys(&standbys);
    }
    let mut warnings = match backups {
        Ok(backups) => {
            for cluster in &mut clusters {
                cluster.add_backups(&backups);
            }
            backups.iter().filter_map(|backup| orphan_warning(backup, &clusters)).collect()
        }
        Err(error) => vec![format!("the health does not include backups: {error}")],
    };
    warnings.extend(
        standbys
            .iter()
            .flatten()
            .filter_map(|standby| orphan_standby_warning(standby, &clusters)),
    );
    warnings.extend(
        pods.err()
            .map(|error| format!("the health is not checked against the pods: {error}")),
    );
    ClusterSummary::sort(&mut clusters);
    if output.is_json() {
        return output.json(&json!({"items": clusters, "warnings": warnings}));
    }
    if clusters.is_empty() {
        output.note("No KvCluster was found.");
    }
    let mut page = Page::default();
    page.table(&HEADER, clusters.iter().map(row).collect());
    page.print(output)?;
    for warning in warnings {
        output.note(format_args!("warning: {}", output::escape(&warning)));
    }
    Ok(())
}

/// Reports a backup whose cluster does not exist, because no row would show it.
fn orphan_warning(backup: &BackupSummary, clusters: &[ClusterSummary]) -> Option<String> {
    let namespace = backup.namespace.as_ref()?;
    let name = &backup.name;
    let cluster = backup.cluster.as_ref()?;
    let is_orphan = backup.failure.is_some() && !clusters.iter().any(|cluster| backup.is_of(cluster));
    is_orphan.then(|| format!("backup {namespace}/{name} is failing: its KvCluster {cluster} does not exist"))
}

fn orphan_standby_warning(standby: &StandbySummary, clusters: &[ClusterSummary]) -> Option<String> {
    let namespace = &standby.namespace;
    let name = &standby.name;
    let cluster = standby.cluster.as_ref()?;
    let is_orphan = !clusters.iter().any(|cluster| standby.is_of(cluster));
    is_orphan.then(|| format!("standby {namespace}/{name} is not current: its KvCluster {cluster} does not exist"))
}

fn row(cluster: &ClusterSummary) -> Row {
    let verdict = &cluster.verdict;
    let (tone, detail) = match (verdict.health, cluster.warnings.first()) {
        (Health::Healthy, None) => (Tone::Plain, cluster.standby().map(StandbySummary::headline).unwrap_or_default()),
        (Health::Healthy, Some(warning)) => (Tone::Warning, warning.clone()),
        (health, _) => (Tone::of(health), format!("{}: {}", verdict.reason, verdict.message)),
    };
    let mut primaries = cluster.shards.iter().filter_map(|shard| shard.primary.as_ref());
    let primary = match cluster.shards.len() {
        0 | 1 => or_unknown(primaries.next()),
        shards => format!("{}/{shards} shards", primaries.count()),
    };
    let ready = (cluster.desired_members > 0).then(|| format!("{}/{}", cluster.ready_members, cluster.desired_members));
    let cells = vec![
        cluster.namespace.clone().unwrap_or_default(),
        cluster.name.clone(),
        verdict.health.to_string(),
        or_unknown(ready),
        primary,
        or_unknown(cluster.version.as_ref()),
        or_unknown(cluster.tenant_count),
        or_unknown(cluster.created.map(age)),
        terminal::truncate_str(&output::escape(&detail), DETAIL_WIDTH, "…").into_owned(),
    ];
    (tone, cells)
}
