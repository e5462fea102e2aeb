//! Pending range deletes and the records that they hide. `maintenance::range` removes those records.
//!
//! A range delete is a single entry that reads no records, however many match. From then on, a record is absent if its key has the prefix
//! and its revision is lower than that of the range delete. Later writes have higher revisions, so they are neither hidden nor removed.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::state::codec::{DecodeError, fields, numbered::message};
use crate::state::tenants::TenantId;

/// Maximum pending range deletes per tenant. Every read and write of the tenant checks all of them.
pub const MAX_PENDING: usize = 16;

/// A range delete whose records have not all been removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RangeDelete {
    /// The revision of the range delete. Only older records are hidden.
    pub(crate) revision: u64,
    pub(crate) prefix: String,
    /// The time of the deletion, in Unix milliseconds. Records that had expired by then count as expired, not deleted.
    pub(crate) at_ms: u64,
    /// No hidden record precedes this key.
    pub(crate) next: String,
    /// Number of records removed so far.
    pub(crate) deleted: u64,
}

message!(RangeDelete {
    1 = revision,
    2 = prefix,
    3 = at_ms,
    4 = next,
    5 = deleted,
});

impl RangeDelete {
    pub(crate) fn hides(&self, key: &str, revision: u64) -> bool {
        revision < self.revision && key.starts_with(&self.prefix)
    }

    pub(crate) fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    pub(crate) fn decode(row: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a range delete", row)
    }
}

/// The progress of a range delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeProgress {
    /// The revision of the range delete.
    pub revision: u64,
    /// Number of records removed so far.
    pub deleted: u64,
    /// Whether hidden records may remain.
    pub more: bool,
}

message!(RangeProgress {
    1 = revision,
    2 = deleted,
    3 = more,
});

/// The pending range deletes of all tenants. Almost always empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct RangeDeletes {
    /// Oldest first. No list is empty.
    pending: BTreeMap<TenantId, Vec<RangeDelete>>,
}

impl RangeDeletes {
    /// Returns a tenant's range deletes, oldest first.
    pub(crate) fn of(&self, tenant: TenantId) -> &[RangeDelete] {
        self.pending.get(&tenant).map_or(&[], Vec::as_slice)
    }

    /// Returns the oldest range delete that hides this record, if any.
    pub(crate) fn hiding(&self, tenant: TenantId, key: &str, revision: u64) -> Option<&RangeDelete> {
        self.of(tenant).iter().find(|range| range.hides(key, revision))
    }

    /// Inserts or updates a range delete.
    pub(crate) fn insert(&mut self, tenant: TenantId, range: RangeDelete) {
        let pending = self.pending.entry(tenant).or_default();
        match pending.binary_search_by_key(&range.revision, |existing| existing.revision) {
            Ok(index) => {
                if let Some(existing) = pending.get_mut(index) {
                    *existing = range;
                }
            }
            Err(index) => pending.insert(index, range),
        }
    }

    pub(crate) fn remove(&mut self, tenant: TenantId, revision: u64) {
        if let Some(pending) = self.pending.get_mut(&tenant) {
            pending.retain(|range| range.revision != revision);
            if pending.is_empty() {
                self.pending.remove(&tenant);
            }
        }
    }

    /// Returns the range delete with this revision, or `None` if it has finished.
    pub(crate) fn get(&self, tenant: TenantId, revision: u64) -> Option<&RangeDelete> {
        self.of(tenant).iter().find(|range| range.revision == revision)
    }

    /// Returns the next tenant after `last` with a range delete at or before `until_ms`, for round-robin reaping.
    pub(crate) fn tenant_after(&self, last: Option<TenantId>, until_ms: u64) -> Option<TenantId> {
        let is_due = |pending: &Vec<RangeDelete>| pending.first().is_some_and(|range| range.at_ms <= until_ms);
        let mut tenants = self
            .pending
            .iter()
            .filter(|(tenant, pending)| Some(**tenant) > last && is_due(pending));
        tenants.next().map(|(tenant, _)| *tenant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(revision: u64, prefix: &str) -> RangeDelete {
        RangeDelete {
            revision,
            prefix: prefix.to_owned(),
            at_ms: 0,
            next: prefix.to_owned(),
            deleted: 0,
        }
    }

    #[test]
    fn hides_only_older_records_with_the_prefix() {
        let mut ranges = RangeDeletes::default();
        let tenant = TenantId(7);
        ranges.insert(tenant, range(20, "a/b"));
        ranges.insert(tenant, range(10, "a/"));
        let hidden_by = |key, revision| ranges.hiding(tenant, key, revision).map(|range| range.revision);
        assert_eq!(hidden_by("a/x", 9), Some(10));
        assert_eq!(hidden_by("a/x", 10), None);
        assert_eq!(hidden_by("a/b", 9), Some(10), "the oldest matching range delete");
        assert_eq!(hidden_by("a/b", 19), Some(20));
        assert_eq!(hidden_by("a", 1), None);
        assert!(ranges.hiding(TenantId(8), "a/x", 1).is_none());
        ranges.remove(tenant, 10);
        assert_eq!(ranges.of(tenant), [range(20, "a/b")]);
        ranges.remove(tenant, 20);
        assert_eq!(ranges.tenant_after(None, 0), None);
    }

    #[test]
    fn due_tenants_are_visited_in_order() {
        let mut ranges = RangeDeletes::default();
        for tenant in [3, 5] {
            ranges.insert(TenantId(tenant), range(1, ""));
        }
        let newer = RangeDelete { at_ms: 1, ..range(1, "") };
        ranges.insert(TenantId(4), newer);
        let after = |last: Option<u32>| ranges.tenant_after(last.map(TenantId), 0).map(|tenant| tenant.0);
        assert_eq!([after(None), after(Some(3)), after(Some(5))], [Some(3), Some(5), None]);
    }
}
