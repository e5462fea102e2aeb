//! Per-tenant memory budget for commands that followers forward to the leader.
//!
//! A command that a client sends directly to the leader is accounted at the data port (`app`). A forwarded one was accounted only on its
//! follower, so six followers could each forward a tenant's full allowance. A tenant that fills a peer connection also blocks all others on
//! it, because the connection's limit is not per tenant. So the leader counts the waiting bytes per tenant and rejects any excess
//! immediately.

use std::sync::Arc;

use crate::{
    limits::fair_share::{Share, SharePool},
    state::{Command, TenantId},
};

/// Memory per command in addition to the caller's bytes: its frame, its task and its queue slots.
const COMMAND_OVERHEAD: u64 = 1 << 10;

/// The cost of a forwarded command to the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForwardCost {
    /// Bytes held until the command completes.
    pub bytes: u64,
    /// Requests charged to the tenant's rate limit. 0 if the command belongs to a request that was already charged.
    pub requests: u64,
    /// Forbids forwarding: the command is proposed only while this member leads in this term.
    pub only_in_term: Option<u64>,
    /// The revision of the view that admitted a write. The leader refuses the write if its tenant's access has changed since.
    pub admitted_at: Option<u64>,
}

impl ForwardCost {
    /// The cost of a client request of `bytes`.
    pub fn request(bytes: u64) -> Self {
        ForwardCost {
            requests: 1,
            ..ForwardCost::part(bytes)
        }
    }

    /// The cost of a request's follow-up command, or of an internal one. Not charged as a request.
    pub fn part(bytes: u64) -> Self {
        ForwardCost {
            bytes,
            ..ForwardCost::default()
        }
    }
}

/// Budget for all forwarded commands. One tenant may use half, which is at most three quarters of a connection's limit, so even the busiest
/// connection has capacity left for others.
pub(crate) struct ForwardBudget(Arc<SharePool>);

impl Default for ForwardBudget {
    fn default() -> Self {
        ForwardBudget(SharePool::budgeted(|budget| budget.forwarded))
    }
}

/// One command's share of the budget. Empty if the command belongs to no tenant.
pub(crate) struct BudgetPermit(#[expect(dead_code, reason = "the share is released on drop")] Option<Share>);

impl ForwardBudget {
    /// Returns `None` if the command's tenant has exhausted its share.
    pub(crate) fn try_acquire(&self, command: &Command, cost: ForwardCost) -> Option<BudgetPermit> {
        let Some(tenant) = payer(command) else {
            return Some(BudgetPermit(None));
        };
        self.0
            .try_acquire(tenant, cost.bytes.saturating_add(COMMAND_OVERHEAD))
            .map(|share| BudgetPermit(Some(share)))
    }

    #[cfg(test)]
    pub(crate) fn used_bytes(&self) -> u64 {
        self.0.held()
    }
}

/// The tenant to charge for a command. Account commands have their own rate limit, so that data traffic cannot delay a revocation.
pub(super) fn payer(command: &Command) -> Option<TenantId> {
    match command {
        Command::Write(write) => Some(write.tenant),
        Command::SweepTenant { tenant, .. }
        | Command::DeleteRange { tenant, .. }
        | Command::LongWrite { tenant, .. }
        | Command::Paging { tenant, .. }
        | Command::ReapRange { tenant, .. }
        | Command::ReapPages { tenant, .. } => Some(*tenant),
        Command::Sweep { .. }
        | Command::Reap { .. }
        | Command::PutTenant { .. }
        | Command::PutTenantAccess { .. }
        | Command::ReleaseTenant { .. }
        | Command::DeleteTenant { .. }
        | Command::PutSettings(_)
        | Command::CorrectDigest { .. }
        | Command::RaiseLevel { .. }
        | Command::ReapTombstones { .. }
        | Command::Converted(_)
        | Command::Account(_)
        | Command::SweepAccounts { .. }
        | Command::Transfer(_)
        | Command::SpendToken { .. } => None,
    }
}
