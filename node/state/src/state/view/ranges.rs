//! Finds the records that pending range deletes hide, for `maintenance::range` to remove. Every scan is bounded and blocks.

use super::View;
use crate::{
    state::{
        rows::{keys, pages::FIRST_CLIENT_KEY, record::Header},
        tenants::TenantId,
    },
    storage::{Direction, Keyspace, StoreError},
};

/// Limit on records per scan: about 10 ms.
const MAX_SCAN_ROWS: usize = 10_000;

/// Records hidden by a range delete, up to the limit of one `ReapRange`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HiddenKeys {
    /// The revision of the range delete.
    pub revision: u64,
    pub keys: Vec<String>,
    /// The key to resume from, or `None` if no hidden records remain.
    pub next: Option<String>,
}

impl HiddenKeys {
    /// Returns the total size of the keys.
    pub fn bytes(&self) -> u64 {
        self.keys.iter().map(|key| key.len() as u64).sum()
    }
}

/// The records that a range delete has yet to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeBacklog {
    pub records: u64,
    /// Whether there may be more than `records`.
    pub more: bool,
}

impl View {
    /// Returns up to `max_keys` records hidden by the range delete at `revision`, or by the tenant's oldest one. Returns `None` if it has
    /// finished.
    pub fn hidden_keys(&self, tenant: TenantId, revision: Option<u64>, max_keys: usize) -> Result<Option<HiddenKeys>, StoreError> {
        let ranges = &self.tables.ranges;
        let range = revision.map_or_else(|| ranges.of(tenant).first(), |revision| ranges.get(tenant, revision));
        let Some(range) = range else { return Ok(None) };
        let mut keys = Vec::new();
        let next = self.walk(tenant, &range.prefix, &range.next, |key, header| {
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

    /// Counts up to 10,000 records that the range delete at `revision` has yet to remove. The count is 0 if it has finished or never
    /// existed.
    pub fn range_backlog(&self, tenant: TenantId, revision: u64) -> Result<RangeBacklog, StoreError> {
        let mut records = 0;
        let Some(range) = self.tables.ranges.get(tenant, revision) else {
            return Ok(RangeBacklog { records, more: false });
        };
        let next = self.walk(tenant, &range.prefix, &range.next, |key, header| {
            records += u64::from(range.hides(key, header.revision));
            true
        })?;
        let more = next.is_some();
        Ok(RangeBacklog { records, more })
    }

    /// Whether a visible record has this prefix. Also true if the scan gives up after 10,000 invisible records.
    pub fn may_have_prefix(&self, tenant: TenantId, prefix: &str, now_ms: u64) -> Result<bool, StoreError> {
        let now_ms = self.effective_time(now_ms);
        let absent = |key: &str, header: &Header| header.is_expired(now_ms) || self.is_hidden(tenant, key, header);
        Ok(self.walk(tenant, prefix, prefix, absent)?.is_some())
    }

    /// Visits the records with `prefix`, starting at `from`, until `visit` returns `false` or the scan limit is reached. Returns the key at
    /// which it stopped, or `None` at the end. Skips internal keys.
    pub(super) fn walk(
        &self,
        tenant: TenantId,
        prefix: &str,
        from: &str,
        mut visit: impl FnMut(&str, &Header) -> bool,
    ) -> Result<Option<String>, StoreError> {
        let rows = keys::records_with_prefix(tenant, prefix, from.max(FIRST_CLIENT_KEY));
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

    /// Whether the tenant has pending range deletes, whose records still use quota. No I/O.
    pub fn hides_records(&self, tenant: TenantId) -> bool {
        !self.tables.ranges.of(tenant).is_empty()
    }

    /// Returns the next tenant after `last` with a pending range delete at or before `until_ms`. No I/O.
    pub fn reap_range_due(&self, last: Option<TenantId>, until_ms: u64) -> Option<TenantId> {
        self.tables.ranges.tenant_after(last, until_ms)
    }
}
