//! Voters whose clock is wrong.
//!
//! In: the leader's report, look after look. Out: the pods whose clock has been off for [`LASTING`]. Absent: what follows from it: a leader
//! with a wrong clock hands over by itself.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kvfleet_api::admin::MemberStanding;
use kvfleet_crds::{
    KvClusterStatus,
    conditions::{ConditionType, Reason, find},
};

/// The largest distance from the voters' median clock, milliseconds: twice the skew at which a leader hands over.
const MOST_SKEW_MS: u64 = 1_000;
/// A frame that was held up makes its sender's clock look late, until the next one comes.
const LASTING: Duration = Duration::from_secs(10);

/// Since when the clock of each pod has been off.
#[derive(Default)]
pub struct SkewedClocks(BTreeMap<String, Instant>);

impl SkewedClocks {
    /// The pods whose clock has been off for [`LASTING`]. If `status` already says ClockSkew, a restarted operator does not wait again.
    pub fn note(&mut self, members: &[MemberStanding], status: &KvClusterStatus, now: Instant) -> Vec<String> {
        let is_told = find(&status.conditions, ConditionType::DEGRADED).is_some_and(|told| told.reason == Reason::CLOCK_SKEW.as_str());
        let begun = now.checked_sub(LASTING).filter(|_| is_told && self.0.is_empty()).unwrap_or(now);
        let since = |member: &MemberStanding| {
            let known = self.0.get(&member.name).copied();
            // Without a reading, as in an election, nothing is known to have changed.
            let since = member
                .clock_skew_ms
                .map_or(known, |_| is_skewed(member).then(|| known.unwrap_or(begun)));
            Some((member.name.clone(), since?))
        };
        self.0 = members.iter().filter_map(since).collect();
        let lasting = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= LASTING);
        lasting.map(|(pod, _)| pod.clone()).collect()
    }
}

/// Whether the leader finds its clock off at this moment.
pub fn is_skewed(member: &MemberStanding) -> bool {
    member.clock_skew_ms.is_some_and(|skew| skew.unsigned_abs() > MOST_SKEW_MS)
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::Role;

    use super::*;
    use crate::cluster::fixtures::report;

    #[test]
    fn a_clock_is_skewed_when_it_stays_off() {
        let (mut clocks, begun, mut members) = (SkewedClocks::default(), Instant::now(), report(0, Role::Primary).members);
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
                clocks.note(&members, &status, begun + Duration::from_secs(second)).concat(),
                expected,
                "{second} s"
            );
        }
        let told = "{type: Degraded, status: 'True', reason: ClockSkew, message: m, lastTransitionTime: '2026-01-01T00:00:00Z'}";
        status.conditions.push(serde_yaml::from_str(told).unwrap());
        members[1].clock_skew_ms = Some(2_000);
        assert_eq!(
            SkewedClocks::default().note(&members, &status, begun + LASTING),
            ["prod-s0-1"],
            "a new operator"
        );
    }
}
