//! The moves of tenants between shards, from a KvCluster's status or from the reports of its members.

use std::{collections::HashMap, fmt};

use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    cluster::{MovePhase, MoveStatus},
    variant_name,
};
use serde::Serialize;

use crate::output;

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveSummary {
    /// The name in URLs.
    pub tenant: String,
    pub from: u32,
    pub to: u32,
    pub phase: MovePhase,
    pub bytes: u64,
    /// `None` without Kubernetes, as are the fields below.
    pub copied_bytes: Option<u64>,
    /// Set while the move is blocked.
    pub reason: Option<String>,
    /// The remedy of a blocked move, or what a pending one waits for.
    pub message: Option<String>,
}

impl MoveSummary {
    pub fn of(status: &MoveStatus) -> Self {
        let wait = (status.phase == MovePhase::Pending).then(|| format!("waiting for shard {} to begin the move", status.from));
        MoveSummary {
            tenant: status.tenant.clone(),
            from: status.from,
            to: status.to,
            phase: status.phase,
            bytes: status.bytes,
            copied_bytes: Some(status.copied_bytes),
            reason: status.reason.clone(),
            message: status.message.clone().or(wait),
        }
    }

    /// Returns the move to `pin` that follows `earlier`. Status lists only one move of a tenant at a time.
    pub(super) fn queued_after(earlier: &MoveStatus, pin: u32) -> Option<Self> {
        let has_left = matches!(earlier.phase, MovePhase::Switching | MovePhase::Finishing);
        (has_left && pin != earlier.to).then(|| MoveSummary {
            from: earlier.to,
            to: pin,
            phase: MovePhase::Pending,
            copied_bytes: Some(0),
            reason: None,
            message: Some("waiting for the tenant's earlier move to finish".to_owned()),
            ..MoveSummary::of(earlier)
        })
    }

    /// Returns the moves in the reports of all shards, and removes the copies that the target has replaced.
    pub(super) fn extract(tenants: &mut Vec<(u32, TenantReport)>) -> Vec<Self> {
        let move_count = |tenant: &TenantReport| tenant.origin.map_or(0, |origin| origin.moves);
        let mut newest = HashMap::<String, u64>::new();
        for (_, tenant) in tenants.iter().filter(|(_, tenant)| tenant.origin.is_some()) {
            let count = newest.entry(tenant.name.clone()).or_default();
            *count = move_count(tenant).max(*count);
        }
        let mut moves = Vec::new();
        tenants.retain(|(shard, tenant)| {
            let Some(departure) = &tenant.departure else { return true };
            // The shards are read at different times, so the target may show the commit before the source shows that the tenant has left.
            let phase = match departure.left {
                _ if newest.get(&tenant.name).is_some_and(|count| *count > move_count(tenant)) => MovePhase::Finishing,
                Some(_) => MovePhase::Switching,
                None => MovePhase::Copying,
            };
            moves.push(MoveSummary {
                tenant: tenant.name.clone(),
                from: *shard,
                to: departure.to,
                phase,
                bytes: tenant.usage.storage,
                ..MoveSummary::default()
            });
            phase != MovePhase::Finishing
        });
        moves
    }

    /// Orders blocked moves first, and then those that are advancing.
    pub(super) fn rank(&self) -> (bool, bool, bool) {
        (
            self.reason.is_none(),
            self.phase == MovePhase::Finishing,
            self.copied_bytes == Some(0),
        )
    }

    /// Returns the copied share while the tenant is being copied.
    pub fn percent(&self) -> Option<u64> {
        if self.phase != MovePhase::Copying {
            return None;
        }
        let copied = self.copied_bytes?;
        Some(copied.saturating_mul(100).checked_div(self.bytes)?.min(100))
    }

    /// Formats the size as `8.00 MiB` or `25% of 8.00 MiB`.
    pub fn size(&self) -> String {
        self.percent().map(|percent| format!("{percent}% of ")).unwrap_or_default() + &output::bytes(self.bytes)
    }

    /// Returns the reason and the message of a blocked move.
    pub fn blocker(&self) -> Option<String> {
        Some(format!(
            "{}: {}",
            self.reason.as_ref()?,
            self.message.as_deref().unwrap_or_default()
        ))
    }
}

impl fmt::Display for MoveSummary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MoveSummary { from, to, phase, .. } = self;
        write!(
            formatter,
            "{} from shard {from} to shard {to}, {}",
            variant_name(phase),
            self.size()
        )?;
        let cause = self
            .blocker()
            .map(|blocker| format!("blocked by {blocker}"))
            .or(self.message.clone());
        cause.map_or(Ok(()), |cause| write!(formatter, "; {cause}"))
    }
}
