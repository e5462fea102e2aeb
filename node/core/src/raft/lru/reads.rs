//! Bounded in-memory record of when each cache key was last read.

use std::collections::HashMap;

use crate::{locked::Locked, state::TenantId};

/// Memory limit for the reads of one tenant.
const MAX_TENANT_BYTES: usize = 4 << 20;
/// Memory limit for the reads of all tenants.
const MAX_TOTAL_BYTES: usize = 64 << 20;
/// Memory per key in addition to its bytes: a slot in a half-empty table, and the allocation.
const KEY_OVERHEAD: usize = 80;

/// Limit on one tenant's reads that wait to be reported to the leader.
const MAX_TENANT_REPORT_BYTES: usize = 64 << 10;
/// Limit for all tenants. Reads above either limit are not reported.
const MAX_REPORT_BYTES: usize = 1 << 20;

/// Logical time of an access. Reads sort after the write of their revision, and by arrival among reads of the same revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AccessTime {
    revision: u64,
    order: u64,
}

impl AccessTime {
    /// The access time of the write at `revision`.
    pub(crate) fn written(revision: u64) -> Self {
        AccessTime { revision, order: 0 }
    }
}

/// A read, as reported to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadEvent {
    pub(crate) tenant: TenantId,
    pub(crate) key: String,
    /// Revision of the state that was read.
    pub(crate) revision: u64,
}

/// The recent reads known to one member.
#[derive(Default)]
pub(crate) struct ReadRecency(Locked<Reads>);

#[derive(Default)]
struct Reads {
    order: u64,
    tenants: HashMap<TenantId, Generations>,
    bytes: usize,
    unreported: HashMap<TenantId, ReadSet>,
    unreported_bytes: usize,
}

#[derive(Default)]
struct Generations {
    newer: ReadSet,
    older: ReadSet,
}

#[derive(Default)]
struct ReadSet {
    keys: HashMap<Box<str>, AccessTime>,
    bytes: usize,
}

impl ReadSet {
    /// Returns the number of bytes added.
    fn insert(&mut self, key: &str, used: AccessTime) -> usize {
        if let Some(last) = self.keys.get_mut(key) {
            *last = used.max(*last);
            return 0;
        }
        self.keys.insert(key.into(), used);
        let added = key.len() + KEY_OVERHEAD;
        self.bytes += added;
        added
    }
}

impl ReadRecency {
    /// Records a read at `revision`. With `report`, also queues it for the next request to the leader.
    pub(crate) fn record(&self, tenant: TenantId, key: &str, revision: u64, report: bool) {
        let mut reads = self.0.lock();
        reads.order += 1;
        let used = AccessTime {
            revision,
            order: reads.order,
        };
        reads.insert(tenant, key, used);
        if report {
            reads.queue_report(tenant, key, used);
        }
    }

    /// Returns `None` if no read of the key is remembered.
    pub(crate) fn last_read(&self, tenant: TenantId, key: &str) -> Option<AccessTime> {
        let reads = self.0.lock();
        let generations = reads.tenants.get(&tenant)?;
        generations.newer.keys.get(key).or_else(|| generations.older.keys.get(key)).copied()
    }

    pub(crate) fn has_unreported(&self) -> bool {
        self.0.lock().unreported_bytes > 0
    }

    /// Takes the reads to report to the leader, oldest first.
    pub(crate) fn take_unreported(&self) -> Vec<ReadEvent> {
        let unreported = {
            let mut reads = self.0.lock();
            reads.unreported_bytes = 0;
            std::mem::take(&mut reads.unreported)
        };
        let flatten = |(tenant, set): (TenantId, ReadSet)| set.keys.into_iter().map(move |(key, used)| (used, tenant, key));
        let mut unreported: Vec<_> = unreported.into_iter().flat_map(flatten).collect();
        unreported.sort_unstable_by_key(|(used, ..)| used.order);
        let read = |(used, tenant, key): (AccessTime, TenantId, Box<str>)| ReadEvent {
            tenant,
            key: key.into(),
            revision: used.revision,
        };
        unreported.into_iter().map(read).collect()
    }

    #[cfg(test)]
    fn bytes(&self) -> (usize, usize) {
        let reads = self.0.lock();
        (reads.bytes, reads.unreported_bytes)
    }
}

impl Reads {
    fn insert(&mut self, tenant: TenantId, key: &str, used: AccessTime) {
        let generations = self.tenants.entry(tenant).or_default();
        if generations.newer.bytes >= MAX_TENANT_BYTES / 2 {
            let newer = std::mem::take(&mut generations.newer);
            self.bytes -= std::mem::replace(&mut generations.older, newer).bytes;
        }
        self.bytes += generations.newer.insert(key, used);
        while self.bytes > MAX_TOTAL_BYTES && self.shrink() {}
    }

    /// Drops the older generation of the tenant that uses the most memory.
    fn shrink(&mut self) -> bool {
        let largest = self
            .tenants
            .iter()
            .max_by_key(|(_, generations)| generations.newer.bytes + generations.older.bytes);
        let Some(largest) = largest.map(|(tenant, _)| *tenant) else {
            return false;
        };
        let Some(generations) = self.tenants.get_mut(&largest) else {
            return false;
        };
        let newer = std::mem::take(&mut generations.newer);
        self.bytes -= std::mem::replace(&mut generations.older, newer).bytes;
        if generations.older.bytes == 0 {
            self.tenants.remove(&largest);
        }
        true
    }

    fn queue_report(&mut self, tenant: TenantId, key: &str, used: AccessTime) {
        let set = self.unreported.entry(tenant).or_default();
        if set.bytes < MAX_TENANT_REPORT_BYTES && self.unreported_bytes < MAX_REPORT_BYTES || set.keys.contains_key(key) {
            self.unreported_bytes += set.insert(key, used);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CACHE: TenantId = TenantId(1);

    #[test]
    fn reads_are_ordered_by_revision_then_arrival() {
        let recency = ReadRecency::default();
        recency.record(CACHE, "late", 7, false);
        recency.record(CACHE, "a", 5, false);
        recency.record(CACHE, "b", 5, false);
        let used = |key| recency.last_read(CACHE, key).unwrap();
        assert!(used("a") < used("b") && used("b") < used("late"));
        assert!(AccessTime::written(5) < used("a") && used("b") < AccessTime::written(6));
        recency.record(CACHE, "a", 5, false);
        assert!(used("b") < used("a"));
        recency.record(CACHE, "late", 1, false);
        assert!(used("a") < used("late"), "a read on a lagging member must not make a key older");
        assert_eq!(recency.last_read(TenantId(2), "a"), None);
    }

    #[test]
    fn memory_is_bounded_per_tenant_and_in_total() {
        let recency = ReadRecency::default();
        let long = |number: usize| format!("{number:02000}");
        for tenant in 1..=20 {
            for number in 0..3_000 {
                recency.record(TenantId(tenant), &long(number), 1, true);
                let (bytes, unreported) = recency.bytes();
                assert!(
                    bytes <= MAX_TOTAL_BYTES && unreported <= MAX_REPORT_BYTES + 2_100,
                    "{bytes} {unreported}"
                );
            }
            assert!(recency.last_read(TenantId(tenant), &long(2_999)).is_some());
            assert!(
                recency.last_read(TenantId(tenant), &long(0)).is_none(),
                "the oldest key exceeds the tenant's limit"
            );
        }
        // Reports are shared among tenants, and nothing is reported twice.
        let reported = recency.take_unreported();
        let tenants: std::collections::BTreeSet<_> = reported.iter().map(|read| read.tenant.0).collect();
        assert_eq!(tenants.len(), 16, "the report limit fits 16 tenants");
        assert!(recency.take_unreported().is_empty() && !recency.has_unreported());
    }

    #[test]
    fn reads_survive_heavy_traffic_from_another_tenant() {
        let recency = ReadRecency::default();
        let key = |number: usize| format!("users/{number:08}");
        for number in 0..10_000 {
            recency.record(CACHE, &key(number), 1, false);
        }
        for number in 0..100_000 {
            recency.record(TenantId(2), &key(number), 1, false);
        }
        assert!((0..10_000).all(|number| recency.last_read(CACHE, &key(number)).is_some()));
    }
}
