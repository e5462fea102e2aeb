//! What other members hand to the leader, and how much of it waits for one tenant. In: forwarded commands and what they cost. Out: a share of the
//! leader's memory for each, or a refusal. Absent: the bound on a connection's bytes (`peer`), which knows no tenants.
//!
//! A command that a client brings to the leader itself is accounted there, at the data port (`app`). One that comes by another member was accounted
//! at that member, which knows nothing of the others: six of them could each hand over what they allow one tenant. And a tenant that fills
//! a connection between two members keeps all others of it waiting. So the leader counts what waits, for each tenant, and refuses more at once.

use std::sync::Arc;

use crate::{
    limits::fair_share::{Share, SharePool},
    state::{Command, TenantId},
};

/// Bytes of forwarded commands that wait at the leader. Of these a tenant alone may have half, three quarters of what one connection
/// holds: some is left for others on the busiest.
const BUDGET_BYTES: u64 = 96 << 20;

/// What a command holds beside the bytes of its caller: its frame, its task, its places in queues.
const COMMAND_OVERHEAD: u64 = 1 << 10;

/// What a call costs a member that it is handed to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForwardCost {
    /// The bytes that it holds there until it is answered.
    pub bytes: u64,
    /// The requests that it counts for in its tenant's rate: none when it is a part of one that was counted before.
    pub requests: u64,
}

impl ForwardCost {
    /// Of a request that brings so many bytes.
    pub fn request(bytes: u64) -> Self {
        ForwardCost { bytes, requests: 1 }
    }

    /// Of what a member does for a request beside its first command, or by itself.
    pub fn part(bytes: u64) -> Self {
        ForwardCost { bytes, requests: 0 }
    }
}

/// The forwarded commands that wait.
pub(crate) struct ForwardBudget(Arc<SharePool>);

impl Default for ForwardBudget {
    fn default() -> Self {
        ForwardBudget(SharePool::new(BUDGET_BYTES))
    }
}

/// What one of them holds: none when it is no tenant's.
pub(crate) struct BudgetPermit(#[expect(dead_code, reason = "it is given back when it is dropped")] Option<Share>);

impl ForwardBudget {
    /// Room for a command; none when its tenant has too much waiting already.
    pub(crate) fn try_acquire(&self, command: &Command, cost: ForwardCost) -> Option<BudgetPermit> {
        let Some(tenant) = payer(command) else {
            return Some(BudgetPermit(None));
        };
        self.0
            .try_acquire(tenant, cost.bytes.saturating_add(COMMAND_OVERHEAD))
            .map(|share| BudgetPermit(Some(share)))
    }

    /// Bytes that wait.
    #[cfg(test)]
    pub(crate) fn used_bytes(&self) -> u64 {
        self.0.held()
    }
}

/// Whose command it is.
pub(super) fn payer(command: &Command) -> Option<TenantId> {
    match command {
        Command::Write(write) => Some(write.tenant),
        Command::SweepTenant { tenant, .. } | Command::DeleteRange { tenant, .. } | Command::ReapRange { tenant, .. } => Some(*tenant),
        Command::Sweep { .. }
        | Command::Reap { .. }
        | Command::PutTenant { .. }
        | Command::ReleaseTenant { .. }
        | Command::DeleteTenant { .. }
        | Command::PutSettings(_)
        | Command::RaiseLevel { .. }
        | Command::ReapTombstones { .. }
        | Command::Converted(_)
        | Command::SpendToken { .. } => None,
    }
}
