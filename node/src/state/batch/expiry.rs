//! The clock of a draft, what has expired by it, and how far the sweep has come.

use bytes::Bytes;

use super::Batch;
use crate::{
    state::keys,
    storage::{Keyspace, StoreError},
};

/// How many expired rows one entry counts. The rest is left to the next entries: when a million records expire at once, no entry may
/// keep every member, and every write behind it, for the second that counting them takes.
const MAX_COUNTED_PER_ENTRY: usize = 64;
/// How far ahead of the clock the next expiry is looked for, milliseconds: so often is looked, at most, and so wide is what is looked at.
const LOOKAHEAD_MS: u64 = 1_000;

impl Batch {
    /// Moves the clock to the stamp, never back, and counts what has expired, up to a bound. Answers the moment that is in force.
    pub(crate) fn advance(&mut self, time_ms: u64) -> Result<u64, StoreError> {
        self.advance_clock(time_ms);
        if self.tables.has_uncounted() {
            self.count_expired()?;
        }
        Ok(self.tables.clock_ms)
    }

    /// Moves the clock to the stamp, never back, and counts nothing: what is expired by then is counted by the next entry.
    pub(crate) fn advance_clock(&mut self, time_ms: u64) -> u64 {
        self.tables.clock_ms = self.tables.clock_ms.max(time_ms);
        self.tables.clock_ms
    }

    /// Counts every record that is expired at the clock, as release 0.1.0 did for each entry. Key quotas depend on the count.
    pub(crate) fn count_all_expired(&mut self) -> Result<(), StoreError> {
        while self.tables.has_uncounted() {
            self.count_expired()?;
        }
        Ok(())
    }

    fn count_expired(&mut self) -> Result<(), StoreError> {
        let horizon_ms = self.tables.clock_ms.saturating_add(LOOKAHEAD_MS);
        let (mut expired, mut next) = (Vec::new(), None);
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

    /// The sweep goes on here.
    pub(crate) fn set_ttl_cursor(&mut self, key: Vec<u8>) {
        self.put_meta(keys::TTL_CURSOR, Bytes::copy_from_slice(&key));
        self.tables.ttl_cursor = key;
    }

    /// Nothing is left that is expired at the clock. The next sweep begins behind it, and so walks no tombstone of what was deleted or
    /// refreshed before it expired.
    pub(crate) fn mark_all_swept(&mut self) {
        self.set_ttl_cursor(keys::ttl_end(self.tables.clock_ms));
        self.tables.mark_all_counted();
    }
}
