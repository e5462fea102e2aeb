//! A tenant's recent CPU use and writes on this member, and whether that makes it light or heavy.

use std::{
    sync::{
        Arc, MutexGuard, OnceLock,
        atomic::{AtomicU8, AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{sync::oneshot, time::Instant};

use super::gate::{Gate, RunningSlice};
use crate::{locked::Locked, metering::tenant::TenantMeter, state::TenantId};

/// A light tenant uses at most one in this many parts of one CPU, whatever the machine has. More active tenants than that divide one CPU.
const LIGHT_SHARE_DIVISOR: u32 = 5;
/// The estimated cost of writes counts this many times. A light writer thus sends at most 500 requests, 1,000 records or 1 MB per second.
const WRITE_COST_FACTOR: u32 = 20;
/// CPU time that a light tenant may use at once, beyond its share.
pub(super) const LIGHT_BURST: Duration = Duration::from_millis(10);
/// The same for writes: 100 requests or 200 records.
const WRITE_BURST: Duration = Duration::from_millis(40);
/// Limit on the recorded excess, so that a tenant is light again soon after its load ends.
const MAX_DEBT: Duration = Duration::from_millis(30);
/// The number of recent steps that dominate the average.
const HISTORY_STEPS: u32 = 16;

const INACTIVE: u8 = 0;
/// Active, without work in the current interval.
const EXPIRING: u8 = 1;
const WORKING: u8 = 2;

pub(super) struct Account {
    pub(super) tenant: TenantId,
    pub(super) gate: Arc<Gate>,
    /// Set by the tenant's first request, which saves the later ones a lookup.
    pub(super) meter: OnceLock<Arc<TenantMeter>>,
    /// The number of active tenants on the member.
    active: Arc<AtomicU32>,
    activity: AtomicU8,
    weight: AtomicU32,
    usage: Locked<Usage>,
}

struct Usage {
    /// CPU time used beyond the share of a light tenant, as of `updated`.
    debt: Duration,
    /// The same for the weighted cost of writes.
    write_debt: Duration,
    updated: Instant,
    average_step: Duration,
}

impl Account {
    pub(super) fn new(tenant: TenantId, gate: Arc<Gate>, active: Arc<AtomicU32>) -> Self {
        Account {
            tenant,
            gate,
            meter: OnceLock::new(),
            active,
            activity: AtomicU8::new(INACTIVE),
            weight: AtomicU32::new(1),
            usage: Locked::new(Usage {
                debt: Duration::ZERO,
                write_debt: Duration::ZERO,
                updated: Instant::now(),
                average_step: Duration::ZERO,
            }),
        }
    }

    pub(super) fn set_weight(&self, weight: u32) {
        // A store would take the cache line from the other CPUs.
        if self.weight.load(Relaxed) != weight {
            self.weight.store(weight, Relaxed);
        }
    }

    pub(super) fn is_contended(&self) -> bool {
        self.active.load(Relaxed) > 1
    }

    pub(super) fn mark_active(&self) {
        if self.activity.load(Relaxed) != WORKING && self.activity.swap(WORKING, Relaxed) == INACTIVE {
            self.active.fetch_add(1, Relaxed);
        }
    }

    /// Ends an activity interval. Returns whether the tenant is still active.
    pub(super) fn end_interval(&self) -> bool {
        let previous = self.activity.try_update(Relaxed, Relaxed, |activity| activity.checked_sub(1));
        if previous == Ok(EXPIRING) {
            self.active.fetch_sub(1, Relaxed);
        }
        previous == Ok(WORKING)
    }

    pub(super) fn is_heavy(&self) -> bool {
        self.current_usage().debt > LIGHT_BURST
    }

    /// Whether the tenant neither uses much CPU time nor writes much.
    pub(super) fn is_light(&self) -> bool {
        let usage = self.current_usage();
        usage.debt <= LIGHT_BURST && usage.write_debt <= WRITE_BURST
    }

    /// Returns whether the tenant is still a light writer.
    pub(super) fn charge_write(&self, cost: Duration) -> bool {
        let mut usage = self.current_usage();
        // A paused writer must stay heavy until its next write.
        usage.write_debt = (usage.write_debt + cost * WRITE_COST_FACTOR).min(5 * WRITE_BURST);
        usage.write_debt <= WRITE_BURST
    }

    /// Charges one step: a poll of a request, or a slice of long work.
    pub(super) fn charge_step(&self, cost: Duration) {
        let mut usage = self.current_usage();
        usage.average_step = usage.average_step * (HISTORY_STEPS - 1) / HISTORY_STEPS;
        usage.add(cost);
    }

    /// Charges work that the tenant's steps have caused elsewhere.
    pub(super) fn charge_extra(&self, cost: Duration) {
        self.current_usage().add(cost);
    }

    /// Queues the tenant's next step at the gate, unless it may run at once. The receiver completes when the step may run.
    pub(super) fn pass_or_enqueue(&self) -> Option<oneshot::Receiver<()>> {
        let cost = self.usage.lock().average_step;
        (!self.gate.try_pass(cost)).then(|| self.gate.enqueue(self.tenant, cost, self.weight.load(Relaxed)))
    }

    /// Queues the next slice of the tenant's long work at the gate.
    pub(super) fn enqueue_slice(&self) -> oneshot::Receiver<RunningSlice> {
        self.gate.enqueue_slice(self.tenant, self.weight.load(Relaxed))
    }

    fn current_usage(&self) -> MutexGuard<'_, Usage> {
        let mut usage = self.usage.lock();
        let now = Instant::now();
        let elapsed = now.duration_since(usage.updated);
        usage.write_debt = usage.write_debt.saturating_sub(elapsed / LIGHT_SHARE_DIVISOR);
        let share = elapsed / LIGHT_SHARE_DIVISOR.max(self.active.load(Relaxed));
        usage.debt = usage.debt.saturating_sub(share);
        usage.updated = now;
        usage
    }
}

impl Usage {
    fn add(&mut self, cost: Duration) {
        self.debt = (self.debt + cost).min(MAX_DEBT);
        self.average_step += cost / HISTORY_STEPS;
    }
}
