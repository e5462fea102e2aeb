//! Reads a page of a tenant's records in key order.

use std::ops::Bound;

use bytes::Bytes;

use super::View;
use crate::{
    state::{
        keys,
        record::{Header, Record},
        tenants::TenantId,
    },
    storage::{Direction, KeyRange, Keyspace, StoreError},
};

/// Which keys, and from which end. Everything that is set must hold; the order is bytewise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanRange {
    /// Keys that begin with it.
    pub prefix: Option<String>,
    /// Keys from it on, itself included.
    pub start: Option<String>,
    /// Keys below it, itself excluded; also with `reverse`.
    pub end: Option<String>,
    /// Keys that come after it in the order of the scan: where the last page ended.
    pub start_after: Option<String>,
    /// Largest first.
    pub reverse: bool,
    /// Keys that have it somewhere after the prefix are told as one, by what they share up to its first place and with it. Not empty.
    pub delimiter: Option<String>,
    /// Keys that begin with it were told as one already: neither they nor what comes before them in the order of the scan.
    pub skip_prefix: Option<String>,
}

/// What a page looked at last: the next one goes on after it ([`ScanRange::after`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanPosition {
    /// A key.
    Key(String),
    /// All keys that begin with it, told as one.
    Prefix(String),
}

impl ScanRange {
    /// What is left of it after a page that ended so.
    pub fn after(mut self, position: ScanPosition) -> Self {
        match position {
            ScanPosition::Key(key) => self.start_after = Some(key),
            ScanPosition::Prefix(prefix) => self.skip_prefix = Some(prefix),
        }
        self
    }

    /// By what a key of this range is told, if not by itself.
    fn common_prefix<'k>(&self, key: &'k str) -> Option<&'k str> {
        let delimiter = self.delimiter.as_deref()?;
        let begin = self.prefix.as_ref().map_or(0, String::len);
        let end = begin + key.get(begin..)?.find(delimiter)? + delimiter.len();
        key.get(..end)
    }
}

/// How much one page may hold, and what it may cost. What it may cost counts what is not shown as well: records that are expired or
/// hidden by a range delete, and small values that are read with their headers for a page of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanLimits {
    /// Records, at least 1.
    pub items: usize,
    /// Rows that are looked at, at least 1.
    pub rows: usize,
    /// Bytes of rows that are read, large values with them. The record that reaches it is the last one: it is exceeded by one at most.
    pub read_bytes: u64,
}

/// Takes the records of a page, in the order of the scan.
pub trait PageSink {
    /// Whether it takes values. For a page without them records come with an empty value where it is large, and no large one is read.
    fn needs_values(&self) -> bool {
        true
    }

    /// Whether there may be room for a record with this header: asked before a large value is read.
    fn may_fit(&self, _header: &Header) -> bool {
        true
    }

    /// Adds a record; false when there is no room for it.
    fn add(&mut self, key: &str, record: &Record) -> bool;

    /// Adds a prefix that stands for all keys that begin with it; false when there is no room for it. Only for a scan with a delimiter.
    fn add_prefix(&mut self, _prefix: &str) -> bool {
        false
    }
}

/// How a page ended. `L` says what was looked at last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageEnd<L = ScanPosition> {
    /// Everything that was asked for has been looked at.
    Complete,
    /// There may be more after this.
    After(L),
    /// There was no room for the first record.
    NoSpace,
    /// No request waits for the page any more.
    Cancelled,
}

impl View {
    /// Gives the records of a range that a reader may see to `page`, until it has no more room or a limit is reached. `is_wanted` is asked
    /// before each row. Blocks on the store: keep it off the async threads.
    ///
    /// # Errors
    /// Those of the store.
    pub fn scan(
        &self,
        tenant: TenantId,
        range: &ScanRange,
        limits: ScanLimits,
        now_ms: u64,
        is_needed: &dyn Fn() -> bool,
        page: &mut dyn PageSink,
    ) -> Result<PageEnd, StoreError> {
        if self.tables.tenants.by_id(tenant).is_none() {
            return Ok(PageEnd::Complete);
        }
        let now_ms = self.effective_time(now_ms);
        let direction = if range.reverse {
            Direction::Descending
        } else {
            Direction::Ascending
        };
        let deletes = self.tables.ranges.of(tenant);
        let mut budget = limits;
        let mut last: Option<LastVisited> = None;
        let mut rows = self.reader.range(Keyspace::Records, key_range(tenant, range), direction);
        loop {
            if !is_needed() {
                return Ok(PageEnd::Cancelled);
            }
            if let Some(last) = &last
                && (budget.rows == 0 || budget.read_bytes == 0)
            {
                return last.page_end();
            }
            let Some(row) = rows.next() else {
                return Ok(PageEnd::Complete);
            };
            let (row, value) = row?;
            budget.rows = budget.rows.saturating_sub(1);
            budget.read_bytes = budget.read_bytes.saturating_sub((row.len() + value.len()) as u64);
            let header = Header::decode(&value).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
            let mut group = None;
            let key = key_of(&row)?;
            if !header.is_expired(now_ms) && !deletes.iter().any(|delete| delete.hides(key, header.revision)) {
                group = range.common_prefix(key).map(str::to_owned);
                // Only now it is certain that there are more.
                let mut added = budget.items > 0 && (group.is_some() || page.may_fit(&header));
                if added && let Some(prefix) = &group {
                    added = page.add_prefix(prefix);
                } else if added {
                    let record = if (header.is_separate() || header.long_list().is_some()) && page.needs_values() {
                        budget.read_bytes = budget.read_bytes.saturating_sub(header.value_length());
                        self.load_record(&row, header)?
                    } else {
                        header.into_record(None)
                    };
                    added = page.add(key, &record);
                }
                if !added {
                    return last.as_ref().map_or(Ok(PageEnd::NoSpace), LastVisited::page_end);
                }
                budget.items -= 1;
            }
            last = Some(match group {
                None => LastVisited::Row(row),
                Some(prefix) => {
                    // However many rows the prefix stands for, no other of them is read.
                    let rest = range.clone().after(ScanPosition::Prefix(prefix.clone()));
                    rows = self.reader.range(Keyspace::Records, key_range(tenant, &rest), direction);
                    LastVisited::Prefix(prefix)
                }
            });
        }
    }
}

/// What was looked at last. A row is taken apart only when the page ends there.
enum LastVisited {
    Row(Bytes),
    Prefix(String),
}

impl LastVisited {
    fn page_end(&self) -> Result<PageEnd, StoreError> {
        Ok(PageEnd::After(match self {
            LastVisited::Row(row) => ScanPosition::Key(key_of(row)?.to_owned()),
            LastVisited::Prefix(prefix) => ScanPosition::Prefix(prefix.clone()),
        }))
    }
}

fn key_of(row: &Bytes) -> Result<&str, StoreError> {
    keys::parse_record(row).map(|(_, key)| key)
}

/// The interval of rows, as an inclusive start and an exclusive end: the key right after `k` in bytewise order is `k` and a zero byte.
fn key_range(tenant: TenantId, range: &ScanRange) -> KeyRange {
    let ScanRange {
        prefix,
        start,
        end,
        start_after,
        reverse,
        delimiter: _,
        skip_prefix,
    } = range;
    let [prefix, start, end, start_after, skip_prefix] =
        [prefix, start, end, start_after, skip_prefix].map(|bound| bound.as_deref().map(str::as_bytes));
    let (after, before) = if *reverse {
        ([None, None], [start_after, skip_prefix])
    } else {
        let after_key = start_after.map(|key| [key, &[0]].concat());
        ([after_key, skip_prefix.and_then(keys::prefix_end)], [None, None])
    };
    let after = after.iter().map(Option::as_deref);
    let lowest = [prefix, start].into_iter().chain(after).flatten().max();
    let prefix_end = prefix.and_then(keys::prefix_end);
    let highest = [prefix_end.as_deref(), end].into_iter().chain(before).flatten().min();
    let row = |key: &[u8]| [tenant.0.to_be_bytes().as_slice(), key].concat();
    KeyRange {
        start: Bound::Included(row(lowest.unwrap_or_default())),
        end: highest.map_or_else(|| keys::tenant_end(tenant), |key| Bound::Excluded(row(key))),
    }
}
