//! What the state machine holds in memory: the counters, the settings, the tenants and what they use.
//!
//! All of it follows from the rows, and a restart builds it again from them. Cloning is cheap: a batch works on a copy, which takes the
//! place of the original when the rows are written, and a view keeps the copy of its own moment.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use kvfleet_api::admin::{Settings, SettingsStatus};

use super::{
    change::ChangeCounts,
    checkpoint::{CHECKPOINT_INTERVAL, Checkpoint, Checkpoints},
    digest::Digest,
    keys::{self, TenantRow},
    level::Level,
    meta::{load, load_level, load_number},
    ranges::{RangeDelete, RangeDeletes},
    tenants::{Tenant, TenantId, Tenants},
    tombstone,
    usage::{QuotaUsage, Usage, UsageTable},
};
use crate::storage::{Direction, KeyRange, Keyspace, Reader, StoreError};

/// For so long a request may be remembered beyond its end, at least: those that end one by one go together.
const REQUEST_REAP_DELAY_MS: u64 = 1_000;
/// So much longer than they must a tenant's tombstones are kept, milliseconds: one command removes those of a minute.
const TOMBSTONE_REAP_DELAY_MS: u64 = 60_000;

/// The state in memory.
#[derive(Clone)]
pub(super) struct Tables {
    /// The last revision taken.
    pub(super) revision: u64,
    /// The last stamp.
    pub(super) clock_ms: u64,
    /// The id that the next tenant takes.
    pub(super) next_tenant: u32,
    /// The feature level of the group.
    pub(super) level: Level,
    /// The newest level that this program knows: no part of the state, and never below `level`.
    pub(super) max_level: Level,
    /// In force.
    pub(super) settings: Arc<SettingsStatus>,
    /// All of them.
    pub(super) tenants: Arc<Tenants>,
    /// Range deletes that hide records still.
    pub(super) ranges: Arc<RangeDeletes>,
    /// What they use.
    pub(super) usage: UsageTable,
    /// No row of keyspace `ttl` lies before this key.
    pub(super) ttl_cursor: Vec<u8>,
    /// How many rows of tenants are expired, counted and not swept.
    pub(super) expired: u64,
    /// All rows of keyspace `ttl` before this key are counted in `expired` and in their tenant's usage, no other one is. It follows the
    /// clock, a bounded number of rows per entry.
    pub(super) ttl_counted: Vec<u8>,
    /// No uncounted record expires before this moment. A bound, not an exact figure: a deletion does not move it. Members may have
    /// different ones, but each has one up to the clock exactly while expired rows are left uncounted.
    pub(super) next_expiry_ms: u64,
    /// Elements of lists wait to be removed that went at this moment or later.
    pub(super) deleted_lists_ms: Option<u64>,
    /// No remembered request ends before this moment; none when none is remembered.
    pub(super) request_expiry_ms: Option<u64>,
    /// Of all records and tenants.
    pub(super) digest: Digest,
    /// Join tokens by number: whom each lets in, and when it ends, Unix milliseconds.
    pub(super) tokens: Arc<BTreeMap<u64, (u64, u64)>>,
    /// How many changes of records this member has applied since it started.
    pub(super) change_counts: ChangeCounts,
    /// Where members compare. Only in memory: after a restart there are none until the log reaches the next.
    pub(super) checkpoints: Checkpoints,
}

impl Tables {
    /// Builds the tables from the rows, unless they are of a newer level than `known`: no row but those that say so is read then.
    pub(super) fn load(reader: &dyn Reader, max_level: Level) -> Result<Self, StoreError> {
        let level = load_level(reader, max_level)?;
        let next_tenant = load_number(reader, keys::NEXT_TENANT)?.unwrap_or(1);
        let (tokens,): (Vec<_>,) = load(reader, keys::TOKENS, "the join tokens")?.unwrap_or_default();
        let mut tables = Tables {
            level,
            max_level,
            revision: load_number(reader, keys::REVISION)?.unwrap_or(0),
            clock_ms: load_number(reader, keys::CLOCK)?.unwrap_or(0),
            next_tenant: u32::try_from(next_tenant)
                .map_err(|_| StoreError::damaged(Keyspace::Meta, "the next tenant's id is too large"))?,
            settings: Arc::new(load(reader, keys::SETTINGS, "settings")?.unwrap_or(SettingsStatus {
                revision: 0,
                settings: Settings::default(),
            })),
            tenants: Arc::default(),
            ranges: Arc::default(),
            usage: UsageTable::default(),
            ttl_cursor: reader.get(Keyspace::Meta, keys::TTL_CURSOR)?.unwrap_or_default().to_vec(),
            expired: 0,
            ttl_counted: Vec::new(),
            next_expiry_ms: 0,
            deleted_lists_ms: first_deleted_list(reader)?,
            request_expiry_ms: first_request_expiry(reader)?,
            digest: match reader.get(Keyspace::Meta, keys::DIGEST)? {
                Some(row) => Digest::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Meta, error))?,
                // Rows from before there was a digest: it follows from them.
                None => Digest::from_rows(reader)?,
            },
            tokens: Arc::new(tokens.into_iter().collect()),
            change_counts: ChangeCounts::default(),
            checkpoints: Checkpoints::default(),
        };
        tables.load_tenants(reader)?;
        tables.load_usage(reader)?;
        tables.load_expired(reader)?;
        Ok(tables)
    }

    /// A copy of everything but the tenants' counters, which are many.
    pub(super) fn without_usage(&mut self) -> Self {
        let usage = std::mem::take(&mut self.usage);
        let copy = self.clone();
        self.usage = usage;
        copy
    }

    /// Puts such a copy back.
    pub(super) fn restore(&mut self, copy: Self) {
        let usage = std::mem::take(&mut self.usage);
        *self = Tables { usage, ..copy };
    }

    /// Notes what the state is after this entry, if members compare there.
    pub(super) fn maybe_checkpoint(&mut self, index: u64) {
        if index.is_multiple_of(CHECKPOINT_INTERVAL) {
            let checkpoint = self.checkpoint(index);
            self.checkpoints.push(checkpoint);
        }
    }

    /// What the state is after the entry with this index.
    pub(super) fn checkpoint(&self, index: u64) -> Checkpoint {
        let parts = [
            self.digest.as_u128().to_be_bytes().as_slice(),
            &self.revision.to_be_bytes(),
            &self.clock_ms.to_be_bytes(),
            &index.to_be_bytes(),
            &self.settings.revision.to_be_bytes(),
            &self.next_tenant.to_be_bytes(),
        ]
        .concat();
        Checkpoint {
            index,
            revision: self.revision,
            digest: Digest::from_bytes(&parts),
        }
    }

    fn load_tenants(&mut self, reader: &dyn Reader) -> Result<(), StoreError> {
        let (mut tenants, mut ranges) = (Tenants::default(), RangeDeletes::default());
        for row in reader.range(Keyspace::Tenants, KeyRange::ALL, Direction::Ascending) {
            let (key, value) = row?;
            match keys::parse_tenant(&key)? {
                TenantRow::Config(id) => {
                    tenants.insert(Tenant::decode(id, &value).map_err(|error| StoreError::damaged(Keyspace::Tenants, error))?)
                }
                TenantRow::Tombstone(id) => tenants.set_tombstone(id, Some(value.to_vec())),
                TenantRow::Range(id) => ranges.insert(
                    id,
                    RangeDelete::decode(&value).map_err(|error| StoreError::damaged(Keyspace::Tenants, error))?,
                ),
            }
        }
        self.tenants = Arc::new(tenants);
        self.ranges = Arc::new(ranges);
        Ok(())
    }

    fn load_usage(&mut self, reader: &dyn Reader) -> Result<(), StoreError> {
        for row in reader.range(Keyspace::Usage, KeyRange::ALL, Direction::Ascending) {
            let (key, value) = row?;
            let tenant = keys::parse_usage(&key)?;
            let stored = Usage::decode(&value).map_err(|error| StoreError::damaged(Keyspace::Usage, error))?;
            self.usage.change(tenant, |usage| *usage = stored);
        }
        Ok(())
    }

    /// Counts what the other members have counted, no more and no less: quotas are decided by it.
    fn load_expired(&mut self, reader: &dyn Reader) -> Result<(), StoreError> {
        match reader.get(Keyspace::Meta, keys::TTL_COUNTED)? {
            Some(counted) => (self.ttl_counted, self.next_expiry_ms) = (counted.to_vec(), self.clock_ms),
            None => self.mark_all_counted(),
        }
        let counted = KeyRange {
            start: Bound::Included(self.ttl_cursor.clone()),
            end: Bound::Excluded(self.ttl_counted.clone()),
        };
        for row in reader.range(Keyspace::Ttl, counted, Direction::Ascending) {
            let (_, tenant, _) = keys::parse_ttl(&row?.0)?;
            self.count_expired(tenant);
        }
        Ok(())
    }

    /// Counts a row of keyspace `ttl` as expired.
    pub(super) fn count_expired(&mut self, tenant: TenantId) {
        // Rows of a deleted tenant were taken off its counters when it was deleted.
        if self.tenants.by_id(tenant).is_some() {
            self.usage.change(tenant, |usage| usage.expired += 1);
            self.expired += 1;
        }
    }

    /// Every row is counted that is expired at the clock.
    pub(super) fn mark_all_counted(&mut self) {
        self.ttl_counted = keys::ttl_end(self.clock_ms);
        self.next_expiry_ms = self.next_expiry_ms.max(self.clock_ms + 1);
    }

    /// Whether rows wait for `Reap`.
    pub(super) fn reap_due(&self) -> bool {
        self.deleted_lists_ms.is_some() || self.tenants.has_tombstones()
    }

    /// Whether requests are remembered longer than they need be. Some time later than at once, so that many go together.
    pub(super) fn reap_requests_due(&self, now_ms: u64) -> bool {
        let first = self.request_expiry_ms;
        first.is_some_and(|first| first.saturating_add(REQUEST_REAP_DELAY_MS) <= now_ms)
    }

    /// Which tombstones of a tenant are to go: those kept since this moment or before, and more until so many bytes are gone.
    pub(super) fn tombstone_cutoff(&self, tenant: TenantId) -> TombstoneCutoff {
        let Some(owner) = self.tenants.by_id(tenant) else {
            return TombstoneCutoff {
                time_ms: u64::MAX,
                bytes: u64::MAX,
            };
        };
        let (used, budget) = (self.usage.get(tenant).tombstones, tombstone::budget(&owner.config.limits));
        let bytes = if used > budget { used - budget + budget / 16 } else { 0 };
        TombstoneCutoff {
            time_ms: self.clock_ms.saturating_sub(self.settings.settings.tombstone_retention_ms),
            bytes,
        }
    }

    /// Whether some of them wait to be removed. A while later than they could, so that many that come one by one go together.
    pub(super) fn tombstones_due(&self, tenant: TenantId) -> bool {
        let usage = self.usage.get(tenant);
        let cutoff = self.tombstone_cutoff(tenant);
        usage.tombstones > 0 && (cutoff.bytes > 0 || usage.tombstones_from_ms.saturating_add(TOMBSTONE_REAP_DELAY_MS) <= cutoff.time_ms)
    }

    /// What a tenant has, for its quotas.
    pub(super) fn quota_usage(&self, tenant: TenantId) -> QuotaUsage {
        let usage = self.usage.get(tenant);
        QuotaUsage {
            bytes: usage.bytes,
            keys: usage.live_keys(),
            expired: usage.expired,
            has_uncounted: self.has_uncounted(),
            has_hidden: !self.ranges.of(tenant).is_empty(),
        }
    }

    /// Whether rows that are expired at the clock are left uncounted.
    pub(super) fn has_uncounted(&self) -> bool {
        self.next_expiry_ms <= self.clock_ms
    }

    /// The rows that are not counted, up to this moment.
    pub(super) fn uncounted(&self, time_ms: u64) -> KeyRange {
        keys::ttl_until(self.ttl_counted.clone().max(self.ttl_cursor.clone()), time_ms)
    }
}

/// When the first of the remembered requests ends.
fn first_request_expiry(reader: &dyn Reader) -> Result<Option<u64>, StoreError> {
    let mut rows = reader.range(Keyspace::Requests, keys::request_expiries(0), Direction::Ascending);
    rows.next().map(|row| Ok(keys::parse_request_expiry(&row?.0)?.0)).transpose()
}

/// How far the tombstones of a tenant are to go.
pub(super) struct TombstoneCutoff {
    pub(super) time_ms: u64,
    pub(super) bytes: u64,
}

/// When the first list went whose elements are there still.
fn first_deleted_list(reader: &dyn Reader) -> Result<Option<u64>, StoreError> {
    let mut rows = reader.range(Keyspace::Elements, keys::deleted_lists(0), Direction::Ascending);
    rows.next().map(|row| Ok(keys::parse_deleted_list(&row?.0)?.0)).transpose()
}
