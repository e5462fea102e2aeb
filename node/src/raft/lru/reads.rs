//! What was read last, and when. Absent: which records are cold (`pool`).

#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::state::TenantId;

/// Reads of one tenant that are remembered, bytes …
const MAX_TENANT_BYTES: usize = 4 << 20;
/// … and of all tenants together.
const MAX_TOTAL_BYTES: usize = 64 << 20;
/// What a key takes beside its own bytes: its place in a table that is half empty, and the allocation.
const KEY_OVERHEAD: usize = 80;

/// Reads that the leader has not been told of, bytes: of one tenant …
const MAX_TENANT_REPORT_BYTES: usize = 64 << 10;
/// … and of all together. What comes above it until the next call is not told.
const MAX_REPORT_BYTES: usize = 1 << 20;

/// When a record was used: after the write of a revision, and among reads of the same state in the order in which they came.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AccessTime {
    revision: u64,
    order: u64,
}

impl AccessTime {
    /// By the write of this revision.
    pub(crate) fn written(revision: u64) -> Self {
        AccessTime { revision, order: 0 }
    }
}

/// A read, as the leader is told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadEvent {
    pub(crate) tenant: TenantId,
    pub(crate) key: String,
    /// Of the state that was read.
    pub(crate) revision: u64,
}

/// The reads that one member remembers.
#[derive(Default)]
pub(crate) struct ReadRecency(Mutex<Reads>);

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
    /// Answers how many bytes that has taken.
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
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a record was read in the state of this revision. `tell` keeps it for the next call to the leader, too.
    pub(crate) fn record(&self, tenant: TenantId, key: &str, revision: u64, report: bool) {
        let mut reads = self.reads();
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

    /// When the record was read last; none when that is not known.
    pub(crate) fn last_read(&self, tenant: TenantId, key: &str) -> Option<AccessTime> {
        let reads = self.reads();
        let generations = reads.tenants.get(&tenant)?;
        generations.newer.keys.get(key).or_else(|| generations.older.keys.get(key)).copied()
    }

    /// Whether the leader is to be told anything.
    pub(crate) fn has_unreported(&self) -> bool {
        self.reads().unreported_bytes > 0
    }

    /// What the leader is to be told, oldest first, once.
    pub(crate) fn take_unreported(&self) -> Vec<ReadEvent> {
        let unreported = {
            let mut reads = self.reads();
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
        let reads = self.reads();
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

    /// Forgets the older half of the tenant that has most.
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
