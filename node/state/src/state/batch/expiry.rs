//! Advances the clock, counts expired records and tracks the sweep cursor.

use bytes::Bytes;

use super::Batch;
use crate::{
    state::rows::keys,
    storage::{Keyspace, StoreError},
};

/// Later entries count the remaining expired rows. Counting a million records at once takes about a second, which would stall every member
/// and every queued write.
const MAX_COUNTED_PER_ENTRY: usize = 64;
/// Distance ahead of the clock within which the next expiry is searched. It bounds both the frequency and the width of the search.
const LOOKAHEAD_MS: u64 = 1_000;

impl Batch {
    /// Advances the clock to `time_ms`, never backwards, and counts a bounded number of expired records. Returns the new clock value.
    pub(crate) fn advance(&mut self, time_ms: u64) -> Result<u64, StoreError> {
        self.advance_clock(time_ms);
        if self.tables.has_uncounted() {
            self.count_expired()?;
        }
        Ok(self.tables.clock_ms)
    }

    /// Advances the clock to `time_ms`, never backwards, and leaves counting expired records to the next entry.
    pub(crate) fn advance_clock(&mut self, time_ms: u64) -> u64 {
        self.tables.clock_ms = self.tables.clock_ms.max(time_ms);
        self.tables.clock_ms
    }

    /// Counts all records that have expired, as release 0.1.0 did for each entry. Key quotas depend on the count.
    pub(crate) fn count_all_expired(&mut self) -> Result<(), StoreError> {
        while self.tables.has_uncounted() {
            self.count_expired()?;
        }
        Ok(())
    }

    fn count_expired(&mut self) -> Result<(), StoreError> {
        let horizon_ms = self.tables.clock_ms.saturating_add(LOOKAHEAD_MS);
        let mut expired = Vec::new();
        let mut next = None;
        for row in self.rows.range(Keyspace::Ttl, self.tables.uncounted(horizon_ms)) {
            let (row, _) = row?;
            let (expires, tenant, _) = keys::parse_ttl(&row)?;
            if expires > self.tables.clock_ms || expired.len() == MAX_COUNTED_PER_ENTRY {
                next = Some((expires, row));
                break;
            }
            expired.push(tenant);
        }
        self.touch(expired.len() + usize::from(next.is_some()), 0);
        for tenant in expired {
            self.save_usage(tenant);
            self.tables.count_expired(tenant);
        }
        let tables = &mut self.tables;
        tables.next_expiry_ms = next.as_ref().map_or(horizon_ms.saturating_add(1), |(expires, _)| *expires);
        match next {
            Some((_, row)) if tables.has_uncounted() => tables.ttl_counted = row.to_vec(),
            _ => tables.mark_all_counted(),
        }
        Ok(())
    }

    /// Sets the key at which the next sweep resumes.
    pub(crate) fn set_ttl_cursor(&mut self, key: Vec<u8>) {
        self.put_meta(keys::TTL_CURSOR, Bytes::copy_from_slice(&key));
        self.tables.ttl_cursor = key;
    }

    /// Records that no expired record remains. The next sweep starts after the current clock value, and so skips the LSM tombstones of
    /// records that were deleted or refreshed before they expired.
    pub(crate) fn mark_all_swept(&mut self) {
        self.set_ttl_cursor(keys::ttl_end(self.tables.clock_ms));
        self.tables.mark_all_counted();
    }
}
