//! Records a tenant's slow requests, and decides which of them, and which hot keys, a credential may see.
//!
//! An entry is visible if the credential may read its key, or every key under its prefix. One without a key needs access to all keys. So
//! do the names and addresses of other callers.

use std::sync::Arc;

use kvfleet_api::{
    Code,
    activity::{SlowRequest, TenantActivity},
};
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::Admission,
    principal::Principal,
    service::App,
};
use crate::{
    limits::rate::RateScope,
    metering::{
        hot_keys::MAX_REPORTED,
        slow_log::{SLOW_THRESHOLD, SlowSample},
        tenant::TenantMeter,
    },
    protocol::problem::Failure,
    runtime::latency::micros,
    state::access::Scope,
};

impl App {
    /// Returns the meter of the principal's tenant.
    pub fn tenant_meter(&self, principal: &Principal) -> Arc<TenantMeter> {
        self.group.scheduler().meters().meter(self.storage_id(principal))
    }

    /// Returns the caller's subject, such as `grant:web`, for a log line. The credential may have been revoked.
    pub fn caller_name(&self, principal: &Principal) -> Option<String> {
        principal.claimed_subject(&self.views.peek())
    }

    /// Logs a slow request, unless its credential is not accepted.
    pub fn record_slow_request(&self, principal: &Principal, sample: SlowSample<'_>) {
        let action = Action::new(principal.claimed_name(), Verb::Whoami, Keys::None, 0);
        let Ok(admission) = self.admit_cached(principal, &action) else {
            return;
        };
        let Ok(identity) = admission.identity() else { return };

        let uid = &admission.tenant().config.uid;
        self.meter_of(&admission).record_slow(uid, &identity.subject, sample, self.now_ms());
    }

    /// Returns the slow requests and hot keys that the caller may see, without the member's name. It needs no leader, and counts as a
    /// local read. Fails like [`App::admit`].
    pub async fn activity(&self, principal: &Principal, tenant: &str, deadline: Instant) -> Result<TenantActivity, Failure> {
        self.renew_access_lease().await;
        let action = Action::new(tenant, Verb::Usage, Keys::None, 0);
        let admission = self.admit_part(principal, action, deadline).await?;
        self.count_request(&admission, RateScope::Local)?;

        let mut activity = TenantActivity::default();
        activity.slow_threshold_us = micros(SLOW_THRESHOLD);
        activity.slow_requests = self.slow_requests(&admission)?;
        activity.hot_keys_duration_ms = micros(self.group.scheduler().meters().hot_keys_duration()) / 1_000;
        self.meter_of(&admission).read_hot_keys(&mut activity);

        let permissions = admission.identity()?.permissions;
        activity.hot_keys.retain(|hot| permissions.allows(Scope::Read, &hot.key));
        if !permissions.allows(Scope::Read, "") {
            // The total would reveal the requests for other keys.
            activity.keyed_requests = activity.hot_keys.iter().map(|hot| hot.reads + hot.writes).sum();
        }
        activity.hot_keys.truncate(MAX_REPORTED);
        Ok(activity)
    }

    /// Returns the slow requests that the caller may see, newest first. Fails if its grant has expired since the admission.
    pub fn slow_requests(&self, admission: &Admission) -> Result<Vec<SlowRequest>, Failure> {
        let reader = admission.identity()?;
        let may_read = |prefix: &str| reader.permissions.allows(Scope::Read, prefix);
        let mut requests = self.meter_of(admission).slow_requests(&admission.tenant().config.uid);
        requests.retain(|request| may_read(request.key.as_deref().unwrap_or_default()));

        if !may_read("") {
            for request in requests.iter_mut().filter(|request| request.caller != reader.subject) {
                request.caller.clear();
                request.address = None;
            }
        }
        Ok(requests)
    }

    /// Removes the tenant's slow requests on this member. Fails with `scope-missing` unless the caller may read and write all keys.
    pub fn reset_slow_requests(&self, admission: &Admission) -> Result<(), Failure> {
        let permissions = admission.identity()?.permissions;
        if !(permissions.allows(Scope::Read, "") && permissions.allows(Scope::Write, "")) {
            let detail = "resetting the slow log needs a token with the scopes `read` and `write` on all keys";
            return Err(Failure::new(Code::ScopeMissing, detail));
        }

        self.meter_of(admission).clear_slow_requests();
        Ok(())
    }

    fn meter_of(&self, admission: &Admission) -> Arc<TenantMeter> {
        self.group.scheduler().meters().meter(admission.tenant().id)
    }
}
