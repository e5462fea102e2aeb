//! Keeps a member that lags from acting on access that has ended (docs/internals/adr/0078).
//!
//! - A write names the revision of the view that admitted it. The leader refuses it if the tenant's access has changed since.
//! - A local read asks no leader, so it relies on a lease. A member trusts its view only while that is at most [`ACCESS_LEASE`] old, and a
//!   revocation is acknowledged only when every voter has applied it or that time has passed.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    locked::Locked,
    state::{TenantId, View},
};

/// The age up to which a view may authorise a local read without a read barrier.
pub(crate) const ACCESS_LEASE: Duration = Duration::from_secs(1);
/// The longest wait of a revocation for a voter. It exceeds the lease, because clocks may run at different rates.
pub(super) const REVOCATION_WAIT: Duration = Duration::from_millis(1_250);
/// A member that completes no read barrier within this time counts as cut off from its leader.
pub(super) const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether `view` has a later configuration or revocation than `revision`, for the tenant with this storage id. The state machine itself
/// refuses the writes of a tenant that is missing.
pub(crate) fn has_access_changed(view: &View, tenant: TenantId, revision: u64) -> bool {
    view.tenant_by_id(tenant)
        .is_some_and(|tenant| tenant.revision > revision || view.revocations(tenant.permanent_id()) > revision)
}

/// The read barriers with which a member has tried to renew its lease.
#[derive(Default)]
pub(super) struct AccessLease(Locked<Renewals>);

#[derive(Clone, Copy, Default)]
struct Renewals {
    /// The start of the last barrier that succeeded.
    confirmed_at: Option<Instant>,
    /// The end of the last barrier that failed.
    failed_at: Option<Instant>,
}

impl AccessLease {
    /// Whether a member whose view has this age must try a read barrier. After a failure, it tries again only once its view has caught up
    /// with the time of that failure. So the local reads of a member that is cut off wait only once.
    pub(super) fn needs_renewal(&self, age: Option<Duration>) -> bool {
        if age.is_some_and(|age| age <= ACCESS_LEASE) {
            return false;
        }

        let Renewals { confirmed_at, failed_at } = *self.0.lock();
        let complete_at = age.and_then(|age| Instant::now().checked_sub(age)).max(confirmed_at);
        let is_valid = complete_at.is_some_and(|at| at.elapsed() <= ACCESS_LEASE);
        let is_cut_off = failed_at > complete_at;
        !is_valid && !is_cut_off
    }

    pub(super) fn record_success(&self, started: Instant) {
        let mut renewals = self.0.lock();
        renewals.confirmed_at = renewals.confirmed_at.max(Some(started));
    }

    pub(super) fn record_failure(&self) {
        self.0.lock().failed_at = Some(Instant::now());
    }
}
