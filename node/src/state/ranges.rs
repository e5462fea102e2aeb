//! Range deletes that are not finished: which records they hide.
//!
//! A range delete is one entry that reads no record, however many there are: from then on a record is absent if its key begins with the
//! prefix and its revision is below that of the range delete. Whatever is written later has a higher one, so it is neither hidden nor
//! removed. In: range deletes, as their rows are. Out: whether a record is hidden. Absent: removing what is hidden (`maintenance::range`).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    codec::{DecodeError, fields, numbered::message},
    tenants::TenantId,
};

/// How many a tenant may have at a time: each read and write of it looks at all of them.
pub(super) const MAX_PENDING: usize = 16;

/// A range delete whose records are not all removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RangeDelete {
    /// The revision that it took. It hides what is older.
    pub(super) revision: u64,
    /// It hides keys that begin with this.
    pub(super) prefix: String,
    /// When it was done, Unix milliseconds: what had expired by then has expired, and was not deleted.
    pub(super) at_ms: u64,
    /// No record that it hides lies before this key.
    pub(super) next: String,
    /// How many records it has deleted that are removed.
    pub(super) deleted: u64,
}

message!(RangeDelete {
    1 = revision,
    2 = prefix,
    3 = at_ms,
    4 = next,
    5 = deleted,
});

impl RangeDelete {
    /// Whether it hides the record with this key and this revision.
    pub(super) fn hides(&self, key: &str, revision: u64) -> bool {
        revision < self.revision && key.starts_with(&self.prefix)
    }

    pub(super) fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    pub(super) fn decode(row: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a range delete", row)
    }
}

/// How far a range delete has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeProgress {
    /// The revision that it took.
    pub revision: u64,
    /// How many records it has deleted that are removed.
    pub deleted: u64,
    /// Whether there may be others, which are hidden.
    pub more: bool,
}

message!(RangeProgress {
    1 = revision,
    2 = deleted,
    3 = more,
});

/// Those of all tenants. Nearly always there is none.
#[derive(Clone, Debug, Default)]
pub(super) struct RangeDeletes {
    /// The oldest first; no list is empty.
    pending: BTreeMap<TenantId, Vec<RangeDelete>>,
}

impl RangeDeletes {
    /// Those of a tenant, the oldest first.
    pub(super) fn of(&self, tenant: TenantId) -> &[RangeDelete] {
        self.pending.get(&tenant).map_or(&[], Vec::as_slice)
    }

    /// The first that hid a record; none when readers see it, unless it has expired.
    pub(super) fn hiding(&self, tenant: TenantId, key: &str, revision: u64) -> Option<&RangeDelete> {
        self.of(tenant).iter().find(|range| range.hides(key, revision))
    }

    /// Adds one, or puts it in the place of itself.
    pub(super) fn insert(&mut self, tenant: TenantId, range: RangeDelete) {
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

    /// Takes one away that hides nothing any more.
    pub(super) fn remove(&mut self, tenant: TenantId, revision: u64) {
        if let Some(pending) = self.pending.get_mut(&tenant) {
            pending.retain(|range| range.revision != revision);
            if pending.is_empty() {
                self.pending.remove(&tenant);
            }
        }
    }

    /// One of them; none when it is finished.
    pub(super) fn get(&self, tenant: TenantId, revision: u64) -> Option<&RangeDelete> {
        self.of(tenant).iter().find(|range| range.revision == revision)
    }

    /// The next tenant behind this one that has any of this moment or before, so that each has its turn.
    pub(super) fn tenant_after(&self, last: Option<TenantId>, until_ms: u64) -> Option<TenantId> {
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
        let (mut ranges, tenant) = (RangeDeletes::default(), TenantId(7));
        ranges.insert(tenant, range(20, "a/b"));
        ranges.insert(tenant, range(10, "a/"));
        let hidden_by = |key, revision| ranges.hiding(tenant, key, revision).map(|range| range.revision);
        assert_eq!(hidden_by("a/x", 9), Some(10));
        assert_eq!(hidden_by("a/x", 10), None);
        assert_eq!(hidden_by("a/b", 9), Some(10), "the first that hid it");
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
