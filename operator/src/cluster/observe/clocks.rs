//! Detects voters whose clock stays skewed, from the leader's reports. This is only for status: a leader with a skewed clock transfers
//! leadership by itself.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kvfleet_api::admin::MemberInfo;
use kvfleet_crds::{
    KvClusterStatus,
    conditions::{ConditionType, Reason, find},
};

/// Maximum distance from the voters' median clock: twice the skew at which a leader transfers leadership.
const MAX_SKEW_MS: u64 = 1_000;
/// Shorter skews are ignored: a delayed frame makes its sender's clock look late until the next one arrives.
const MIN_SKEW_DURATION: Duration = Duration::from_secs(10);

/// The start of the current skew, by pod.
#[derive(Default)]
pub struct SkewedClocks(BTreeMap<String, Instant>);

impl SkewedClocks {
    /// Returns the pods whose clock has been skewed for [`MIN_SKEW_DURATION`]. If `status` already reports `ClockSkew`, a restarted
    /// operator does not wait again.
    pub fn update(&mut self, members: &[MemberInfo], status: &KvClusterStatus, now: Instant) -> Vec<String> {
        let is_reported =
            find(&status.conditions, ConditionType::DEGRADED).is_some_and(|condition| condition.reason == Reason::CLOCK_SKEW.as_str());
        let start = if is_reported && self.0.is_empty() {
            now.checked_sub(MIN_SKEW_DURATION).unwrap_or(now)
        } else {
            now
        };
        let since = |member: &MemberInfo| {
            let previous = self.0.get(&member.name).copied();
            // Without a measurement, as during an election, keep the previous state.
            let since = member
                .clock_skew_ms
                .map_or(previous, |_| is_skewed(member).then(|| previous.unwrap_or(start)));
            Some((member.name.clone(), since?))
        };
        self.0 = members.iter().filter_map(since).collect();
        let persistent = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= MIN_SKEW_DURATION);
        persistent.map(|(pod, _)| pod.clone()).collect()
    }
}

/// Whether the leader currently measures a skew above the limit.
pub fn is_skewed(member: &MemberInfo) -> bool {
    member.clock_skew_ms.is_some_and(|skew| skew.unsigned_abs() > MAX_SKEW_MS)
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::Role;

    use super::*;
    use crate::cluster::fixtures::report;

    #[test]
    fn only_persistent_skew_is_reported() {
        let mut clocks = SkewedClocks::default();
        let start = Instant::now();
        let mut members = report(0, Role::Primary).members;
        let mut status = KvClusterStatus::default();
        for (second, skew, expected) in [
            (0, Some(-5_000), ""),
            (5, Some(900), ""),
            (10, Some(-5_000), ""),
            (20, Some(1_100), "prod-s0-1"),
            (21, None, "prod-s0-1"),
            (22, Some(0), ""),
        ] {
            members[1].clock_skew_ms = skew;
            assert_eq!(
                clocks.update(&members, &status, start + Duration::from_secs(second)).concat(),
                expected,
                "{second} s"
            );
        }
        let condition = "{type: Degraded, status: 'True', reason: ClockSkew, message: m, lastTransitionTime: '2026-01-01T00:00:00Z'}";
        status.conditions.push(serde_yaml::from_str(condition).unwrap());
        members[1].clock_skew_ms = Some(2_000);
        assert_eq!(
            SkewedClocks::default().update(&members, &status, start + MIN_SKEW_DURATION),
            ["prod-s0-1"],
            "a new operator"
        );
    }
}
