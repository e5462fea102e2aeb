//! The meters of a member's tenants. Only a tenant that exists gets one, which bounds their number.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::Instant;

use super::tenant::{Reading, TenantMeter};
use crate::{locked::Locked, state::TenantId};

/// The number of intervals in one span of the hot keys.
const SPAN_INTERVALS: u32 = 3;

pub struct MeterTable {
    /// By storage id, which is never reused.
    meters: Locked<BTreeMap<TenantId, Arc<TenantMeter>>>,
    count: Arc<AtomicUsize>,
    spans: Locked<SpanClock>,
}

struct SpanClock {
    /// The intervals that have ended in the current span.
    intervals: u32,
    current_start: Instant,
    previous_start: Instant,
}

impl Default for MeterTable {
    fn default() -> Self {
        MeterTable {
            meters: Locked::default(),
            count: Arc::default(),
            spans: Locked::new(SpanClock {
                intervals: 0,
                current_start: Instant::now(),
                previous_start: Instant::now(),
            }),
        }
    }
}

impl MeterTable {
    /// Returns the meter of the tenant with this storage id, which is created if necessary.
    pub fn meter(&self, tenant: TenantId) -> Arc<TenantMeter> {
        let mut meters = self.meters.lock();
        let new = || Arc::new(TenantMeter::new(Arc::clone(&self.count)));
        let meter = Arc::clone(meters.entry(tenant).or_insert_with(new));
        self.count.store(meters.len(), Relaxed);
        meter
    }

    /// Returns the span of time that the hot keys cover.
    pub fn hot_keys_duration(&self) -> Duration {
        self.spans.lock().previous_start.elapsed()
    }

    /// Visits each tenant that has been active in the current interval.
    pub fn read_interval(&self, mut visit: impl FnMut(TenantId, Reading)) {
        for (tenant, meter) in self.all() {
            if let Some(reading) = meter.read_interval() {
                visit(tenant, reading);
            }
        }
    }

    /// Like [`MeterTable::read_interval`], and starts the next interval. Removes the unused meters that are empty or have no tenant.
    pub fn end_interval(&self, exists: impl Fn(TenantId) -> bool, mut visit: impl FnMut(TenantId, Reading)) {
        let ends_span = self.spans.lock().end_interval();
        for (tenant, meter) in self.all() {
            if let Some(reading) = meter.end_interval() {
                visit(tenant, reading);
            }
            if ends_span {
                meter.end_span();
            }
        }

        let mut meters = self.meters.lock();
        meters.retain(|tenant, meter| Arc::strong_count(meter) > 1 || (exists(*tenant) && meter.has_data()));
        self.count.store(meters.len(), Relaxed);
    }

    /// Copies the table, so that a report does not hold its lock.
    fn all(&self) -> Vec<(TenantId, Arc<TenantMeter>)> {
        let meters = self.meters.lock();
        meters.iter().map(|(tenant, meter)| (*tenant, Arc::clone(meter))).collect()
    }
}

impl SpanClock {
    /// Returns whether the span ends too.
    fn end_interval(&mut self) -> bool {
        self.intervals = (self.intervals + 1) % SPAN_INTERVALS;
        if self.intervals == 0 {
            self.previous_start = std::mem::replace(&mut self.current_start, Instant::now());
        }
        self.intervals == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metering::{
        key::KeyAccess,
        slow_log::{OperationName, SLOW_THRESHOLD, SlowSample},
        tally::Tally,
    };

    fn make_busy(meter: &TenantMeter, requests: u64, key_bytes: usize) {
        for number in 0..requests {
            let key = format!("{number:0key_bytes$}");
            let tally = Tally {
                requests: 1,
                ..Tally::default()
            };
            let sample = SlowSample {
                operation: OperationName::Redis("GET"),
                key: Some(&key),
                address: None,
                bytes: 0,
                total: SLOW_THRESHOLD,
                compute: Duration::ZERO,
                commit: Duration::ZERO,
            };
            meter.record(tally, Some(SLOW_THRESHOLD));
            meter.count_key(|| Some((&key, KeyAccess::Read)));
            meter.record_slow("uid", "grant:web", sample, 1);
        }
    }

    #[test]
    fn ten_thousand_tenants_with_slow_requests_and_long_keys_take_at_most_16_mib() {
        for key_bytes in [32, 1_024] {
            let table = MeterTable::default();
            let measured = allocation_counter::measure(|| {
                (1..=10_000).for_each(|tenant| make_busy(&table.meter(TenantId(tenant)), 4, key_bytes));
                table.end_interval(|_| true, |_, _| {});
            });

            println!("{} bytes with keys of {key_bytes} bytes", measured.bytes_current);
            assert!(measured.bytes_current <= 16 << 20);
            assert_eq!(table.meter(TenantId(1)).slow_requests("uid").len(), 1);
        }
    }

    #[test]
    fn meter_is_removed_once_it_is_empty_or_its_tenant_is_deleted() {
        let table = MeterTable::default();
        (1..=3).for_each(|tenant| make_busy(&table.meter(TenantId(tenant)), 1, 8));
        table.meter(TenantId(2)).clear_slow_requests();

        let mut requests = 0;
        for _ in 0..2 * SPAN_INTERVALS {
            table.end_interval(|tenant| tenant != TenantId(3), |_, reading| requests += reading.cost.requests);
        }
        assert_eq!(requests, 3);
        assert_eq!(table.meters.lock().keys().collect::<Vec<_>>(), [&TenantId(1)]);
    }
}
