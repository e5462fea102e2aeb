//! Decides whether the cluster's backups still need the rows that a moved tenant has left on its source.

use kvfleet_api::backup::AgentReport;

/// The response of a KvBackup's agent.
pub struct BackupView {
    /// Follows "the KvBackup" in a message.
    pub name: String,
    /// The error says why there is no report.
    pub report: Result<AgentReport, String>,
}

impl BackupView {
    /// Whether the tenant has a recovery point on each shard that has it now. It left its source `elapsed_ms` ago.
    pub(super) fn covers(&self, tenant: &str, holders: &[u32], elapsed_ms: u64) -> bool {
        let has_point = |report: &AgentReport, shard| match &report.backed_up_moves {
            Some(moves) => moves.get(tenant).is_some_and(|shards| shards.contains(shard)),
            // An agent of release 0.4.0 reports only on all tenants together.
            None => report.tenants_without_point == 0 && report.lag_ms.is_some_and(|lag_ms| lag_ms < elapsed_ms / 2),
        };
        holders
            .iter()
            .all(|shard| self.report.as_ref().is_ok_and(|report| has_point(report, shard)))
    }

    /// Describes the wait, unless the agent is making progress.
    pub(super) fn obstacle(&self) -> Option<String> {
        let cause = match &self.report {
            Ok(report) => format!("its agent reports {:?}", report.problem.as_ref()?.reason),
            Err(cause) => cause.clone(),
        };
        let name = &self.name;
        Some(format!(
            "the source keeps its copy until the KvBackup {name} has a new recovery point: repair or suspend it ({cause})"
        ))
    }
}
