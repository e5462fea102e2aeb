//! The section `Keyspace` of INFO. The store counts only all keys of a tenant, so the rest comes from a bounded scan.

use std::time::{Duration, Instant};

use kvfleet_node_core::protocol::problem::Failure;
use kvfleet_redis::escape::{DATABASES, record_prefix};

use crate::redis::executor::overlay::{
    Overlay,
    scan::{database_of, page, skip_other_databases},
};

/// Limit on the pages of keys that one INFO reads, after the first of each database.
const MAX_PAGES: usize = 20;
/// Some clients send INFO on every connection, so the results of those pages are reused for this time.
const REUSE_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct KeyCounts {
    /// The databases that have more than one page.
    large: Vec<KeyCount>,
    scanned_at: Option<Instant>,
}

/// The keys of a database that have been read so far.
#[derive(Clone, Default)]
struct KeyCount {
    database: u8,
    keys: u64,
    expiring: u64,
    /// The sum of the expiries, in Unix milliseconds.
    expiry_sum: u64,
    /// The key to continue after, unless the count is complete.
    next: Option<String>,
}

impl KeyCounts {
    /// Returns one field for each database with keys, separated by spaces. The largest gets the keys that were not read.
    pub(super) fn fields(&mut self, overlay: &Overlay) -> Result<String, Failure> {
        let first_page = |database| {
            let mut count = KeyCount {
                database,
                ..KeyCount::default()
            };
            count.read_page(overlay)?;
            // The keys of other databases must not make database 0 look large.
            if count.next.as_ref().is_some_and(|next| database_of(next) != database) {
                count.read_page(overlay)?;
            }
            Ok::<_, Failure>(count)
        };
        let exact_total = overlay.view.record_count(overlay.tenant.id, overlay.now_ms)?;
        if exact_total.is_none() {
            // The usage includes records that no client sees, such as those of a flushed database.
            self.scanned_at = None;
        }
        let is_known = match self.large.as_slice() {
            [only] => self.is_recent() && overlay.count_by_usage(only.database)?.is_some(),
            _ => false,
        };
        let mut counts = Vec::new();
        if !is_known {
            counts = (0..DATABASES).map(first_page).collect::<Result<_, _>>()?;
            self.scan_large(counts.extract_if(.., |count| count.next.is_some()).collect(), overlay)?;
        }
        counts.extend(self.large.iter().cloned());
        counts.sort_by_key(|count| count.database);
        let counted: u64 = counts.iter().map(|count| count.keys).sum();
        let total = match exact_total {
            Some(total) => total,
            None if counts.iter().all(|count| count.next.is_none()) => counted,
            None => overlay.view.used(overlay.tenant.id, overlay.now_ms)?.keys,
        };
        let largest = self.large.iter().rev().max_by_key(|count| (count.next.is_some(), count.keys));
        let field = |count: &KeyCount| {
            let is_largest = largest.is_some_and(|largest| largest.database == count.database);
            let keys = if is_largest {
                total.saturating_sub(counted - count.keys)
            } else {
                count.keys
            };
            let expiring = keys * count.expiring / count.keys.max(1);
            let ttl = (count.expiry_sum / count.expiring.max(1)).saturating_sub(overlay.now_ms);
            (keys > 0).then(|| format!("db{}:keys={keys},expires={expiring},avg_ttl={ttl} ", count.database))
        };
        Ok(counts.iter().filter_map(field).collect())
    }

    fn is_recent(&self) -> bool {
        self.scanned_at.is_some_and(|at| at.elapsed() < REUSE_TIME)
    }

    /// Reads the databases in turn, unless the same ones were read recently.
    fn scan_large(&mut self, mut large: Vec<KeyCount>, overlay: &Overlay) -> Result<(), Failure> {
        let database = |count: &KeyCount| count.database;
        if self.is_recent() && large.iter().map(database).eq(self.large.iter().map(database)) {
            return Ok(());
        }
        for _ in 0..MAX_PAGES {
            let incomplete = large.iter_mut().filter(|count| count.next.is_some());
            let Some(smallest) = incomplete.min_by_key(|count| count.keys) else {
                break;
            };
            smallest.read_page(overlay)?;
        }
        self.large = large;
        self.scanned_at = Some(Instant::now());
        Ok(())
    }
}

impl KeyCount {
    fn read_page(&mut self, overlay: &Overlay) -> Result<(), Failure> {
        overlay.checkpoint()?;
        let prefix = record_prefix(self.database, b"");
        let page = page(&overlay.view, overlay.tenant.id, &prefix, self.next.as_deref(), usize::MAX)?;
        let own = page.keys.iter().filter(|(key, _)| database_of(key) == self.database);
        self.keys += own.filter(|(_, value_type)| value_type.is_some()).count() as u64;
        self.expiring += page.expiring.get(usize::from(self.database)).unwrap_or(&0);
        self.expiry_sum += page.expiry_sums.get(usize::from(self.database)).unwrap_or(&0);
        self.next = page.next.map(|last| skip_other_databases(self.database, last));
        Ok(())
    }
}
