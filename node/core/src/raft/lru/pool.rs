//! The eviction pool of one cache: its least recently used records, from which victims are chosen.
//!
//! As in Redis, one scan of many records fills a pool that serves many writes. A scan covers 10,000 records. For a smaller tenant the
//! choice is exact: any record used after the scan is warmer than the whole pool, and candidates are checked again before they are chosen.
//! A larger tenant is scanned 10,000 records at a time, and the coldest of those are evicted.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::time::Instant;

use super::reads::{AccessTime, ReadRecency};
use crate::{
    state::{Capacity, RecordStat, TenantId, View, WorkLimit, Write, draft_key},
    storage::StoreError,
};

/// Limit on the unreserved candidates in a pool.
const MAX_CANDIDATES: usize = 1_000;
/// Limit on the total key length of those candidates.
const MAX_KEY_BYTES: usize = 256 << 10;
/// Limit on the scans for one write.
const MAX_SCANS: usize = 10;
/// For this long, a record chosen for one write does not count as freed space for another: it is probably evicted, or about to be.
const RESERVATION_TTL: Duration = Duration::from_millis(500);
/// A reserved record is still offered to other writes, in case the first one was rejected, unless there are more recent writes than this.
const MAX_SHARING_WRITES: usize = 8;

/// A write's request for eviction victims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VictimQuery {
    pub(crate) tenant: TenantId,
    /// The records and bytes that the write adds. Zero when the cache is shrinking to a lowered quota.
    pub(crate) space: Capacity,
    /// Keys that the write refers to. They are not evicted.
    pub(crate) protected: Vec<String>,
}

/// The eviction candidates of one tenant.
#[derive(Default)]
pub(crate) struct EvictionPool {
    /// Coldest first.
    candidates: Vec<Candidate>,
    /// The key at which the next scan starts. Empty initially, and if one scan covers all records.
    cursor: String,
    /// The times of recent calls to `choose`.
    recent_choices: Vec<Instant>,
}

struct Candidate {
    record: RecordStat,
    used: AccessTime,
    reserved_at: Option<Instant>,
}

impl Candidate {
    fn is_reserved(&self, now: Instant) -> bool {
        self.reserved_at.is_some_and(|reserved_at| is_recent(reserved_at, now))
    }
}

fn is_recent(time: Instant, now: Instant) -> bool {
    now.saturating_duration_since(time) < RESERVATION_TTL
}

/// The victims selected for a write.
#[derive(Default)]
struct Selection {
    /// Indexes into the pool's candidates.
    indexes: Vec<usize>,
    freed: Capacity,
    key_bytes: usize,
}

impl Selection {
    fn is_enough(&self, criteria: &Criteria<'_>) -> bool {
        let shortfall = criteria.shortfall;
        let full = self.indexes.len() >= criteria.max_records || self.key_bytes >= Write::MAX_VICTIM_BYTES;
        full || (self.freed.records >= shortfall.records && self.freed.bytes >= shortfall.bytes)
    }
}

struct Criteria<'w> {
    shortfall: Capacity,
    max_records: usize,
    protected: HashSet<&'w str>,
    now: Instant,
    /// Whether records reserved for other writes may be selected too.
    reuse_reserved: bool,
}

impl EvictionPool {
    /// Returns the keys that a write may evict, coldest first: enough of them, or all there are. Returns none if the maximum number of
    /// victims would leave the cache above its quota, because they would be logged and evicted repeatedly to no effect. Blocks.
    pub(crate) fn choose(
        &mut self,
        view: &View,
        recency: &ReadRecency,
        query: &VictimQuery,
        now: Instant,
    ) -> Result<Vec<String>, StoreError> {
        self.recent_choices.retain(|time| is_recent(*time, now));
        let shrinks = query.space == Capacity::default();
        // The drafts of a Redis write are numbered from 0. They exceed the quota only until that write ends.
        if shrinks && view.record_revision(query.tenant, &draft_key(0))?.is_some() {
            return Ok(Vec::new());
        }
        let mut criteria = Criteria {
            shortfall: view.shortfall(query.tenant, query.space),
            max_records: if shrinks {
                WorkLimit::STEP.rows as usize
            } else {
                Write::MAX_VICTIMS
            },
            protected: query.protected.iter().map(String::as_str).collect(),
            now,
            reuse_reserved: self.recent_choices.len() <= MAX_SHARING_WRITES,
        };
        let mut scanned_all = false;
        for _ in 0..MAX_SCANS {
            self.drop_warm(view, recency, query.tenant, &criteria)?;
            if self.pick(&criteria).is_enough(&criteria) || (scanned_all && criteria.reuse_reserved) {
                break;
            }
            if scanned_all {
                // There are more writers than records, so they share the candidates.
                criteria.reuse_reserved = true;
            } else {
                scanned_all = self.scan(view, recency, query.tenant, now)?;
            }
        }
        let selection = self.pick(&criteria);
        if !shrinks && !self.restores_quota(&selection, view.shortfall(query.tenant, Capacity::default())) {
            return Ok(Vec::new());
        }
        let mut keys = Vec::with_capacity(selection.indexes.len());
        for position in selection.indexes {
            if let Some(entry) = self.candidates.get_mut(position) {
                entry.reserved_at = Some(now);
                keys.push(entry.record.key.clone());
            }
        }
        self.recent_choices.push(now);
        self.trim(now);
        Ok(keys)
    }

    /// Whether evicting `selection` frees at least `excess`.
    fn restores_quota(&self, selection: &Selection, excess: Capacity) -> bool {
        let bytes: u64 = selection
            .indexes
            .iter()
            .filter_map(|position| self.candidates.get(*position))
            .map(|entry| entry.record.bytes)
            .sum();
        selection.indexes.len() as u64 >= excess.records && bytes >= excess.bytes
    }

    /// Drops selected candidates that were deleted or used since the scan, until the selection contains none.
    fn drop_warm(&mut self, view: &View, recency: &ReadRecency, tenant: TenantId, criteria: &Criteria<'_>) -> Result<(), StoreError> {
        let mut checked = HashSet::new();
        loop {
            let mut warm = HashSet::new();
            for position in self.pick(criteria).indexes {
                let Some(Candidate { record, used, .. }) = self.candidates.get(position) else {
                    continue;
                };
                if !checked.insert(record.key.clone()) {
                    continue;
                }
                let read = recency.last_read(tenant, &record.key).is_some_and(|read| read > *used);
                if read || view.record_revision(tenant, &record.key)? != Some(record.revision) {
                    warm.insert(record.key.clone());
                }
            }
            if warm.is_empty() {
                return Ok(());
            }
            self.candidates.retain(|entry| !warm.contains(&entry.record.key));
        }
    }

    fn pick(&self, criteria: &Criteria<'_>) -> Selection {
        let mut selection = Selection::default();
        for (position, entry) in self.candidates.iter().enumerate() {
            if selection.is_enough(criteria) {
                break;
            }
            let counts = !entry.is_reserved(criteria.now);
            if criteria.protected.contains(entry.record.key.as_str()) || !(counts || criteria.reuse_reserved) {
                continue;
            }
            selection.indexes.push(position);
            selection.key_bytes += entry.record.key.len();
            if counts {
                selection.freed.records += 1;
                selection.freed.bytes += entry.record.bytes;
            }
        }
        selection
    }

    /// Scans the next records and merges them into the pool. Returns whether the scan covered the whole tenant.
    fn scan(&mut self, view: &View, recency: &ReadRecency, tenant: TenantId, now: Instant) -> Result<bool, StoreError> {
        let (records, next) = view.record_stats(tenant, &self.cursor)?;
        let is_all = self.cursor.is_empty() && next.is_none();
        self.cursor = next.unwrap_or_default();
        // The scan supersedes an existing entry, except for its reservation.
        let mut previous: HashMap<String, Candidate> = self.candidates.drain(..).map(|entry| (entry.record.key.clone(), entry)).collect();
        for record in records {
            let written = AccessTime::written(record.revision);
            self.candidates.push(Candidate {
                used: recency.last_read(tenant, &record.key).map_or(written, |read| read.max(written)),
                reserved_at: previous.remove(&record.key).and_then(|entry| entry.reserved_at),
                record,
            });
        }
        if !is_all {
            self.candidates
                .extend(previous.into_values().filter(|entry| !entry.is_reserved(now)));
        }
        self.candidates.sort_by_key(|entry| entry.used);
        Ok(is_all)
    }

    /// Drops the warmest candidates above the limits.
    fn trim(&mut self, now: Instant) {
        let mut kept = 0;
        let mut bytes = 0;
        self.candidates.retain(|entry| {
            if !entry.is_reserved(now) {
                kept += 1;
                bytes += entry.record.key.len();
            }
            kept <= MAX_CANDIDATES && bytes <= MAX_KEY_BYTES
        });
        self.candidates.shrink_to(2 * MAX_CANDIDATES);
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::{Eviction, TenantLimits};

    use super::*;
    use crate::{
        fixtures::{config, new_put},
        state::{Command, CommittedEntry, EntryBody, EntryId, Machine, Operation, Proposal},
        storage::FjallStore,
    };

    const TENANT: TenantId = TenantId(1);

    /// A write may list 1 MiB of victim keys, which is half of the records here.
    #[test]
    fn nothing_is_evicted_if_the_write_would_still_exceed_the_quota() {
        let directory = tempfile::tempdir().unwrap();
        let (mut machine, views) = Machine::open(FjallStore::open(directory.path()).unwrap()).unwrap();
        let mut index = 0;
        let mut run = |command| {
            index += 1;
            let proposal = Proposal { time_ms: 1, command };
            let id = EntryId { term: 1, index };
            let body = EntryBody::Proposal(proposal);
            machine.apply(vec![CommittedEntry { id, body }]).unwrap();
        };
        let quota = |quota_keys| Command::PutTenant {
            name: "t".to_owned(),
            config: config(
                "uid",
                TenantLimits {
                    quota_keys,
                    max_key_length: 2_048,
                    eviction: Eviction::LeastRecentlyUsed,
                    ..TenantLimits::default()
                },
            ),
        };
        run(quota(1_100));
        let put = |number| Operation::Put(new_put(&format!("{number:02000}"), "v"));
        run(Command::Write(Write::new(TENANT, (0..1_100).map(put).collect())));
        let choose = |records| {
            let space = Capacity { records, bytes: records };
            let query = VictimQuery {
                tenant: TENANT,
                space,
                protected: Vec::new(),
            };
            let selection = EvictionPool::default().choose(&views.latest(), &ReadRecency::default(), &query, Instant::now());
            selection.unwrap().len()
        };
        assert_eq!(choose(1), 1);
        run(quota(1_000));
        assert_eq!(choose(1), 101);
        run(quota(10));
        assert_eq!(choose(1), 0);
        assert_eq!(choose(0), WorkLimit::STEP.rows as usize, "the cache shrinks in steps");
    }
}
