//! What range deletes have left to remove. In: a view. Out: which records one hides, how many, and whose turn it is to have some removed.
//! Absent: the removal (`maintenance::range`). Every look is bounded, and blocks.

use super::View;
use crate::{
    state::{keys, record::Header, tenants::TenantId},
    storage::{Direction, Keyspace, StoreError},
};

/// How many records one look passes: some 10 ms.
const MAX_SCAN_ROWS: usize = 10_000;

/// Records that a range delete hides: as many as one `ReapRange` takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HiddenKeys {
    /// The revision that the range delete took.
    pub revision: u64,
    /// Their keys.
    pub keys: Vec<String>,
    /// From where on there may be others; none when there are none.
    pub next: Option<String>,
}

impl HiddenKeys {
    /// How long the keys are together.
    pub fn bytes(&self) -> u64 {
        self.keys.iter().map(|key| key.len() as u64).sum()
    }
}

/// What a range delete has left to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeBacklog {
    /// Records that are hidden and there.
    pub records: u64,
    /// Whether there may be more than these.
    pub more: bool,
}

impl View {
    /// Up to so many records that a range delete of this tenant hides: the one that took this revision, or the oldest. None when it is finished.
    ///
    /// # Errors
    /// Those of the store.
    pub fn hidden_keys(&self, tenant: TenantId, revision: Option<u64>, max_keys: usize) -> Result<Option<HiddenKeys>, StoreError> {
        let ranges = &self.tables.ranges;
        let range = revision.map_or_else(|| ranges.of(tenant).first(), |revision| ranges.get(tenant, revision));
        let Some(range) = range else { return Ok(None) };
        let mut keys = Vec::new();
        let next = self.walk(tenant, (&range.prefix, &range.next), |key, header| {
            let is_hidden = range.hides(key, header.revision);
            let proceed = !is_hidden || keys.len() < max_keys;
            if is_hidden && proceed {
                keys.push(key.to_owned());
            }
            proceed
        })?;
        let revision = range.revision;
        Ok(Some(HiddenKeys { revision, keys, next }))
    }

    /// What the range delete that took this revision has left to remove: nothing once it is finished, or if there was none. Counts up to 10,000.
    ///
    /// # Errors
    /// Those of the store.
    pub fn range_backlog(&self, tenant: TenantId, revision: u64) -> Result<RangeBacklog, StoreError> {
        let mut records = 0;
        let Some(range) = self.tables.ranges.get(tenant, revision) else {
            return Ok(RangeBacklog { records, more: false });
        };
        let next = self.walk(tenant, (&range.prefix, &range.next), |key, header| {
            records += u64::from(range.hides(key, header.revision));
            true
        })?;
        let more = next.is_some();
        Ok(RangeBacklog { records, more })
    }

    /// Whether readers see a record whose key begins so; also true when that is not known after 10,000 that they do not see.
    ///
    /// # Errors
    /// Those of the store.
    pub fn may_have_prefix(&self, tenant: TenantId, prefix: &str, now_ms: u64) -> Result<bool, StoreError> {
        let now_ms = self.effective_time(now_ms);
        let absent = |key: &str, header: &Header| header.is_expired(now_ms) || self.is_hidden(tenant, key, header);
        Ok(self.walk(tenant, (prefix, prefix), absent)?.is_some())
    }

    /// Passes the records whose keys begin with a prefix, from a key on, while `goes_on` says so. Answers at which it stopped; none at the end.
    pub(super) fn walk(
        &self,
        tenant: TenantId,
        (prefix, from): (&str, &str),
        mut visit: impl FnMut(&str, &Header) -> bool,
    ) -> Result<Option<String>, StoreError> {
        let rows = keys::records_with_prefix(tenant, prefix, from);
        for (scanned, row) in self.reader.range(Keyspace::Records, rows, Direction::Ascending).enumerate() {
            let (row, header) = row?;
            let (_, key) = keys::parse_record(&row)?;
            let header = Header::decode(&header).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
            if scanned == MAX_SCAN_ROWS || !visit(key, &header) {
                return Ok(Some(key.to_owned()));
            }
        }
        Ok(None)
    }

    /// Whether range deletes of this tenant hide records that take room still. From memory.
    pub fn hides_records(&self, tenant: TenantId) -> bool {
        !self.tables.ranges.of(tenant).is_empty()
    }

    /// The next tenant behind this one whose range deletes of this moment or before are not finished. From memory.
    pub fn reap_range_due(&self, last: Option<TenantId>, until_ms: u64) -> Option<TenantId> {
        self.tables.ranges.tenant_after(last, until_ms)
    }
}
