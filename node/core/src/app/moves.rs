//! Handles requests that overlap a tenant's move: tells whether this shard serves the tenant, and holds writes during a freeze.
//!
//! A request that a move overtakes fails with [`failure::moving`], and its port routes it again. A finished move leaves no trace on its
//! source, so in a cluster of several shards a tenant that disappears during a request is treated as moved.

use std::{sync::Arc, time::Duration};

use kvfleet_api::tenant::TenantState;
use tokio::time::{Instant, sleep};

use super::{failure, memory::try_wait_slot, service::App};
use crate::{
    protocol::problem::Failure,
    state::{Refusal, Tenant, TenantId, View},
};

/// Interval at which a held request checks its tenant. A subscription to the views would wake it for every write of the shard.
pub const HOLD_INTERVAL: Duration = Duration::from_millis(10);
/// Interval at which a tenant without a move is checked for one.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies a tenant on any shard. `S` is a string type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TenantRef<S> {
    pub name: S,
    /// The shard and the id in a token. Without them, any tenant of that name matches.
    pub origin: Option<(u32, TenantId)>,
}

/// The state of a tenant on one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Presence {
    pub is_served: bool,
    /// The target of the move with which the tenant has left.
    pub left_for: Option<u32>,
    /// The source of a staged move of that name, which may still serve the tenant.
    pub arrives_from: Option<u32>,
}

impl<'a> TenantRef<&'a str> {
    pub fn named(name: &'a str) -> Self {
        TenantRef { name, origin: None }
    }

    /// Returns the tenant's row in a view of `shard`, also if it has left. A released one may be an outdated copy of a moved tenant.
    fn find(self, view: &View, shard: u32) -> Option<Arc<Tenant>> {
        let active = view.tenant(self.name).filter(|tenant| tenant.state == TenantState::Active);
        active.filter(|tenant| self.origin.is_none_or(|origin| tenant.token_identity(shard) == origin))
    }

    fn presence(self, view: &View, shard: u32) -> Presence {
        let left_for = self.find(view, shard).map(|tenant| tenant.left_for());
        Presence {
            is_served: left_for == Some(None),
            left_for: left_for.flatten(),
            arrives_from: view.arrival(self.name).map(|arrival| arrival.from),
        }
    }
}

impl App {
    /// Returns the tenant's row in the latest view, also if it has left. `shard` is this member's.
    pub fn find_tenant(&self, tenant: TenantRef<&str>, shard: u32) -> Option<Arc<Tenant>> {
        tenant.find(&self.views.peek(), shard)
    }

    /// Describes the tenant in the latest view. `shard` is this member's.
    pub fn presence(&self, tenant: TenantRef<&str>, shard: u32) -> Presence {
        tenant.presence(&self.views.peek(), shard)
    }

    /// Like [`App::presence`], but behind a read barrier if the tenant is absent or has a move.
    pub async fn confirm_presence(&self, tenant: TenantRef<&str>, shard: u32, deadline: Instant) -> Result<Presence, Failure> {
        let mut view = self.views.latest();
        if tenant.find(&view, shard).is_none_or(|tenant| tenant.departure.is_some()) {
            drop(view);
            view = self.group.read_barrier(deadline).await?.view;
        }
        Ok(tenant.presence(&view, shard))
    }

    /// Returns the number of shards, if `access.json` states it.
    pub fn shard_count(&self) -> Option<u32> {
        let access = self.access.as_ref().filter(|access| access.has_settings())?;
        Some(access.shards())
    }

    pub(super) fn may_move_tenants(&self) -> bool {
        self.shard_count().is_some_and(|shards| shards > 1)
    }

    /// Fails if the tenant with this permanent id has left in `view`, or may have.
    pub fn check_not_moved(&self, view: &View, id: TenantId) -> Result<(), Failure> {
        let has_moved = by_permanent_id(view, id).map_or_else(|| self.may_move_tenants(), |tenant| tenant.left_for().is_some());
        if has_moved { Err(failure::moving()) } else { Ok(()) }
    }

    /// Whether [`App::check_not_moved`] fails for the latest view. That is final, because a tenant that returns gets a new id.
    pub fn has_moved(&self, id: TenantId) -> bool {
        self.check_not_moved(&self.views.peek(), id).is_err()
    }

    /// Whether the tenant with this permanent id is on this shard in the latest view: it has not been deleted, released or moved.
    pub fn serves(&self, id: TenantId) -> bool {
        by_permanent_id(&self.views.peek(), id).is_some_and(|tenant| tenant.state == TenantState::Active && tenant.left_for().is_none())
    }

    /// Resolves once [`App::has_moved`] is true.
    pub async fn moved(&self, id: TenantId) {
        while !self.has_moved(id) {
            let has_move = by_permanent_id(&self.views.peek(), id).is_some_and(|tenant| tenant.departure.is_some());
            sleep(if has_move { HOLD_INTERVAL } else { WATCH_INTERVAL }).await;
        }
    }

    /// Runs a wait for a revision, and fails if the tenant leaves. The revision may be one of its new shard.
    pub(super) async fn unless_moved(&self, id: TenantId, wait: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
        tokio::select! {
            biased;
            waited = wait => waited.map_err(|failure| if self.has_moved(id) { failure::moving() } else { failure }),
            () = self.moved(id) => Err(failure::moving()),
        }
    }

    /// Whether a move has frozen the tenant with this permanent id.
    pub fn is_frozen(&self, id: TenantId) -> bool {
        let moving = by_permanent_id(&self.views.peek(), id).filter(|tenant| tenant.departure.is_some());
        moving.is_some_and(|tenant| tenant.frozen_until(self.now_ms()).is_some())
    }

    /// Holds an admitted write while its tenant is frozen. Fails at the deadline, or if the tenant leaves.
    pub(super) async fn wait_for_thaw(&self, id: TenantId, deadline: Instant) -> Result<(), Failure> {
        if self.is_frozen(id) {
            let _slot = try_wait_slot(&self.waiting, self.views.peek().storage_id(id)).map_err(|_| failure::moving())?;
            while self.is_frozen(id) {
                if Instant::now() >= deadline {
                    return Err(failure::moving());
                }
                sleep(HOLD_INTERVAL).await;
            }
        }
        self.check_not_moved(&self.views.peek(), id)
    }

    /// Converts the state machine's refusal of a whole command.
    pub(super) fn command_refused(&self, refusal: Refusal) -> Failure {
        match refusal {
            Refusal::TenantUnknown if self.may_move_tenants() => failure::moving(),
            refusal => failure::refusal(refusal),
        }
    }
}

pub(super) fn by_permanent_id(view: &View, id: TenantId) -> Option<Arc<Tenant>> {
    view.tenant_by_id(view.storage_id(id))
}
