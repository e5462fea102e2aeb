//! Reads a page of a tenant's records, in key order or by key.

use std::ops::Bound;

use bytes::Bytes;

use super::View;
use crate::{
    state::{
        rows::{
            keys,
            pages::FIRST_CLIENT_KEY,
            record::{Header, Record},
        },
        tenants::TenantId,
    },
    storage::{Direction, KeyRange, Keyspace, StoreError},
};

/// The keys to scan and the direction. All set bounds apply, and keys are ordered bytewise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanRange {
    pub prefix: Option<String>,
    /// Inclusive lower bound.
    pub start: Option<String>,
    /// Exclusive upper bound, also with `reverse`.
    pub end: Option<String>,
    /// The last key of the previous page. The scan resumes after it, in scan order.
    pub start_after: Option<String>,
    /// Scans in descending order.
    pub reverse: bool,
    /// Groups keys that contain the delimiter after the prefix by their common prefix, up to and including its first occurrence. Not empty.
    pub delimiter: Option<String>,
    /// The common prefix that ended the previous page. The scan resumes after all keys that start with it, in scan order.
    pub skip_prefix: Option<String>,
}

/// The last position that a page visited. The next page resumes after it ([`ScanRange::after`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanPosition {
    Key(String),
    /// A common prefix, which stands for all keys that start with it.
    Prefix(String),
}

impl ScanRange {
    /// Returns the rest of the range after `position`.
    pub fn after(mut self, position: ScanPosition) -> Self {
        match position {
            ScanPosition::Key(key) => self.start_after = Some(key),
            ScanPosition::Prefix(prefix) => self.skip_prefix = Some(prefix),
        }
        self
    }

    /// Returns the common prefix under which `key` is grouped, if any.
    fn common_prefix<'k>(&self, key: &'k str) -> Option<&'k str> {
        let delimiter = self.delimiter.as_deref()?;
        let begin = self.prefix.as_ref().map_or(0, String::len);
        let end = begin + key.get(begin..)?.find(delimiter)? + delimiter.len();
        key.get(..end)
    }
}

/// Limits on the size and cost of a page. The cost includes data that is not returned: expired and hidden records, and inline values in a
/// keys-only page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanLimits {
    /// Maximum records returned, at least 1.
    pub items: usize,
    /// Maximum rows scanned, at least 1.
    pub rows: usize,
    /// Maximum bytes read, including large values. The last record may exceed it.
    pub read_bytes: u64,
}

/// Receives the records of a page in scan order.
pub trait PageSink {
    /// Whether the page includes values. If not, large values are not read and are passed as empty.
    fn needs_values(&self) -> bool {
        true
    }

    /// Whether a record with this header may fit. Called before a large value is read.
    fn may_fit(&self, _header: &Header) -> bool {
        true
    }

    /// Adds a record. Returns `false` if it does not fit.
    fn add(&mut self, key: &str, record: &Record) -> bool;

    /// Adds a common prefix. Returns `false` if it does not fit. Only called for a scan with a delimiter.
    fn add_prefix(&mut self, _prefix: &str) -> bool {
        false
    }
}

/// The reason why a page ended. `L` is the position to resume from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageEnd<L = ScanPosition> {
    /// No more records remain.
    Complete,
    /// More records may follow this position.
    After(L),
    /// The first record did not fit.
    NoSpace,
    /// The request was cancelled.
    Cancelled,
}

impl View {
    /// Adds the visible records of a range to `page` until it is full or a limit is reached. `is_needed` is polled before each row. Blocks,
    /// so keep it off the async threads.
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
                // Check the item limit only here, where another visible record is known to exist.
                let mut added = budget.items > 0 && (group.is_some() || page.may_fit(&header));
                if added && let Some(prefix) = &group {
                    added = page.add_prefix(prefix);
                } else if added {
                    let record = if !header.is_self_contained() && page.needs_values() {
                        budget.read_bytes = budget.read_bytes.saturating_sub(header.read_length());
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
                    // Seek past all remaining rows with this prefix instead of reading them.
                    let rest = range.clone().after(ScanPosition::Prefix(prefix.clone()));
                    rows = self.reader.range(Keyspace::Records, key_range(tenant, &rest), direction);
                    LastVisited::Prefix(prefix)
                }
            });
        }
    }
}

/// The last visited position. A row key is parsed only if the page ends there.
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

/// Returns the row range with an inclusive start and an exclusive end. The bytewise successor of `k` is `k` plus a zero byte.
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
        start: Bound::Included(row(lowest.unwrap_or_default().max(FIRST_CLIENT_KEY.as_bytes()))),
        end: highest.map_or_else(|| keys::tenant_end(tenant), |key| Bound::Excluded(row(key))),
    }
}

impl View {
    /// Adds the existing records of `keys` to `page` in order, until it is full. A partial page ends with the number of keys processed.
    /// `is_needed` is polled before each row. Blocks, so keep it off the async threads.
    pub fn get_many(
        &self,
        tenant: TenantId,
        keys: &[String],
        now_ms: u64,
        is_needed: &dyn Fn() -> bool,
        page: &mut dyn PageSink,
    ) -> Result<PageEnd<usize>, StoreError> {
        if self.tables.tenants.by_id(tenant).is_none() {
            return Ok(PageEnd::Complete);
        }
        let mut is_empty = true;
        for (index, key) in keys.iter().enumerate() {
            if !is_needed() {
                return Ok(PageEnd::Cancelled);
            }
            let row = keys::record(tenant, key);
            let Some(header) = self.reader.get(Keyspace::Records, &row)? else {
                continue;
            };
            let Some(header) = self.visible_header(tenant, key, &header, now_ms)? else {
                continue;
            };
            if !page.may_fit(&header) || !page.add(key, &self.load_record(&row, header)?) {
                return Ok(if is_empty { PageEnd::NoSpace } else { PageEnd::After(index) });
            }
            is_empty = false;
        }
        Ok(PageEnd::Complete)
    }
}
