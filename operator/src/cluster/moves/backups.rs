//! Decides whether the cluster's backups still need the rows that a moved tenant has left on its source.

use kvfleet_api::backup::AgentStatus;

/// The response of a KvBackup's agent.
pub struct BackupView {
    /// Follows "the KvBackup" in a message.
    pub name: String,
    /// The error says why there is no report.
    pub report: Result<AgentStatus, String>,
}

impl BackupView {
    /// Whether the tenant has a recovery point on each shard that has it now.
    pub(super) fn covers(&self, tenant: &str, holders: &[u32]) -> bool {
        let moves = self.report.as_ref().ok().and_then(|report| report.backed_up_moves.as_ref());
        let backed_up = moves.and_then(|moves| moves.get(tenant));
        holders.iter().all(|shard| backed_up.is_some_and(|shards| shards.contains(shard)))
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
