//! The in-memory part of the state: counters, settings, tenants and their usage.
//!
//! It is derived from the rows and rebuilt from them on restart. Cloning is cheap: a batch works on a copy that replaces the original once
//! its rows are written, and each view keeps its own copy.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use kvfleet_api::{
    admin::{Settings, SettingsStatus},
    moves::MoveState,
};

use super::{
    accounts::table::AccountTable,
    change::ChangeCounts,
    codec::fields,
    entries::refusal::Refusal,
    level::Level,
    long_write::table::LongWrite,
    rows::{
        digest::{CHECKPOINT_INTERVAL, Checkpoint, Checkpoints, Digest},
        keys::{self, TenantRow},
        meta::{load, load_level, load_number},
        ranges::{RangeDelete, RangeDeletes},
        tombstone,
        usage::{QuotaUsage, Usage, UsageTable},
    },
    tenants::{Tenant, TenantId, Tenants},
    transfers::{TransferName, table::Transfers},
};
use crate::storage::{Direction, KeyRange, Keyspace, Reader, StoreError};

/// Delay before expired idempotency records are reaped, so that one command removes many.
const REQUEST_REAP_DELAY_MS: u64 = 1_000;
/// Delay after the retention ends before tombstones are reaped, so that one command removes a minute's worth.
const TOMBSTONE_REAP_DELAY_MS: u64 = 60_000;

#[derive(Clone)]
pub(super) struct Tables {
    /// The last allocated revision.
    pub(super) revision: u64,
    /// The time of the last entry.
    pub(super) clock_ms: u64,
    /// The next tenant id to allocate.
    pub(super) next_tenant: u32,
    /// The feature level of the group.
    pub(super) level: Level,
    /// The highest level that this process supports. Not replicated, and never below `level`.
    pub(super) max_level: Level,
    pub(super) settings: Arc<SettingsStatus>,
    pub(super) tenants: Arc<Tenants>,
    /// Pending range deletes.
    pub(super) ranges: Arc<RangeDeletes>,
    pub(super) transfers: Transfers,
    pub(super) long_write: Option<LongWrite>,
    pub(super) usage: UsageTable,
    pub(super) accounts: AccountTable,
    /// No row of keyspace `ttl` precedes this key.
    pub(super) ttl_cursor: Vec<u8>,
    /// Number of rows of existing tenants that are counted as expired but not yet swept.
    pub(super) expired: u64,
    /// Exactly the `ttl` rows before this key are counted in `expired` and in their tenant's usage. It follows the clock by a bounded
    /// number of rows per entry.
    pub(super) ttl_counted: Vec<u8>,
    /// A lower bound on the expiry of uncounted records; deletions do not update it. It may differ between members, but on each it is at
    /// most `clock_ms` exactly while uncounted expired rows remain.
    pub(super) next_expiry_ms: u64,
    /// The earliest deletion time of a list whose elements await reaping.
    pub(super) deleted_lists_ms: Option<u64>,
    /// A lower bound on the expiry of idempotency records, or `None` if there are none.
    pub(super) request_expiry_ms: Option<u64>,
    /// The digest of all covered rows.
    pub(super) digest: Digest,
    /// The time of the last correction of the digest, or 0.
    pub(super) digest_corrected_ms: u64,
    /// Join tokens by number, each with its member and its expiry in Unix milliseconds.
    pub(super) tokens: Arc<BTreeMap<u64, (u64, u64)>>,
    /// The last revision before each rebuild.
    pub(super) rebuilds: Arc<Vec<u64>>,
    /// Changes that this member has applied since it started.
    pub(super) change_counts: ChangeCounts,
    /// Not stored. See `View::written_bytes`.
    pub(super) written_bytes: u64,
    /// Not persisted: after a restart there are none until the log reaches the next checkpoint index.
    pub(super) checkpoints: Checkpoints,
}

impl Tables {
    /// Builds the tables from the rows. Fails before reading any other row if the stored level is above `max_level`.
    pub(super) fn load(reader: &dyn Reader, max_level: Level) -> Result<Self, StoreError> {
        let level = load_level(reader, max_level)?;
        let next_tenant = load_number(reader, keys::NEXT_TENANT)?.unwrap_or(1);
        let (tokens,): (Vec<_>,) = load(reader, keys::TOKENS, "the join tokens")?.unwrap_or_default();
        let (rebuilds,): (Vec<_>,) = load(reader, keys::REBUILDS, "the rebuilds")?.unwrap_or_default();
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
            transfers: Transfers::default(),
            long_write: load(reader, keys::LONG_WRITE, "a long write")?,
            usage: UsageTable::default(),
            accounts: AccountTable::load(reader)?,
            ttl_cursor: reader.get(Keyspace::Meta, keys::TTL_CURSOR)?.unwrap_or_default().to_vec(),
            expired: 0,
            ttl_counted: Vec::new(),
            next_expiry_ms: 0,
            deleted_lists_ms: first_deleted_list(reader)?,
            request_expiry_ms: first_request_expiry(reader)?,
            digest: match reader.get(Keyspace::Meta, keys::DIGEST)? {
                Some(row) => Digest::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Meta, error))?,
                // The rows predate the digest, so compute it.
                None => Digest::from_rows(reader)?,
            },
            digest_corrected_ms: load_number(reader, keys::DIGEST_CORRECTED)?.unwrap_or(0),
            tokens: Arc::new(tokens.into_iter().collect()),
            rebuilds: Arc::new(rebuilds),
            change_counts: ChangeCounts::default(),
            written_bytes: 0,
            checkpoints: Checkpoints::default(),
        };
        tables.load_tenants(reader)?;
        tables.load_usage(reader)?;
        tables.load_expired(reader)?;
        Ok(tables)
    }

    /// Clones everything except the usage table, which is large.
    pub(super) fn without_usage(&mut self) -> Self {
        let usage = std::mem::take(&mut self.usage);
        let copy = self.clone();
        self.usage = usage;
        copy
    }

    /// Restores a copy made by `without_usage`.
    pub(super) fn restore(&mut self, copy: Self) {
        let usage = std::mem::take(&mut self.usage);
        *self = Tables { usage, ..copy };
    }

    /// Takes a checkpoint if `index` is a checkpoint index.
    pub(super) fn maybe_checkpoint(&mut self, index: u64) {
        if index.is_multiple_of(CHECKPOINT_INTERVAL) {
            let checkpoint = self.checkpoint(index);
            self.checkpoints.push(checkpoint);
        }
    }

    /// Computes the checkpoint of the current state, which is the state after entry `index`.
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
        let mut tenants = Tenants::default();
        let mut ranges = RangeDeletes::default();
        for row in reader.range(Keyspace::Tenants, KeyRange::ALL, Direction::Ascending) {
            let (key, value) = row?;
            match keys::parse_tenant(&key)? {
                TenantRow::Config(id) => {
                    tenants.insert(Tenant::decode(id, &value).map_err(|error| StoreError::damaged(Keyspace::Tenants, error))?)
                }
                TenantRow::Tombstone(id) => tenants.set_tombstone(id, Some(value.to_vec())),
                TenantRow::Staged(id) => {
                    let staged =
                        fields::decode("a staged transfer", &value).map_err(|error| StoreError::damaged(Keyspace::Tenants, error))?;
                    Arc::make_mut(&mut self.transfers.staged).insert(id, Arc::new(staged));
                }
                TenantRow::StagedSettings(_) => {}
                TenantRow::Committed(revision) => {
                    let committed = fields::decode("a committed transfer", &value);
                    let committed = committed.map_err(|error| StoreError::damaged(Keyspace::Tenants, error))?;
                    Arc::make_mut(&mut self.transfers.committed).insert(revision, Arc::new(committed));
                }
                TenantRow::Note(number) => {
                    let note = fields::decode("a note of a restore", &value);
                    let note = note.map_err(|error| StoreError::damaged(Keyspace::Tenants, error))?;
                    Arc::make_mut(&mut self.transfers.notes).insert(number, Arc::new(note));
                }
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
        for row in reader.range(Keyspace::Elements, keys::all_unowned(), Direction::Ascending) {
            let (tenant, _) = keys::parse_unowned(&row?.0)?;
            self.usage.change(tenant, |usage| usage.unowned += 1);
        }
        Ok(())
    }

    /// Counts exactly the expired rows that the other members have counted, because quota decisions depend on the count.
    fn load_expired(&mut self, reader: &dyn Reader) -> Result<(), StoreError> {
        match reader.get(Keyspace::Meta, keys::TTL_COUNTED)? {
            Some(counted) => {
                self.ttl_counted = counted.to_vec();
                self.next_expiry_ms = self.clock_ms;
            }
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

    /// Whether the rows under this storage id belong to a tenant or a staged transfer. Only those have usage counters.
    pub(super) fn is_in_use(&self, storage_id: TenantId) -> bool {
        self.tenants.by_id(storage_id).is_some() || self.transfers.staged.contains_key(&storage_id)
    }

    /// Returns the time at which a long write has locked the tenant.
    pub(super) fn locked_since(&self, storage_id: TenantId) -> Option<u64> {
        self.long_write.filter(|write| write.tenant == storage_id).map(|write| write.at_ms)
    }

    /// Looks up the tenant of a write.
    pub(super) fn write_target(&self, storage_id: TenantId) -> Result<&Arc<Tenant>, Refusal> {
        if self.locked_since(storage_id).is_some() {
            return Err(Refusal::TenantLocked);
        }
        self.unfrozen_tenant(storage_id)
    }

    pub(super) fn unfrozen_tenant(&self, storage_id: TenantId) -> Result<&Arc<Tenant>, Refusal> {
        match self.tenants.by_id(storage_id) {
            Some(tenant) if tenant.refuses_changes(self.clock_ms) => Err(Refusal::TenantMoving),
            Some(tenant) => Ok(tenant),
            None if self.transfers.has_replaced(storage_id) => Err(Refusal::TenantRestored),
            None => Err(Refusal::TenantUnknown),
        }
    }

    /// Checks that no move prevents creating or changing the tenant with this name.
    pub(super) fn check_not_moving(&self, name: &str) -> Result<(), Refusal> {
        let is_moving = match self.tenants.by_name(name) {
            Some(tenant) => tenant.refuses_changes(self.clock_ms),
            None => self.transfers.arrival(name).is_some(),
        };
        if is_moving { Err(Refusal::TenantMoving) } else { Ok(()) }
    }

    /// Whether a move keeps the accounts with this permanent id from changing.
    pub(super) fn has_frozen_accounts(&self, tenant: TenantId, now_ms: u64) -> bool {
        self.tenants
            .by_permanent_id(tenant)
            .is_some_and(|tenant| tenant.refuses_changes(now_ms))
    }

    pub(super) fn move_state(&self, name: &TransferName) -> MoveState {
        let departing = self.tenants.departing(&name.tenant, &name.id);
        let incoming = self.transfers.incoming(name);
        let storage_id = departing.map(|(tenant, _)| tenant.id).or(incoming.map(|(id, ..)| id));
        let used = storage_id.map(|id| self.usage.get(id)).unwrap_or_default().used();
        let page_bytes = match incoming {
            Some((.., incoming)) if departing.is_none() => incoming.page_bytes,
            _ => 0,
        };
        MoveState {
            id: name.id.clone(),
            tenant: name.tenant.clone(),
            storage_id: storage_id.map_or(0, |id| id.0),
            bytes: used.storage.saturating_add(page_bytes),
            keys: used.keys,
            departure: departing.map(|(_, departure)| departure.clone()),
            arrival: incoming.map(|(.., incoming)| incoming.describe()),
            committed: storage_id.is_none() && self.transfers.find_committed(name).is_some(),
        }
    }

    /// Counts a row of keyspace `ttl` as expired.
    pub(super) fn count_expired(&mut self, tenant: TenantId) {
        // Deleting the tenant already cleared its counters.
        if self.is_in_use(tenant) {
            self.usage.change(tenant, |usage| usage.expired += 1);
            self.expired += 1;
        }
    }

    /// Records that all rows expired by `clock_ms` have been counted.
    pub(super) fn mark_all_counted(&mut self) {
        self.ttl_counted = keys::ttl_end(self.clock_ms);
        self.next_expiry_ms = self.next_expiry_ms.max(self.clock_ms + 1);
    }

    /// Whether deleted lists or tenants await `Reap`.
    pub(super) fn reap_due(&self) -> bool {
        self.deleted_lists_ms.is_some() || self.tenants.has_tombstones()
    }

    /// Whether the unowned pages under a storage id may be removed.
    pub(super) fn may_reap_pages(&self, storage_id: TenantId) -> bool {
        match self.tenants.by_id(storage_id) {
            // A long write can delete an owner in one slice, and give its pages another in a later one.
            Some(tenant) => !tenant.refuses_changes(self.clock_ms) && self.locked_since(storage_id).is_none(),
            // A later load can bring the owner without its unchanged pages.
            None => !self.transfers.staged.contains_key(&storage_id),
        }
    }

    /// Whether idempotency records have been expired for long enough to be reaped.
    pub(super) fn reap_requests_due(&self, now_ms: u64) -> bool {
        let first = self.request_expiry_ms;
        first.is_some_and(|first| first.saturating_add(REQUEST_REAP_DELAY_MS) <= now_ms)
    }

    /// Determines which of a tenant's tombstones to reap.
    pub(super) fn tombstone_cutoff(&self, tenant: TenantId) -> TombstoneCutoff {
        if let Some(standby) = self.transfers.standby(tenant) {
            // A load backdates a tombstone if the source's clock is ahead.
            let time_ms = standby.seal.tombstones_from_ms.saturating_sub(TOMBSTONE_REAP_DELAY_MS);
            return TombstoneCutoff { time_ms, bytes: 0 };
        }
        let Some(owner) = self.tenants.by_id(tenant) else {
            // Any other staged transfer keeps all, and a deleted tenant none.
            let limit = if self.is_in_use(tenant) { 0 } else { u64::MAX };
            return TombstoneCutoff {
                time_ms: limit,
                bytes: limit,
            };
        };
        let used = self.usage.get(tenant).tombstones;
        let budget = tombstone::budget(&owner.config.limits);
        let bytes = if used > budget { used - budget + budget / 16 } else { 0 };
        TombstoneCutoff {
            time_ms: self.clock_ms.saturating_sub(self.settings.settings.tombstone_retention_ms),
            bytes,
        }
    }

    /// Whether the tenant's tombstones exceed their budget, or have been past their retention for long enough to be reaped.
    pub(super) fn tombstones_due(&self, tenant: TenantId) -> bool {
        let usage = self.usage.get(tenant);
        let cutoff = self.tombstone_cutoff(tenant);
        usage.tombstones > 0 && (cutoff.bytes > 0 || usage.tombstones_from_ms.saturating_add(TOMBSTONE_REAP_DELAY_MS) <= cutoff.time_ms)
    }

    /// Returns a tenant's usage for quota checks.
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

    /// Whether expired rows remain uncounted.
    pub(super) fn has_uncounted(&self) -> bool {
        self.next_expiry_ms <= self.clock_ms
    }

    /// Returns the range of uncounted `ttl` rows that expire at or before `time_ms`.
    pub(super) fn uncounted(&self, time_ms: u64) -> KeyRange {
        keys::ttl_until(self.ttl_counted.clone().max(self.ttl_cursor.clone()), time_ms)
    }
}

/// Returns the earliest expiry of an idempotency record.
fn first_request_expiry(reader: &dyn Reader) -> Result<Option<u64>, StoreError> {
    let mut rows = reader.range(Keyspace::Requests, keys::request_expiries(0), Direction::Ascending);
    rows.next().map(|row| Ok(keys::parse_request_expiry(&row?.0)?.0)).transpose()
}

/// Selects the tombstones to reap: those created at or before `time_ms`, and then more until `bytes` have been freed.
pub(super) struct TombstoneCutoff {
    pub(super) time_ms: u64,
    pub(super) bytes: u64,
}

/// Returns the earliest deletion time of a list that still has element rows.
fn first_deleted_list(reader: &dyn Reader) -> Result<Option<u64>, StoreError> {
    let mut rows = reader.range(Keyspace::Elements, keys::deleted_lists(0), Direction::Ascending);
    rows.next().map(|row| Ok(keys::parse_deleted_list(&row?.0)?.0)).transpose()
}
