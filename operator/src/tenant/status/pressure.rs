//! Computes the QuotaPressure condition, which does not affect Ready.
//!
//! [`QuotaUse`] has the thresholds. The message has no usage, so it does not change with traffic.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{ResourceExt, runtime::events::EventType};
use kvfleet_api::tenant::{
    self as api,
    policy::{Pressure, QuotaUse},
};
use kvfleet_crds::{
    Tenant, TenantStatus,
    conditions::{ConditionType, Observation, Reason, find},
};

/// Returns the words by which a message names a quota.
fn name(quota: &QuotaUse) -> String {
    format!("spec.{} ({})", quota.path, quota.unit.format(quota.limit))
}

/// A reported level ends only when another 5% of the quota is free, or when the quota changes.
fn level(quota: &QuotaUse, reported: Option<&Condition>) -> Pressure {
    let previous = reported
        .filter(|condition| condition.message.contains(&name(quota)))
        .map_or(Pressure::Normal, level_of);
    let lasting = quota.pressure(quota.limit / 20).min(previous);
    quota.pressure(0).max(lasting)
}

fn level_of(condition: &Condition) -> Pressure {
    if condition.reason == Reason::QUOTA_REACHED.as_str() {
        Pressure::Reached
    } else {
        Pressure::Near
    }
}

/// Returns the condition in a status, if it has one.
pub fn reported(status: &TenantStatus) -> Option<&Condition> {
    find(&status.conditions, ConditionType::QUOTA_PRESSURE)
}

/// Returns the condition for the stored usage. A cache never has it, because it evicts records at its quota.
pub fn observation(tenant: &Tenant, stored: &api::TenantReport) -> Option<Observation> {
    let quotas = QuotaUse::of(&stored.config.limits, stored.usage)?;
    let previous = tenant.status.as_ref().and_then(reported);
    let highest = quotas.iter().map(|quota| level(quota, previous)).max()?;
    let affected = quotas.iter().filter(|quota| level(quota, previous) == highest);
    let names = affected.map(name).collect::<Vec<_>>().join(" and ");

    let (reason, state) = match highest {
        Pressure::Normal => return None,
        Pressure::Near => (
            Reason::NEAR_QUOTA,
            format!("is near {names}, and a write that does not fit is refused"),
        ),
        Pressure::Reached => (
            Reason::QUOTA_REACHED,
            format!("has reached {names}, so writes that add to it may be refused"),
        ),
    };
    let message = format!(
        "the tenant {state}: run `kubectl kv du -t {} -n {}` to see what fills the quota, or raise it",
        tenant.name_any(),
        tenant.namespace().unwrap_or_default()
    );
    Some(Observation::new(ConditionType::QUOTA_PRESSURE, true, reason, message))
}

/// Repeats the reported condition, for use while the usage is unknown.
pub fn unchanged(status: &TenantStatus) -> Option<Observation> {
    let condition = reported(status)?;
    let reason = match level_of(condition) {
        Pressure::Reached => Reason::QUOTA_REACHED,
        Pressure::Near | Pressure::Normal => Reason::NEAR_QUOTA,
    };
    Some(Observation::new(
        ConditionType::QUOTA_PRESSURE,
        true,
        reason,
        condition.message.clone(),
    ))
}

/// Returns an event if the pressure has begun or risen.
pub fn event(old: &TenantStatus, new: &TenantStatus) -> Option<(EventType, String, String)> {
    let before = reported(old).map_or(Pressure::Normal, level_of);
    let risen = reported(new).filter(|condition| level_of(condition) > before)?;
    Some((EventType::Warning, risen.reason.clone(), risen.message.clone()))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
    use kvfleet_crds::conditions::transition;

    use super::*;
    use crate::tenant::fixtures;

    /// Returns a tenant with quotas of 1000 bytes and 100 keys, whose writes have at most 50 bytes.
    fn stored(storage: u64, keys: u64) -> api::TenantReport {
        let mut stored = fixtures::stored_tenant();
        let limits = &mut stored.config.limits;
        limits.quota_storage = 1_000;
        limits.quota_keys = 100;
        limits.max_value_size = 50;
        limits.max_batch_size = 50;
        stored.usage = api::Used { storage, keys };
        stored
    }

    fn acme() -> Tenant {
        fixtures::tenant("name: acme", "")
    }

    /// Writes the condition to the Tenant's status. Returns its reason, and the reason of the event.
    fn reconcile(tenant: &mut Tenant, stored: &api::TenantReport) -> (String, String) {
        let old = tenant.status.clone().unwrap_or_default();
        let observations = Vec::from_iter(observation(tenant, stored));
        let new = TenantStatus {
            conditions: transition(&old.conditions, observations, None, &Time(Timestamp::UNIX_EPOCH)),
            ..TenantStatus::default()
        };
        let reason = reported(&new).map(|condition| condition.reason.clone());
        let event = event(&old, &new).map(|(_, reason, _)| reason);
        tenant.status = Some(new);
        (reason.unwrap_or_default(), event.unwrap_or_default())
    }

    #[test]
    fn level_does_not_flap_and_only_a_rise_emits_an_event() {
        let mut tenant = acme();
        for (keys, reason, event) in [
            (89, "", ""),
            (90, "NearQuota", "NearQuota"),
            (85, "NearQuota", ""),
            (98, "NearQuota", ""),
            (99, "QuotaReached", "QuotaReached"),
            (94, "QuotaReached", ""),
            (93, "NearQuota", ""),
            (84, "", ""),
            (89, "", ""),
        ] {
            let expected = (reason.to_owned(), event.to_owned());
            assert_eq!(reconcile(&mut tenant, &stored(keys, keys)), expected, "{keys} keys");
        }
    }

    #[test]
    fn storage_thresholds_allow_for_the_size_of_writes() {
        for (storage, keys, max_value, max_batch, expected) in [
            (0, 0, 5_000, 5_000, ""),
            (899, 20, 50, 50, ""),
            (900, 20, 50, 50, "NearQuota"),
            (960, 24, 50, 50, "NearQuota"),
            (961, 24, 50, 50, "QuotaReached"),
            // A fourth record of 270 bytes is refused.
            (810, 3, 300, 300, "QuotaReached"),
            // One large collection.
            (810, 1, 50, 50, ""),
            (749, 20, 50, 400, ""),
            (750, 20, 50, 400, "NearQuota"),
            (2_000, 20, 50, 50, "QuotaReached"),
        ] {
            let mut stored = stored(storage, keys);
            stored.config.limits.max_value_size = max_value;
            stored.config.limits.max_batch_size = max_batch;
            assert_eq!(reconcile(&mut acme(), &stored).0, expected, "{storage} bytes in {keys} keys");
        }
    }

    #[test]
    fn message_names_the_fullest_quotas_and_the_remedy() {
        let message = |storage, keys| observation(&acme(), &stored(storage, keys)).unwrap().message;
        assert_eq!(
            message(900, 100),
            "the tenant has reached spec.quota.keys (100), so writes that add to it may be refused: \
             run `kubectl kv du -t acme -n apps` to see what fills the quota, or raise it"
        );
        assert!(message(900, 90).starts_with("the tenant is near spec.quota.storage (1000) and spec.quota.keys (100),"));
    }

    #[test]
    fn raised_quota_is_judged_without_hysteresis() {
        let mut tenant = acme();
        let mut full = stored(100, 100);
        assert_eq!(reconcile(&mut tenant, &full).0, "QuotaReached");

        full.config.limits.quota_keys = 115;
        assert_eq!(reconcile(&mut tenant, &full).0, "");
    }

    #[test]
    fn full_cache_has_no_pressure() {
        let mut cache = stored(1_000, 100);
        cache.config.limits.eviction = api::Eviction::LeastRecentlyUsed;
        assert!(observation(&acme(), &cache).is_none());
    }
}
