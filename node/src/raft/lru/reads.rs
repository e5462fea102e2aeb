//! What was read last, and when. Absent: which records are cold (`pool`).

#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::state::TenantId;

/// Reads of one tenant that are remembered, bytes …
const TENANT_BYTES: usize = 4 << 20;
/// … and of all tenants together.
const MEMBER_BYTES: usize = 64 << 20;
/// What a key takes beside its own bytes: its place in a table that is half empty, and the allocation.
const BESIDE: usize = 80;

/// Reads that the leader has not been told of, bytes: of one tenant …
const UNTOLD_TENANT_BYTES: usize = 64 << 10;
/// … and of all together. What comes above it until the next call is not told.
const UNTOLD_BYTES: usize = 1 << 20;

/// When a record was used: after the write of a revision, and among reads of the same state in the order in which they came.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Used {
    revision: u64,
    order: u64,
}

impl Used {
    /// By the write of this revision.
    pub(crate) fn written(revision: u64) -> Self {
        Used { revision, order: 0 }
    }
}

/// A read, as the leader is told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) tenant: TenantId,
    pub(crate) key: String,
    /// Of the state that was read.
    pub(crate) revision: u64,
}

/// The reads that one member remembers.
#[derive(Default)]
pub(crate) struct Recency(Mutex<Reads>);

#[derive(Default)]
struct Reads {
    order: u64,
    tenants: HashMap<TenantId, Halves>,
    bytes: usize,
    untold: HashMap<TenantId, Half>,
    untold_bytes: usize,
}

#[derive(Default)]
struct Halves {
    newer: Half,
    older: Half,
}

#[derive(Default)]
struct Half {
    keys: HashMap<Box<str>, Used>,
    bytes: usize,
}

impl Half {
    /// Answers how many bytes that has taken.
    fn note(&mut self, key: &str, used: Used) -> usize {
        if let Some(known) = self.keys.get_mut(key) {
            *known = used.max(*known);
            return 0;
        }
        self.keys.insert(key.into(), used);
        let taken = key.len() + BESIDE;
        self.bytes += taken;
        taken
    }
}

impl Recency {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a record was read in the state of this revision. `tell` keeps it for the next call to the leader, too.
    pub(crate) fn read(&self, tenant: TenantId, key: &str, revision: u64, tell: bool) {
        let mut reads = self.reads();
        reads.order += 1;
        let used = Used {
            revision,
            order: reads.order,
        };
        reads.note(tenant, key, used);
        if tell {
            reads.keep(tenant, key, used);
        }
    }

    /// When the record was read last; none when that is not known.
    pub(crate) fn last_read(&self, tenant: TenantId, key: &str) -> Option<Used> {
        let reads = self.reads();
        let halves = reads.tenants.get(&tenant)?;
        halves.newer.keys.get(key).or_else(|| halves.older.keys.get(key)).copied()
    }

    /// Whether the leader is to be told anything.
    pub(crate) fn has_untold(&self) -> bool {
        self.reads().untold_bytes > 0
    }

    /// What the leader is to be told, oldest first, once.
    pub(crate) fn untold(&self) -> Vec<Read> {
        let untold = {
            let mut reads = self.reads();
            reads.untold_bytes = 0;
            std::mem::take(&mut reads.untold)
        };
        let each = |(tenant, half): (TenantId, Half)| half.keys.into_iter().map(move |(key, used)| (used, tenant, key));
        let mut untold: Vec<_> = untold.into_iter().flat_map(each).collect();
        untold.sort_unstable_by_key(|(used, ..)| used.order);
        let read = |(used, tenant, key): (Used, TenantId, Box<str>)| Read {
            tenant,
            key: key.into(),
            revision: used.revision,
        };
        untold.into_iter().map(read).collect()
    }

    #[cfg(test)]
    fn bytes(&self) -> (usize, usize) {
        let reads = self.reads();
        (reads.bytes, reads.untold_bytes)
    }
}

impl Reads {
    fn note(&mut self, tenant: TenantId, key: &str, used: Used) {
        let halves = self.tenants.entry(tenant).or_default();
        if halves.newer.bytes >= TENANT_BYTES / 2 {
            let newer = std::mem::take(&mut halves.newer);
            self.bytes -= std::mem::replace(&mut halves.older, newer).bytes;
        }
        self.bytes += halves.newer.note(key, used);
        while self.bytes > MEMBER_BYTES && self.shrink() {}
    }

    /// Forgets the older half of the tenant that has most.
    fn shrink(&mut self) -> bool {
        let largest = self
            .tenants
            .iter()
            .max_by_key(|(_, halves)| halves.newer.bytes + halves.older.bytes);
        let Some(largest) = largest.map(|(tenant, _)| *tenant) else {
            return false;
        };
        let Some(halves) = self.tenants.get_mut(&largest) else {
            return false;
        };
        let newer = std::mem::take(&mut halves.newer);
        self.bytes -= std::mem::replace(&mut halves.older, newer).bytes;
        if halves.older.bytes == 0 {
            self.tenants.remove(&largest);
        }
        true
    }

    fn keep(&mut self, tenant: TenantId, key: &str, used: Used) {
        let half = self.untold.entry(tenant).or_default();
        if half.bytes < UNTOLD_TENANT_BYTES && self.untold_bytes < UNTOLD_BYTES || half.keys.contains_key(key) {
            self.untold_bytes += half.note(key, used);
        }
    }
}
