//! What readers see: the state between two batches.
//!
//! A [`View`] never changes. It holds the tables of its moment and a reader that was opened by the apply thread after that batch and
//! before the next: a picture opened at any other time may show parts of a batch. It also keeps old rows from being freed, so it is
//! held for one request, not longer. Absent by design: waiting for a quorum (`raft`), and access rules (`app`).

pub(super) mod eviction;
pub(super) mod expired;
mod get_many;
pub(super) mod ranges;
mod requests;
pub(super) mod scan;
pub(super) mod tombstones;

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_api::{
    admin::{Settings, SettingsStatus},
    tenant::{RateLimit, TenantLimits, TenantState, TenantStatus},
    usage::Used,
};

use super::{
    change::ChangeCounts,
    checkpoint::Checkpoint,
    digest::Digest,
    keys,
    level::Level,
    list::List,
    meta::{self, EntryId},
    operation::checks,
    record::{Header, Record},
    refusal::Refusal,
    tables::Tables,
    tenants::{Tenant, TenantId},
};
use crate::storage::{Direction, KeyRange, Keyspace, Reader, Rows, StoreError};

/// The state at one moment.
#[derive(Clone)]
pub struct View {
    pub(super) applied: Option<EntryId>,
    pub(super) membership: Option<(EntryId, Bytes)>,
    pub(super) tables: Tables,
    pub(super) reader: Arc<dyn Reader>,
}

impl View {
    /// What the rows say, unless they are of a newer level than `known`.
    pub(super) fn load(reader: Arc<dyn Reader>, max_level: Level) -> Result<Self, StoreError> {
        Ok(View {
            tables: Tables::load(reader.as_ref(), max_level)?,
            applied: meta::load(reader.as_ref(), keys::APPLIED, "a place in the log")?,
            membership: meta::load(reader.as_ref(), keys::MEMBERSHIP, "a membership")?,
            reader,
        })
    }

    /// The same view over other rows.
    pub(super) fn with_reader(&self, reader: impl FnOnce(Arc<dyn Reader>) -> Arc<dyn Reader>) -> Self {
        let mut view = self.clone();
        view.reader = reader(view.reader);
        view
    }

    /// The last entry that it contains.
    pub fn applied(&self) -> Option<EntryId> {
        self.applied
    }

    /// The last membership that it contains, in raft's own encoding.
    pub fn membership(&self) -> Option<(EntryId, Bytes)> {
        self.membership.clone()
    }

    /// The digest of its records and tenants, as it was kept while they were written.
    pub fn digest(&self) -> Digest {
        self.tables.digest
    }

    /// What the state was at fixed places of the log, oldest first, and what it is now; to be compared with another member's.
    pub fn checkpoints(&self) -> Vec<Checkpoint> {
        let mut checkpoints = self.tables.checkpoints.to_vec();
        checkpoints.extend(self.applied.map(|applied| self.tables.checkpoint(applied.index)));
        checkpoints
    }

    /// How many changes of records this member has applied since it started.
    pub fn change_counts(&self) -> ChangeCounts {
        self.tables.change_counts
    }

    /// Reads every header and compares the digest of what is there with the digest that was kept. Large values are not read: they are
    /// looked at when they are. Blocks, for long.
    ///
    /// # Errors
    /// [`StoreError::Digest`] when they differ, [`StoreError::Read`] when a row cannot be read.
    pub fn scrub(&self) -> Result<(), StoreError> {
        let found = Digest::from_rows(self.reader.as_ref())?;
        self.verify_digest(found)
    }

    pub(super) fn verify_digest(&self, found: Digest) -> Result<(), StoreError> {
        let expected = self.tables.digest;
        if found == expected {
            return Ok(());
        }
        Err(StoreError::DigestMismatch {
            found: found.to_string(),
            expected: expected.to_string(),
        })
    }

    /// Every row of a keyspace, in the order of the keys. Blocks at each step.
    pub fn rows(&self, keyspace: Keyspace) -> Rows {
        self.reader.range(keyspace, KeyRange::ALL, Direction::Ascending)
    }

    /// The feature level of the group. What needs a higher one must not be proposed. From memory.
    pub fn level(&self) -> Level {
        self.tables.level
    }

    /// The last revision that it contains.
    pub fn revision(&self) -> u64 {
        self.tables.revision
    }

    /// The last stamp that it contains, Unix milliseconds.
    pub fn clock_ms(&self) -> u64 {
        self.tables.clock_ms
    }

    /// The settings in force.
    pub fn settings(&self) -> &Settings {
        &self.tables.settings.settings
    }

    /// The settings with their revision; 0 while they are the defaults.
    pub fn settings_status(&self) -> SettingsStatus {
        SettingsStatus::clone(&self.tables.settings)
    }

    /// The tenant of this name, released ones too. From memory.
    pub fn tenant(&self, name: &str) -> Option<Arc<Tenant>> {
        self.tables.tenants.by_name(name).cloned()
    }

    /// What is enforced for a tenant; none when there is no such tenant. From memory.
    pub fn limits(&self, tenant: TenantId) -> Option<&TenantLimits> {
        self.tables.tenants.by_id(tenant).map(|tenant| &tenant.config.limits)
    }

    /// What a tenant may send; none when there is no such tenant, and below the level at which every member counts. From memory.
    pub fn rate_limit(&self, tenant: TenantId) -> Option<&RateLimit> {
        let tenant = self.tables.tenants.by_id(tenant).filter(|_| self.level() >= Level::FULL_API)?;
        Some(&tenant.config.limits.rate_limit)
    }

    /// All tenants by name, released ones too; their usage as of [`View::clock_ms`]. From memory.
    pub fn tenants(&self) -> Vec<TenantStatus> {
        self.tables.tenants.iter().map(|tenant| self.status(tenant)).collect()
    }

    /// How many tenants are served, released ones not counted. From memory, without copying them.
    pub fn active_tenants(&self) -> usize {
        let tenants = self.tables.tenants.iter();
        tenants.filter(|tenant| tenant.state == TenantState::Active).count()
    }

    /// One tenant; its usage as of [`View::clock_ms`]. From memory.
    pub fn tenant_status(&self, name: &str) -> Option<TenantStatus> {
        self.tables.tenants.by_name(name).map(|tenant| self.status(tenant))
    }

    fn status(&self, tenant: &Tenant) -> TenantStatus {
        tenant.status(self.tables.usage.get(tenant.id).used())
    }

    /// One record; none when it is absent, expired or hidden by a range delete. Blocks on the store: keep it off the async threads.
    ///
    /// # Errors
    /// Those of the store.
    pub fn get(&self, tenant: TenantId, key: &str, now_ms: u64) -> Result<Option<Record>, StoreError> {
        if self.tables.tenants.by_id(tenant).is_none() {
            return Ok(None);
        }
        let row_key = keys::record(tenant, key);
        let Some(row) = self.reader.get(Keyspace::Records, &row_key)? else {
            return Ok(None);
        };
        let header = self.visible_header(tenant, key, &row, now_ms)?;
        header.map(|header| self.load_record(&row_key, header)).transpose()
    }

    /// As [`View::get`], from memory: none when the store must be asked. Never blocks.
    ///
    /// # Errors
    /// [`StoreError::Damaged`].
    #[allow(clippy::option_option)] // Not known, known to be absent, known.
    pub fn get_cached(&self, tenant: TenantId, key: &str, now_ms: u64) -> Result<Option<Option<Record>>, StoreError> {
        if self.tables.tenants.by_id(tenant).is_none() {
            return Ok(Some(None));
        }
        let row_key = keys::record(tenant, key);
        let row = match self.reader.get_cached(Keyspace::Records, &row_key) {
            None => return Ok(None),
            Some(None) => return Ok(Some(None)),
            Some(Some(row)) => row,
        };
        let Some(header) = self.visible_header(tenant, key, &row, now_ms)? else {
            return Ok(Some(None));
        };
        if header.long_list().is_some() {
            return Ok(None);
        }
        if !header.is_separate() {
            return Ok(Some(Some(header.into_record(None))));
        }
        // A value that is not the one that was written is in memory too, once it was read: reading it again tells the damage.
        let value = self.reader.get_cached(Keyspace::Values, &row_key).flatten();
        let value = value.filter(|value| header.value_mismatch(Some(value)).is_none());
        Ok(value.map(|value| Some(header.into_record(Some(value)))))
    }

    /// The header of a record, expired, hidden or not: what a write of this key takes the place of. Blocks.
    ///
    /// # Errors
    /// Those of the store.
    pub(super) fn raw_header(&self, tenant: TenantId, key: &str) -> Result<Option<Header>, StoreError> {
        let row = self.reader.get(Keyspace::Records, &keys::record(tenant, key))?;
        row.map(|row| Header::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Records, error)))
            .transpose()
    }

    /// The header in the row of this key, if a reader may see the record.
    fn visible_header(&self, tenant: TenantId, key: &str, row: &Bytes, now_ms: u64) -> Result<Option<Header>, StoreError> {
        let header = Header::decode(row).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
        let visible = !header.is_expired(self.effective_time(now_ms)) && !self.is_hidden(tenant, key, &header);
        Ok(Some(header).filter(|_| visible))
    }

    /// Whether a range delete hides the record.
    pub(super) fn is_hidden(&self, tenant: TenantId, key: &str, header: &Header) -> bool {
        self.tables.ranges.hiding(tenant, key, header.revision).is_some()
    }

    /// The record with its value. A value that lies apart is read, and is the one that was written, or damage.
    fn load_record(&self, key: &[u8], header: Header) -> Result<Record, StoreError> {
        if let Some(list) = header.long_list() {
            let value = self.elements(keys::parse_record(key)?.0, list)?;
            return Ok(header.into_record(Some(value)));
        }
        if !header.is_separate() {
            return Ok(header.into_record(None));
        }
        let value = self.reader.get(Keyspace::Values, key)?;
        match header.value_mismatch(value.as_deref()) {
            None => Ok(header.into_record(value)),
            Some(reason) => Err(StoreError::damaged(Keyspace::Values, reason)),
        }
    }

    /// All elements of a list that has rows of its own, as a JSON array.
    fn elements(&self, tenant: TenantId, list: &List) -> Result<Bytes, StoreError> {
        let Some(rows) = list.rows() else { return Ok(list.inline_json()) };
        let range = keys::elements_between(tenant, rows.id, (rows.first, rows.end));
        let found = self.reader.range(Keyspace::Elements, range, Direction::Ascending);
        let indexed = found.map(|row| {
            let (key, text) = row?;
            Ok((keys::parse_element_index(&key)?, text))
        });
        list.assemble(indexed)?
            .map_err(|reason| StoreError::damaged(Keyspace::Elements, reason))
    }

    /// What the tenant uses; records past their expiry are not counted as keys, their bytes are until they are swept.
    ///
    /// # Errors
    /// Those of the store.
    pub fn used(&self, tenant: TenantId, now_ms: u64) -> Result<Used, StoreError> {
        let usage = self.quota_usage_at(tenant, now_ms)?;
        Ok(Used {
            storage: usage.bytes,
            keys: usage.keys,
        })
    }

    /// What the state machine would say of the tenant's quotas to one more record of so many bytes, as far as this view and its memory
    /// tell: what would be replaced is not known. Costs nothing.
    pub(crate) fn check_quota(&self, tenant: &Tenant, charge: u64) -> Result<(), Refusal> {
        checks::quota(&tenant.config.limits, self.quota_usage(tenant.id), None, charge)
    }

    /// Before this moment, Unix milliseconds, no sweep is due. One that has passed means that one may be due, and [`View::sweep_due`] looks.
    /// From memory.
    pub fn next_expiry_ms(&self) -> u64 {
        if self.tables.expired > 0 {
            self.tables.clock_ms
        } else {
            self.tables.next_expiry_ms
        }
    }

    /// Whether rows of deleted tenants and lists wait for `Reap`.
    pub fn reap_due(&self) -> bool {
        self.tables.reap_due()
    }

    /// Whether remembered requests wait for `Reap` at this moment.
    pub fn reap_requests_due(&self, now_ms: u64) -> bool {
        self.tables.reap_requests_due(self.effective_time(now_ms))
    }

    /// What has expired in the log stays expired: a reader's clock behind the view's does not bring it back.
    fn effective_time(&self, now_ms: u64) -> u64 {
        now_ms.max(self.tables.clock_ms)
    }
}
