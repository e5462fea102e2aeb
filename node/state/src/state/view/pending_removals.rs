//! Finds the records that reads no longer see, but whose removal is not yet in the change history. A range delete hides them, or they
//! have expired.

use super::View;
use crate::{
    state::{
        change::ChangeKind,
        rows::{keys, meta::decode_number, pages::is_internal_key},
        tenants::TenantId,
    },
    storage::{Direction, Keyspace, StoreError},
};

/// Limit on rows of the expiry index per step: about 10 ms.
const MAX_SCAN_ROWS: usize = 10_000;
/// Approximate limit on the size of a step's removals.
const MAX_STEP_BYTES: usize = 16 << 10;
/// Approximate size of a removal without its key.
const REMOVAL_BYTES: usize = 96;

/// An invisible record that is still stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRemoval {
    pub key: String,
    /// The revision of the record.
    pub revision: u64,
    pub kind: ChangeKind,
}

/// A part of one view to search for pending removals.
#[derive(Clone, Debug)]
pub struct RemovalSearch {
    prefix: String,
    cursor: Cursor,
}

#[derive(Clone, Debug)]
enum Cursor {
    /// The records, from this key on.
    Hidden(String),
    /// The expiry index, from this row on.
    Expired(Vec<u8>),
}

/// The result of one step of a search.
#[derive(Default)]
pub struct PendingRemovals {
    pub removals: Vec<PendingRemoval>,
    /// The remainder of the search.
    pub rest: Option<RemovalSearch>,
    bytes: usize,
}

impl PendingRemovals {
    fn push(&mut self, key: &str, revision: u64, kind: ChangeKind) {
        self.bytes += key.len() + REMOVAL_BYTES;
        let key = key.to_owned();
        self.removals.push(PendingRemoval { key, revision, kind });
    }

    fn is_full(&self) -> bool {
        self.bytes >= MAX_STEP_BYTES
    }
}

impl View {
    /// Returns the searches that find the records under `prefix` which have become invisible since an earlier view. That view had the
    /// revision `since` and the clock `since_ms`. The result is usually empty. No I/O.
    pub fn removal_searches(&self, tenant: TenantId, prefix: &str, since: u64, since_ms: u64) -> Vec<RemovalSearch> {
        let mut searches = Vec::new();
        for range in self.tables.ranges.of(tenant).iter().filter(|range| range.revision > since) {
            if range.prefix.starts_with(prefix) || prefix.starts_with(&range.prefix) {
                let longer = prefix.max(range.prefix.as_str());
                searches.push(RemovalSearch {
                    prefix: longer.to_owned(),
                    cursor: Cursor::Hidden(longer.max(range.next.as_str()).to_owned()),
                });
            }
        }

        let usage = self.quota_usage(tenant);
        if since_ms < self.clock_ms() && (usage.expired > 0 || usage.has_uncounted) {
            searches.push(RemovalSearch {
                prefix: prefix.to_owned(),
                cursor: Cursor::Expired(keys::ttl_end(since_ms).max(self.tables.ttl_cursor.clone())),
            });
        }
        searches
    }

    /// Runs one bounded step of a search of this view. Blocks.
    pub fn pending_removals(&self, tenant: TenantId, search: RemovalSearch) -> Result<PendingRemovals, StoreError> {
        let RemovalSearch { prefix, cursor } = search;
        let mut found = PendingRemovals::default();
        let next = match cursor {
            Cursor::Hidden(from) => self.find_hidden(tenant, &prefix, &from, &mut found)?,
            Cursor::Expired(from) => self.find_expired(tenant, &prefix, from, &mut found)?,
        };
        found.rest = next.map(|cursor| RemovalSearch { prefix, cursor });
        Ok(found)
    }

    fn find_hidden(&self, tenant: TenantId, prefix: &str, from: &str, found: &mut PendingRemovals) -> Result<Option<Cursor>, StoreError> {
        let prefix_end = keys::prefix_end(prefix.as_bytes());
        if prefix_end.is_some_and(|end| from.as_bytes() >= end.as_slice()) {
            return Ok(None);
        }
        let next = self.walk(tenant, prefix, from, |key, header| {
            let has_space = !found.is_full();
            if has_space && self.is_hidden(tenant, key, header) {
                found.push(key, header.revision, ChangeKind::Delete);
            }
            has_space
        })?;
        Ok(next.map(Cursor::Hidden))
    }

    fn find_expired(
        &self,
        tenant: TenantId,
        prefix: &str,
        from: Vec<u8>,
        found: &mut PendingRemovals,
    ) -> Result<Option<Cursor>, StoreError> {
        if from >= keys::ttl_end(self.clock_ms()) {
            return Ok(None);
        }
        let range = keys::ttl_until(from, self.clock_ms());
        for (scanned, row) in self.reader.range(Keyspace::Ttl, range, Direction::Ascending).enumerate() {
            let (row, revision) = row?;
            if scanned == MAX_SCAN_ROWS || found.is_full() {
                return Ok(Some(Cursor::Expired(row.to_vec())));
            }
            let (_, owner, key) = keys::parse_ttl(&row)?;
            if owner == tenant && key.starts_with(prefix) && !is_internal_key(key) {
                let revision = decode_number(&revision).map_err(|error| StoreError::damaged(Keyspace::Ttl, error))?;
                found.push(key, revision, ChangeKind::Expire);
            }
        }
        Ok(None)
    }
}
