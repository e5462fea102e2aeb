//! Divides the CPU time of the client ports, and the log, among tenants (docs/internals/adr/0015).
//!
//! While only one tenant is active, nothing is charged or queued. Otherwise the CPU time of every request is charged to its tenant's
//! `account`. The requests of a light tenant run immediately. A backlog of heavy steps waits at the `gate`, and long steps
//! are cut into slices (`work`). Writes are charged by their estimated cost, and the `throttle` slows heavy writers while light tenants wait.
//!
//! Every request is also measured for the module `metering`, which does not affect the scheduling.

mod account;
mod gate;
#[cfg(test)]
mod tests;
mod throttle;
mod work;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use kvfleet_node_state::resources::threads;
use tokio::time::Instant;

use self::{account::Account, gate::Gate, throttle::Throttle};
use crate::{
    locked::{Locked, RwLocked},
    metering::table::MeterTable,
    state::{TenantId, WorkLimit},
};

pub use self::throttle::{MAX_LEVEL, NEGLIGIBLE, Wait};
pub use self::work::{Work, back_in_process, before_processing, charged, checkpoint, current_tenant, in_other_process};

/// A tenant stays active for one to two of these intervals after its last work.
const ACTIVITY_INTERVAL: Duration = Duration::from_secs(1);
/// The account of restores, moves and reaping. Tenant ids start at 1.
const BACKGROUND: TenantId = TenantId(0);
/// The size of a slice while no light tenant waits.
const MAX_SLICE: WorkLimit = WorkLimit {
    rows: 1_024,
    bytes: 1 << 20,
};
/// Limit on one pause, so that the largest writes still meet their deadlines.
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// The scheduler of one member.
pub struct Scheduler {
    /// Tenants that are active or have a request in progress.
    accounts: RwLocked<BTreeMap<TenantId, Arc<Account>>>,
    next_expiry: Locked<Instant>,
    gate: Arc<Gate>,
    active: Arc<AtomicU32>,
    throttle: Locked<Throttle>,
    meters: MeterTable,
}

/// The values of the scheduler's metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchedulerStats {
    pub heavy_tenants: u64,
    /// Steps of heavy tenants that have been queued.
    pub queued_steps: u64,
    pub throttle_level: u64,
}

impl Scheduler {
    /// Creates a scheduler for the threads that serve tenants.
    pub fn for_this_process() -> Self {
        Self::new(u32::try_from(threads::count()).unwrap_or(u32::MAX))
    }

    fn new(cpus: u32) -> Self {
        Scheduler {
            accounts: RwLocked::default(),
            next_expiry: Locked::new(Instant::now() + ACTIVITY_INTERVAL),
            gate: Arc::new(Gate::new(cpus)),
            active: Arc::default(),
            throttle: Locked::new(Throttle::new()),
            meters: MeterTable::default(),
        }
    }

    pub fn meters(&self) -> &MeterTable {
        &self.meters
    }

    /// Starts a request of `tenant`.
    pub fn begin(&self, tenant: TenantId, weight: u32) -> Work {
        let account = self.active_account(tenant);
        account.set_weight(weight);
        let meter = Arc::clone(account.meter.get_or_init(|| self.meters.meter(tenant)));
        Work::new(account, meter)
    }

    /// Marks a tenant as active for a request that another member has received.
    pub fn mark_active(&self, tenant: TenantId) {
        self.active_account(tenant);
    }

    /// Counts background work as one more active tenant.
    pub fn mark_other_activity(&self) {
        self.mark_active(BACKGROUND);
    }

    /// Makes a follower slice its writes as the leader does.
    pub fn follow_leader(&self, throttle_level: u32) {
        self.mark_other_activity();
        self.throttle.lock().set_level(throttle_level);
    }

    /// Makes the size of a slice independent of the machine's speed.
    #[cfg(test)]
    pub(crate) fn fix_throttle_level(&self, level: u32) {
        self.throttle.lock().fixed_level = Some(level);
    }

    /// Charges the estimated cost of a write, which has no tenant if it is a load. Returns whether it goes ahead of the heavy writers.
    pub fn charge_write(&self, tenant: Option<TenantId>, cost: Duration) -> bool {
        if !self.is_contended() {
            return false;
        }
        let is_light = tenant.is_some_and(|tenant| self.active_account(tenant).charge_write(cost));
        let mut throttle = self.throttle.lock();
        if is_light {
            throttle.add_light_work(cost);
        } else {
            throttle.add_heavy_work(cost);
        }
        is_light && throttle.is_mostly_heavy()
    }

    /// Records a latency if one of the tenants is light.
    pub fn record_wait(&self, tenants: impl IntoIterator<Item = TenantId>, wait: Wait, since: Instant) {
        if self.is_contended() && tenants.into_iter().any(|tenant| self.active_account(tenant).is_light()) {
            self.throttle.lock().record_wait(wait, since.elapsed());
        }
    }

    /// From 0, while no light tenant waits, to [`MAX_LEVEL`].
    pub fn throttle_level(&self) -> u32 {
        if self.is_contended() { self.throttle.lock().level() } else { 0 }
    }

    /// The size into which divisible work is cut beside other tenants.
    pub fn slice(&self) -> WorkLimit {
        let divisor = self.throttle_level().max(1);
        WorkLimit {
            rows: MAX_SLICE.rows / divisor,
            bytes: MAX_SLICE.bytes / u64::from(divisor),
        }
    }

    /// The size of one command that removes rows. Removed bytes cost less than written ones.
    pub fn reaping_step(&self) -> WorkLimit {
        let WorkLimit { rows, bytes } = self.slice();
        WorkLimit {
            rows: WorkLimit::STEP.rows.min(rows),
            bytes: WorkLimit::STEP.bytes.min(8 * bytes),
        }
    }

    /// The pause that follows heavy work of this cost.
    pub fn pause_after(&self, cost: Duration) -> Duration {
        (cost * self.throttle_level()).min(MAX_PAUSE)
    }

    /// Charges a step of long background work, and returns the pause before the next.
    pub fn charge_background(&self, cost: Duration) -> Duration {
        self.mark_other_activity();
        self.charge_write(None, cost);
        self.pause_after(cost)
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
            throttle_level: self.throttle_level().into(),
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
