//! Divides the CPU time of the data port among tenants (docs/internals/adr/0015).
//!
//! While only one tenant is active, nothing is measured or queued. Otherwise the CPU time of every request is charged to its tenant's
//! `account`. The requests of a light tenant run immediately. Those of a heavy tenant wait at the `gate` before each step, and long steps
//! are cut into slices (`work`).

mod account;
mod gate;
#[cfg(test)]
mod tests;
mod work;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::Instant;

use self::{account::Account, gate::Gate};
use crate::{
    locked::{Locked, RwLocked},
    state::TenantId,
};

pub use self::work::{Work, back_in_process, before_processing, charged, checkpoint, in_other_process};

/// A tenant stays active for one to two of these intervals after its last work.
const ACTIVITY_INTERVAL: Duration = Duration::from_secs(1);

/// The scheduler of one member.
pub struct Scheduler {
    /// Tenants that are active or have a request in progress.
    accounts: RwLocked<BTreeMap<TenantId, Arc<Account>>>,
    next_expiry: Locked<Instant>,
    gate: Arc<Gate>,
    active: Arc<AtomicU32>,
}

/// The values of the scheduler's metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchedulerStats {
    pub heavy_tenants: u64,
    /// Steps of heavy tenants that have been queued.
    pub queued_steps: u64,
}

impl Scheduler {
    /// Creates a scheduler for the CPUs that the process may use.
    pub fn for_this_process() -> Self {
        Self::new(std::thread::available_parallelism().map_or(1, |cpus| u32::try_from(cpus.get()).unwrap_or(u32::MAX)))
    }

    fn new(cpus: u32) -> Self {
        Scheduler {
            accounts: RwLocked::default(),
            next_expiry: Locked::new(Instant::now() + ACTIVITY_INTERVAL),
            gate: Arc::new(Gate::new(cpus)),
            active: Arc::default(),
        }
    }

    /// Starts a request of `tenant`.
    pub fn begin(&self, tenant: TenantId, weight: u32) -> Work {
        let account = self.active_account(tenant);
        account.set_weight(weight);
        Work::new(account)
    }

    /// Marks a tenant as active for a request that another member has received.
    pub fn mark_active(&self, tenant: TenantId) {
        self.active_account(tenant);
    }

    /// Counts work that competes with this member's tenants as one more tenant: a restore, or contention that the leader has reported.
    pub fn mark_other_activity(&self) {
        // Tenant ids start at 1.
        self.mark_active(TenantId(0));
    }

    pub fn active_tenants(&self) -> usize {
        self.active.load(Relaxed) as usize
    }

    /// Whether several tenants are active.
    pub fn is_contended(&self) -> bool {
        self.active.load(Relaxed) > 1
    }

    pub fn has_active_tenant(&self) -> bool {
        self.active.load(Relaxed) > 0
    }

    pub fn stats(&self) -> SchedulerStats {
        let accounts = self.accounts.read();
        SchedulerStats {
            heavy_tenants: accounts.values().filter(|account| account.is_heavy()).count() as u64,
            queued_steps: self.gate.queued_steps(),
        }
    }

    fn active_account(&self, tenant: TenantId) -> Arc<Account> {
        let known = self.accounts.read().get(&tenant).cloned();
        let account = known.unwrap_or_else(|| {
            let mut accounts = self.accounts.write();
            let new = || Arc::new(Account::new(tenant, Arc::clone(&self.gate), Arc::clone(&self.active)));
            Arc::clone(accounts.entry(tenant).or_insert_with(new))
        });
        account.mark_active();
        account
    }

    /// Deactivates the tenants that did no work in the last interval, and removes their accounts unless a request holds them. Called
    /// at every heartbeat interval.
    pub fn expire_inactive(&self) {
        let Some(mut next_expiry) = self.next_expiry.try_lock() else {
            return;
        };
        let now = Instant::now();
        if now < *next_expiry {
            return;
        }
        *next_expiry = now + ACTIVITY_INTERVAL;
        let mut accounts = self.accounts.write();
        accounts.retain(|_, account| {
            // Checked first, because the holder may activate the account again and then drop it.
            let is_held = Arc::strong_count(account) > 1;
            account.end_interval() || is_held
        });
    }
}
