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
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether `view` has a later configuration or revocation than `revision`, for the tenant with this storage id. The state machine itself
/// refuses the writes of a tenant that is missing.
pub(crate) fn has_access_changed(view: &View, tenant: TenantId, revision: u64) -> bool {
    view.tenant_by_id(tenant)
        .is_some_and(|tenant| tenant.revision > revision || view.revocations(tenant.permanent_id()) > revision)
}

/// The read barriers with which a member has tried to renew its lease.
#[derive(Default)]
pub(super) struct AccessLease(Locked<Renewals>);

#[derive(Default)]
struct Renewals {
    /// The start of the last barrier that succeeded.
    confirmed_at: Option<Instant>,
    /// The start of the last attempt, which all reads share that arrive until it times out.
    attempted_at: Option<Instant>,
}

impl AccessLease {
    /// Returns the deadline of a read barrier, if a member whose view has this age must try one.
    ///
    /// A new attempt begins only once the view has caught up with the start of the last. So a member that is cut off delays its local
    /// reads only once, even if their clients give up earlier.
    pub(super) fn renewal_deadline(&self, age: Option<Duration>) -> Option<Instant> {
        if age.is_some_and(|age| age <= ACCESS_LEASE) {
            return None;
        }

        let now = Instant::now();
        let mut renewals = self.0.lock();
        let complete_at = age.and_then(|age| now.checked_sub(age)).max(renewals.confirmed_at);
        if complete_at.is_some_and(|at| at + ACCESS_LEASE >= now) {
            return None;
        }

        if renewals.attempted_at <= complete_at {
            renewals.attempted_at = Some(now);
        }
        Some(renewals.attempted_at? + RENEWAL_TIMEOUT).filter(|deadline| now < *deadline)
    }

    pub(super) fn record_success(&self, started: Instant) {
        let mut renewals = self.0.lock();
        renewals.confirmed_at = renewals.confirmed_at.max(Some(started));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn member_that_is_cut_off_waits_once_until_it_has_caught_up() {
        let lease = AccessLease::default();
        let synced_at = Instant::now();
        let renewal = |synced_at: Instant| lease.renewal_deadline(Some(synced_at.elapsed()));
        tokio::time::advance(ACCESS_LEASE).await;
        assert_eq!(renewal(synced_at), None);

        tokio::time::advance(ACCESS_LEASE).await;
        let deadline = Instant::now() + RENEWAL_TIMEOUT;
        for expected in [Some(deadline), Some(deadline), None, None] {
            assert_eq!(renewal(synced_at), expected);
            tokio::time::advance(RENEWAL_TIMEOUT / 2).await;
        }

        let synced_at = Instant::now();
        tokio::time::advance(2 * ACCESS_LEASE).await;
        assert_eq!(renewal(synced_at), Some(Instant::now() + RENEWAL_TIMEOUT));
        lease.record_success(Instant::now());
        assert_eq!(renewal(synced_at), None);
    }
}
