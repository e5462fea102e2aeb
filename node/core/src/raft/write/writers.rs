//! Classifies the tenants of a shard as light or heavy writers, by the estimated cost of their recent commands at the leader.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::prepared::PreparedCommand;
use crate::{limits::scheduler::Scheduler, locked::Locked, state::TenantId};

/// A light writer's cost is at most one in this many parts of the time: 500 requests, 1,000 records or 1 MB per second.
const LIGHT_SHARE_DIVISOR: u32 = 100;
/// How far a light writer may be ahead of its share.
const LIGHT_BURST: Duration = Duration::from_millis(200);
/// Limit on the recorded excess, so that a tenant is light again soon after its load ends.
const MAX_DEBT: Duration = Duration::from_secs(1);

/// Each priority has its own queue and its own entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// While tenants compete: light writers, and the shard's own commands.
    Light,
    /// Heavy writers, and all commands while tenants do not compete.
    Bulk,
}

impl Priority {
    pub(super) fn select<T>(self, [light, bulk]: [T; 2]) -> T {
        match self {
            Priority::Light => light,
            Priority::Bulk => bulk,
        }
    }
}

/// The kinds of tenants that are active on a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contention {
    /// At most one tenant.
    None,
    /// Several, which are all heavy writers.
    HeavyOnly,
    /// Several, and at least one of them writes little or nothing.
    WithLight,
}

/// For each recent writer, the time at which its share covers what it has written. Restores count as the writer `None`.
#[derive(Default)]
pub(super) struct Writers(Locked<BTreeMap<Option<TenantId>, Instant>>);

impl Writers {
    /// Charges a command to its writer.
    pub(super) fn classify(&self, scheduler: &Scheduler, command: &PreparedCommand) -> Priority {
        let is_restore = command.is_write() && command.payer().is_none();
        if is_restore {
            scheduler.mark_other_activity();
        }
        if !scheduler.is_contended() {
            return Priority::Bulk;
        }
        if command.payer().is_none() && !is_restore {
            return Priority::Light;
        }
        let (mut writers, now) = (self.0.lock(), Instant::now());
        let covered_at = writers.entry(command.payer()).or_insert(now);
        *covered_at = (now.max(*covered_at) + command.cost() * LIGHT_SHARE_DIVISOR).min(now + MAX_DEBT);
        if *covered_at > now + LIGHT_BURST {
            Priority::Bulk
        } else {
            Priority::Light
        }
    }

    pub(super) fn contention(&self, scheduler: &Scheduler) -> Contention {
        if !scheduler.is_contended() {
            return Contention::None;
        }
        self.active_tenants(scheduler)
    }

    /// Classifies the active tenants, even if there is only one. Also forgets the writers without debt, which bounds the table by the
    /// writers of the last second.
    pub(super) fn active_tenants(&self, scheduler: &Scheduler) -> Contention {
        let (mut writers, now) = (self.0.lock(), Instant::now());
        writers.retain(|_, covered_at| *covered_at > now);
        let heavy = writers.values().filter(|covered_at| **covered_at > now + LIGHT_BURST).count();
        if heavy < scheduler.active_tenants() {
            Contention::WithLight
        } else {
            Contention::HeavyOnly
        }
    }
}
