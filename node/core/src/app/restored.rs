//! Handles requests that overlap a restore, which changes a tenant's storage id and makes the shard's revision jump.

use tokio::time::Instant;

use super::{failure, principal::Principal, service::App};
use crate::{
    protocol::problem::Failure,
    state::{Refusal, Tenant, TenantId, View},
};

/// Maximum distance between the applied revision and one that a reader may wait for. Beyond it, either this member is catching up and
/// another one responds sooner or, more likely, the revision does not exist.
const MAX_REVISION_GAP: u64 = 1_000_000;

impl App {
    /// Returns the storage id of the tenant that the caller claims to belong to.
    pub fn storage_id(&self, principal: &Principal) -> TenantId {
        self.views.peek().storage_id(principal.claimed_id())
    }

    /// Whether `revision` is too far ahead to wait for. One entry that this member has yet to apply may cover any distance, so a large one
    /// is confirmed behind a read barrier.
    pub(super) async fn is_too_far_ahead(&self, revision: u64, deadline: Instant) -> bool {
        let is_far = |view: &View| revision > view.revision().saturating_add(MAX_REVISION_GAP);
        if !is_far(&self.views.peek()) {
            return false;
        }
        !self.group.read_barrier(deadline).await.is_ok_and(|point| !is_far(&point.view))
    }

    /// Fails with a retryable error if a restore or a move has replaced the tenant's records in `view`.
    pub(super) fn check_storage_id(&self, view: &View, tenant: &Tenant) -> Result<(), Failure> {
        self.check_not_moved(view, tenant.permanent_id())?;
        let current = view.storage_id(tenant.permanent_id());
        if current == tenant.id || view.limits(current).is_none() {
            return Ok(());
        }
        Err(failure::refusal(Refusal::TenantRestored))
    }
}
