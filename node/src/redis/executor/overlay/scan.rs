//! Lists and counts the keys of a database, including the changes of the round.

use std::{collections::BTreeMap, ops::Bound};

use kvfleet_node_core::protocol::problem::Failure;
use kvfleet_node_state::{
    state::{PageEnd, PageSink, Record, ScanLimits, ScanPosition, ScanRange, TenantId, View},
    storage::StoreError,
};
use kvfleet_redis::{
    escape::{DATABASES, record_prefix},
    value::Type,
};

use super::{Overlay, type_of};

const PAGE: ScanLimits = ScanLimits {
    items: 1_000,
    rows: 10_000,
    read_bytes: 16 << 20,
};

#[derive(Default)]
pub(crate) struct Page {
    /// The keys of records. An empty collection has no type.
    pub(crate) keys: BTreeMap<String, Option<Type>>,
    /// The number of stored keys that have an expiry, by database.
    pub(crate) expiring: [u64; DATABASES as usize],
    /// The sum of those expiries in Unix milliseconds, by database.
    pub(crate) expiry_sums: [u64; DATABASES as usize],
    /// The key to continue after, unless this is the last page.
    pub(crate) next: Option<String>,
}

impl PageSink for Page {
    fn needs_values(&self) -> bool {
        false
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        self.keys.insert(key.to_owned(), type_of(record));
        if let Some(at_ms) = type_of(record).and(record.expires_at_ms)
            && let Some((expiring, sum)) = self.expiring.iter_mut().zip(&mut self.expiry_sums).nth(database_of(key).into())
        {
            *expiring += 1;
            *sum += at_ms;
        }
        true
    }
}

/// Returns the database of a record, also of one whose key Redis cannot name.
pub(crate) fn database_of(key: &str) -> u8 {
    let first = key.chars().next().map_or(0, u32::from);
    u8::try_from(first.wrapping_sub(0xf700))
        .ok()
        .filter(|number| *number < DATABASES)
        .unwrap_or(0)
}

/// Returns the key to continue a scan of a database after, when a page has ended with `last`. The other databases lie within the range of
/// database 0.
pub(crate) fn skip_other_databases(database: u8, last: String) -> String {
    if database_of(&last) == database {
        return last;
    }
    format!("{}{}", record_prefix(DATABASES - 1, b""), char::MAX).max(last)
}

/// Reads up to `count` stored keys, as of the log's time. Without a prefix they may belong to any database. Blocks.
pub(crate) fn page(view: &View, tenant: TenantId, prefix: &str, after: Option<&str>, count: usize) -> Result<Page, StoreError> {
    let range = ScanRange {
        prefix: Some(prefix.to_owned()),
        start_after: after.map(str::to_owned),
        ..ScanRange::default()
    };
    read_range(view, tenant, &range, count)
}

pub(super) fn read_range(view: &View, tenant: TenantId, range: &ScanRange, count: usize) -> Result<Page, StoreError> {
    let limits = ScanLimits {
        items: count.clamp(1, PAGE.items),
        ..PAGE
    };
    let mut page = Page::default();
    let proceed = || {
        kvfleet_node_core::limits::scheduler::checkpoint();
        true
    };
    if let PageEnd::After(ScanPosition::Key(last)) = view.scan(tenant, range, limits, view.clock_ms(), &proceed, &mut page)? {
        page.next = Some(last);
    }
    Ok(page)
}

impl Overlay {
    /// Precedes a read of a range. The round then runs at a time that the log has recorded, if records have expired since.
    fn begin_scan(&mut self) -> Result<(), Failure> {
        self.checkpoint()?;
        self.needs_leader = true;
        if !std::mem::replace(&mut self.has_scanned, true) && self.view.may_have_unrecorded_expiry(self.now_ms) {
            self.has_unrecorded_expiry |= self.view.has_unrecorded_expiry(self.tenant.id, self.now_ms)?;
        }
        Ok(())
    }

    /// Returns about `count` keys of a database. `prefix` includes that of the database.
    pub(crate) fn scan(&mut self, database: u8, prefix: &str, after: Option<&str>, count: usize) -> Result<Page, Failure> {
        self.begin_scan()?;
        let mut page = page(&self.view, self.tenant.id, prefix, after, count)?;
        let start = after
            .filter(|after| *after >= prefix)
            .map_or(Bound::Included(prefix), Bound::Excluded);
        for (key, slot) in self.slots.sorted_from(start) {
            if !key.starts_with(prefix) || page.next.as_deref().is_some_and(|last| key > last) {
                break;
            }
            let entry = slot.entry.as_ref().filter(|entry| !entry.is_empty());
            page.keys.insert(key.to_owned(), entry.map(|entry| entry.info.value_type));
        }
        page.keys.retain(|key, _| database_of(key) == database);
        Ok(page)
    }

    /// Counts the keys of a database.
    pub(crate) fn count(&mut self, database: u8) -> Result<u64, Failure> {
        self.begin_scan()?;
        if let Some(count) = self.count_by_usage(database)? {
            return Ok(count);
        }

        let prefix = record_prefix(database, b"");
        let mut count = 0;
        let mut after = None;
        loop {
            let page = self.scan(database, &prefix, after.as_deref(), usize::MAX)?;
            count += page.keys.values().flatten().count() as u64;
            let Some(last) = page.next else { return Ok(count) };
            after = Some(skip_other_databases(database, last));
        }
    }

    /// Counts a database without a scan, if it is the tenant's only one and has more than a page of keys. A smaller one is worth a scan,
    /// because the usage includes the empty lists that REST leaves.
    pub(crate) fn count_by_usage(&self, database: u8) -> Result<Option<u64>, StoreError> {
        let count = self.view.record_count(self.tenant.id, self.now_ms)?;
        if count.is_none_or(|count| count <= PAGE.items as u64) || self.written().next().is_some() {
            return Ok(None);
        }

        // Each range is from the start of one database to that of another. Database 0 has the keys before and after all others.
        let others: &[_] = match database {
            0 => &[(1, Some(DATABASES))],
            _ => &[(0, Some(database)), (database + 1, None)],
        };
        for (start, end) in others {
            let range = ScanRange {
                start: Some(record_prefix(*start, b"")),
                end: end.map(|end| record_prefix(end, b"")),
                ..ScanRange::default()
            };
            let page = read_range(&self.view, self.tenant.id, &range, 1)?;
            if !page.keys.is_empty() || page.next.is_some() {
                return Ok(None);
            }
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use kvfleet_node_core::{limits::fair_share::SharePool, raft::ReadPoint};
    use kvfleet_node_state::{
        fixtures::{TEST_TIMEOUT, config, limits, new_put},
        state::{Command, CommittedEntry, EntryBody, EntryId, Machine, Operation, Proposal, Write},
        storage::FjallStore,
    };

    use super::{super::Place, *};

    /// Stores this many keys in each database. Returns the count of the first one, and the allocations of counting it.
    fn count_first(databases: &[(u8, usize)]) -> (u64, u64) {
        let keys = databases
            .iter()
            .flat_map(|(database, keys)| (0..*keys).map(|number| record_prefix(*database, format!("k{number}").as_bytes())));
        let puts = keys.map(|key| Command::Write(Write::new(TenantId(1), vec![Operation::Put(new_put(&key, "v"))])));
        let put_tenant = Command::PutTenant {
            name: "acme".to_owned(),
            config: config("uid", limits(|_| {})),
        };
        let entries = [put_tenant]
            .into_iter()
            .chain(puts)
            .zip(1..)
            .map(|(command, index)| CommittedEntry {
                id: EntryId { term: 1, index },
                body: EntryBody::Proposal(Proposal { time_ms: 1, command }),
            });
        let directory = tempfile::tempdir().unwrap();
        let (mut machine, views) = Machine::open(FjallStore::open(directory.path()).unwrap()).unwrap();
        machine.apply(entries.collect()).unwrap();

        let point = ReadPoint {
            view: views.latest(),
            now_ms: 1,
            age: None,
        };
        let tenant = point.view.tenant_by_id(TenantId(1)).unwrap();
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut overlay = Overlay::new(&point, tenant, deadline, Place::Thread, SharePool::new(1 << 20));
        let mut count = 0;
        let allocations = allocation_counter::measure(|| count = overlay.count(databases[0].0).unwrap());
        (count, allocations.count_total)
    }

    #[test]
    fn only_database_is_counted_without_a_scan() {
        assert_eq!(count_first(&[(0, 1_000)]).0, 1_000);
        for database in [0, 15] {
            let (count, allocations) = count_first(&[(database, 1_001)]);
            assert_eq!(count, 1_001);
            assert!(allocations < 500, "{allocations} allocations in database {database}");
        }
    }

    #[test]
    fn count_excludes_other_databases() {
        for (database, other) in [(0, 1), (0, 15), (3, 0), (3, 4)] {
            assert_eq!(count_first(&[(database, 1_001), (other, 1)]).0, 1_001, "{database} beside {other}");
        }
    }
}
