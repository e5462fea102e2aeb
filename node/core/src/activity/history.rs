//! The last intervals and minutes of a member.

use std::{collections::VecDeque, time::Duration};

use kvfleet_api::activity::Period;

use super::interval::{Boundary, CostRanking, Interval, to_period};

pub(super) const INTERVAL: Duration = Duration::from_secs(10);
const INTERVALS_PER_MINUTE: usize = 6;
/// The recent period has this many complete intervals, and the current one.
const RECENT_INTERVALS: usize = 2;
const RECENT_TENANTS: usize = 50;
/// The current minute makes 15.
const COMPLETE_MINUTES: usize = 14;
const MINUTE_TENANTS: usize = 20;

pub(super) struct History {
    /// The start of the current interval.
    start: Boundary,
    /// The last complete intervals, oldest first.
    intervals: VecDeque<Interval>,
    /// The number of them that belong to the current minute.
    in_current_minute: usize,
    minutes: VecDeque<Period>,
}

impl History {
    pub(super) fn new(start: Boundary) -> Self {
        History {
            start,
            intervals: VecDeque::new(),
            in_current_minute: 0,
            minutes: VecDeque::new(),
        }
    }

    /// Ends the current interval, and with every sixth the current minute.
    pub(super) fn end_interval(&mut self, end: Boundary, costs: CostRanking) {
        if self.intervals.len() == INTERVALS_PER_MINUTE {
            self.intervals.pop_front();
        }
        let start = std::mem::replace(&mut self.start, end.clone());
        self.intervals.push_back(Interval { start, end, costs });

        self.in_current_minute = (self.in_current_minute + 1) % INTERVALS_PER_MINUTE;
        if self.in_current_minute == 0 {
            if self.minutes.len() == COMPLETE_MINUTES {
                self.minutes.pop_front();
            }
            let intervals: Vec<_> = self.intervals.iter().collect();
            self.minutes.push_back(to_period(&intervals, MINUTE_TENANTS));
        }
    }

    /// Returns the recent period and the minutes. Takes the costs of the current interval until `now`.
    pub(super) fn periods(&self, now: Boundary, costs: CostRanking) -> (Period, Vec<Period>) {
        let current = Interval {
            start: self.start.clone(),
            end: now,
            costs,
        };
        let until_now = |complete: usize, max_tenants| {
            let earlier = self.intervals.iter().skip(self.intervals.len().saturating_sub(complete));
            to_period(&earlier.chain([&current]).collect::<Vec<_>>(), max_tenants)
        };

        let minutes = self
            .minutes
            .iter()
            .cloned()
            .chain([until_now(self.in_current_minute, MINUTE_TENANTS)]);
        (until_now(RECENT_INTERVALS, RECENT_TENANTS), minutes.collect())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvfleet_api::tenant::TenantLimits;
    use tokio::time::Instant;

    use super::*;
    use crate::{
        app::tests::TestMember,
        metering::tenant::Reading,
        state::{Tenant, TenantId},
        telemetry::signals::SignalSample,
    };

    /// Returns an interval in which tenant `n` of 300 has one request of `n` microseconds.
    fn costs(template: &Tenant) -> CostRanking {
        let mut costs = CostRanking::default();
        for number in 1..=300 {
            let mut tenant = template.clone();
            tenant.id = TenantId(number);
            tenant.name = number.to_string();
            let mut reading = Reading::default();
            reading.cost.requests = 1;
            reading.cost.cpu_us = number.into();
            costs.add(Some(Arc::new(tenant)), reading);
        }
        costs.finish()
    }

    #[tokio::test]
    async fn periods_list_the_costliest_tenants_and_lose_no_request() {
        let member = TestMember::start().await;
        member.tenant("acme", 1, TenantLimits::default()).await;
        let template = member.app.latest_view().tenant("acme").unwrap();
        let start = Instant::now();
        let boundary = |seconds: u64| Boundary {
            at: start + Duration::from_secs(seconds),
            unix_ms: seconds * 1_000,
            signals: SignalSample::default(),
        };

        // 20 minutes and one interval are complete.
        let mut history = History::new(boundary(0));
        (1..=121).for_each(|number| history.end_interval(boundary(10 * number), costs(&template)));
        let (recent, minutes) = history.periods(boundary(1_215), costs(&template));

        let summary = |period: &Period| {
            assert_eq!(period.tenants[0].tenant.name.as_deref(), Some("300"));
            let listed: u64 = period.tenants.iter().map(|tenant| tenant.cost.requests).sum();
            (
                period.end_ms,
                period.duration_ms,
                period.tenants.len(),
                listed + period.others.requests,
            )
        };
        assert_eq!(summary(&recent), (1_215_000, 25_000, RECENT_TENANTS, 900));
        assert_eq!(minutes.len(), 15);
        assert_eq!(summary(&minutes[0]), (420_000, 60_000, MINUTE_TENANTS, 1_800));
        assert_eq!(summary(&minutes[14]), (1_215_000, 15_000, MINUTE_TENANTS, 600));
    }
}
