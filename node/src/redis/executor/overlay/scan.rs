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
    /// Returns about `count` keys of a database. `prefix` includes that of the database. A round that scans runs at a time that the log has
    /// recorded, if the tenant has records that have expired since.
    pub(crate) fn scan(&mut self, database: u8, prefix: &str, after: Option<&str>, count: usize) -> Result<Page, Failure> {
        self.checkpoint()?;
        self.needs_leader = true;
        if !std::mem::replace(&mut self.has_scanned, true) && self.view.may_have_unrecorded_expiry(self.now_ms) {
            self.has_unrecorded_expiry |= self.view.has_unrecorded_expiry(self.tenant.id, self.now_ms)?;
        }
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

    /// Counts the keys of a database. A large one that is the tenant's only one is counted by its usage, which includes empty lists.
    pub(crate) fn count(&mut self, database: u8) -> Result<u64, Failure> {
        let prefix = record_prefix(database, b"");
        let mut count = 0;
        let mut after = None;
        loop {
            let page = self.scan(database, &prefix, after.as_deref(), usize::MAX)?;
            count += page.keys.values().flatten().count() as u64;
            if page.next.is_none() {
                return Ok(count);
            }
            if database == 0
                && after.is_none()
                && let Some(count) = self.count_by_usage()?
            {
                return Ok(count);
            }
            after = page.next;
        }
    }

    fn count_by_usage(&self) -> Result<Option<u64>, StoreError> {
        let view = &self.view;
        let tenant = self.tenant.id;
        for database in 1..DATABASES {
            if view.may_have_prefix(tenant, &record_prefix(database, b""), self.now_ms)? {
                return Ok(None);
            }
        }
        let usage = view.quota_usage_at(tenant, self.now_ms)?;
        Ok((self.written().next().is_none() && !usage.has_hidden && !usage.has_uncounted).then_some(usage.keys))
    }
}
