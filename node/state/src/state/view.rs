//! An immutable view of the state between two batches, which serves all reads.
//!
//! A [`View`] holds a copy of the tables and a store reader that the apply thread opened between two batches; a reader opened at any other
//! time could see a partial batch. A view prevents old rows from being freed, so hold it for one request only. Quorum checks belong to
//! `raft`, and authorisation to `app`.

mod accounts;
pub(super) mod carried;
pub(super) mod copy;
pub(super) mod eviction;
pub(super) mod expired;
pub(super) mod expiry_index;
mod long_write;
mod pages;
pub(super) mod pending_removals;
mod prefetch;
pub(super) mod ranges;
mod requests;
pub(super) mod scan;
mod transfers;
mod unowned;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kvfleet_api::{
    admin::{Settings, SettingsStatus},
    tenant::{DefaultConsistency, RateLimit, TenantLimits, TenantReport, TenantState},
    usage::Used,
};

use super::{
    change::ChangeCounts,
    entries::refusal::Refusal,
    level::Level,
    operation::checks,
    rows::{
        digest::{Checkpoint, Digest},
        keys,
        list::List,
        meta::{self, EntryId},
        record::{Header, Record},
    },
    tables::Tables,
    tenants::{Tenant, TenantId, TenantStatus},
};
use crate::storage::{CacheReader, Direction, Keyspace, Reader, Rows, StoreError};

/// The state after one batch.
#[derive(Clone)]
pub struct View {
    pub(super) applied: Option<EntryId>,
    pub(super) membership: Option<(EntryId, Bytes)>,
    pub(super) tables: Tables,
    pub(super) reader: Arc<dyn Reader>,
    pub(super) cached: OnceLock<Arc<View>>,
}

impl View {
    /// Loads the state from the rows. Fails if its level is above `max_level`.
    pub(super) fn load(reader: Arc<dyn Reader>, max_level: Level) -> Result<Self, StoreError> {
        Ok(View {
            tables: Tables::load(reader.as_ref(), max_level)?,
            applied: meta::load(reader.as_ref(), keys::APPLIED, "a log entry id")?,
            membership: meta::load(reader.as_ref(), keys::MEMBERSHIP, "a membership")?,
            reader,
            cached: OnceLock::new(),
        })
    }

    /// Returns a copy of the view with a different reader.
    pub(super) fn with_reader(&self, reader: impl FnOnce(Arc<dyn Reader>) -> Arc<dyn Reader>) -> Self {
        let mut view = self.clone();
        view.reader = reader(view.reader);
        view.cached = OnceLock::new();
        view
    }

    /// Returns a copy that never blocks. Its reads fail with [`StoreError::NotCached`] instead.
    pub fn cached(&self) -> &Arc<View> {
        self.cached
            .get_or_init(|| Arc::new(self.with_reader(|reader| Arc::new(CacheReader(reader)))))
    }

    /// Returns the last applied entry.
    pub fn applied(&self) -> Option<EntryId> {
        self.applied
    }

    /// Returns the last applied membership, in the encoding of `raft`.
    pub fn membership(&self) -> Option<(EntryId, Bytes)> {
        self.membership.clone()
    }

    /// Returns the incrementally maintained row digest.
    pub fn digest(&self) -> Digest {
        self.tables.digest
    }

    /// Returns the recent checkpoints, oldest first, followed by one for the current state, for comparison with other members.
    pub fn checkpoints(&self) -> Vec<Checkpoint> {
        let mut checkpoints = self.tables.checkpoints.to_vec();
        checkpoints.extend(self.applied.map(|applied| self.tables.checkpoint(applied.index)));
        checkpoints
    }

    /// Returns the number of changes that this member has applied since it started.
    pub fn change_counts(&self) -> ChangeCounts {
        self.tables.change_counts
    }

    /// Returns the size of the rows that this member has written since it started. An older view keeps about the difference in memory.
    pub fn written_bytes(&self) -> u64 {
        self.tables.written_bytes
    }

    /// Recomputes the digest from the rows and compares it with the stored one. Large values are skipped, because every read verifies them.
    /// Blocks for a long time.
    ///
    /// # Errors
    /// [`StoreError::DigestMismatch`] on a mismatch, and [`StoreError::Read`] if a row cannot be read.
    pub fn scrub(&self) -> Result<(), StoreError> {
        self.tables.digest.verify(Digest::from_rows(self.reader.as_ref())?)
    }

    /// Returns a function that scans like [`View::scrub`], and returns the drift: the digest of the rows minus the stored one. It does not
    /// hold the view, which would keep all later writes in memory.
    pub fn begin_scrub(&self) -> impl FnOnce() -> Result<u128, StoreError> + Send + use<> {
        let stored = self.tables.digest;
        let scan = Digest::begin_scan(self.reader.as_ref());
        move || Ok(stored.drift(scan()?))
    }

    /// Returns the time of the last correction of the digest in Unix milliseconds, or 0.
    pub fn digest_corrected_ms(&self) -> u64 {
        self.tables.digest_corrected_ms
    }

    /// Iterates over a keyspace in key order. Each step blocks. The iterator outlives the view, as in [`Reader::scan`].
    pub fn rows(&self, keyspace: Keyspace) -> Rows {
        self.reader.scan(keyspace)
    }

    /// Returns the group's feature level. Commands that need a higher level must not be proposed. No I/O.
    pub fn level(&self) -> Level {
        self.tables.level
    }

    pub fn revision(&self) -> u64 {
        self.tables.revision
    }

    /// Returns the time of the last applied entry, in Unix milliseconds.
    pub fn clock_ms(&self) -> u64 {
        self.tables.clock_ms
    }

    pub fn settings(&self) -> &Settings {
        &self.tables.settings.settings
    }

    /// Returns the settings with their revision, which is 0 for the defaults.
    pub fn settings_status(&self) -> SettingsStatus {
        SettingsStatus::clone(&self.tables.settings)
    }

    /// Looks up a tenant by name, including released tenants. No I/O.
    pub fn tenant(&self, name: &str) -> Option<Arc<Tenant>> {
        self.tables.tenants.by_name(name).cloned()
    }

    /// Looks up a tenant by storage id, including released tenants. No I/O.
    pub fn tenant_by_id(&self, id: TenantId) -> Option<Arc<Tenant>> {
        self.tables.tenants.by_id(id).cloned()
    }

    /// Returns the storage id of the tenant with this permanent id, which need not exist. No I/O.
    pub fn storage_id(&self, permanent_id: TenantId) -> TenantId {
        self.tables.tenants.storage_id(permanent_id)
    }

    /// Whether `id` is the storage id of a staged transfer. No I/O.
    pub fn is_staged(&self, id: TenantId) -> bool {
        self.tables.transfers.staged.contains_key(&id)
    }

    /// Returns a tenant's limits, or `None` if it does not exist. No I/O.
    pub fn limits(&self, tenant: TenantId) -> Option<&TenantLimits> {
        self.tables.tenants.by_id(tenant).map(|tenant| &tenant.config.limits)
    }

    /// Returns the tenant's share of contended capacity. An unknown tenant has the lowest.
    pub fn weight(&self, tenant: TenantId) -> u32 {
        self.tables.tenants.by_id(tenant).map_or(1, |tenant| tenant.weight())
    }

    /// Returns the consistency level of a read that names none, for the tenant with this permanent id. It is linearizable for an unknown
    /// tenant. No I/O.
    pub fn default_consistency(&self, permanent_id: TenantId) -> DefaultConsistency {
        let tenant = self.tables.tenants.by_id(self.storage_id(permanent_id));
        tenant.map(|tenant| tenant.options.consistency).unwrap_or_default()
    }

    /// Returns a tenant's rate limit, or `None` if the tenant does not exist. No I/O.
    pub fn rate_limit(&self, tenant: TenantId) -> Option<&RateLimit> {
        let tenant = self.tables.tenants.by_id(tenant)?;
        Some(&tenant.config.limits.rate_limit)
    }

    /// Returns all tenants in name order, including released ones, with their usage as of [`View::clock_ms`]. No I/O.
    pub fn tenants(&self) -> Vec<TenantStatus> {
        self.tables.tenants.iter().map(|tenant| self.status(tenant)).collect()
    }

    /// Iterates over the tenants of [`View::tenants`] with their usage, without copying them. No I/O.
    pub fn tenant_usage(&self) -> impl Iterator<Item = (&Tenant, kvfleet_api::tenant::Used)> {
        let tenants = self.tables.tenants.iter();
        tenants.map(|tenant| (&**tenant, self.tables.usage.get(tenant.id).used()))
    }

    /// Whether any tenant has enabled keyspace notifications. No I/O.
    pub fn has_notifications(&self) -> bool {
        self.tables.tenants.any_notifies()
    }

    /// Counts the tenants that are served, without copying them. No I/O.
    pub fn active_tenants(&self) -> usize {
        let tenants = self.tables.tenants.iter();
        tenants
            .filter(|tenant| tenant.state == TenantState::Active && tenant.left_for().is_none())
            .count()
    }

    /// Returns a tenant's status, with its usage as of [`View::clock_ms`]. No I/O.
    pub fn tenant_status(&self, name: &str) -> Option<TenantStatus> {
        self.tables.tenants.by_name(name).map(|tenant| self.status(tenant))
    }

    /// Like [`View::tenants`], with each tenant's declared credentials.
    pub fn tenant_reports(&self) -> Vec<TenantReport> {
        self.tables.tenants.iter().map(|tenant| self.report(tenant)).collect()
    }

    /// Like [`View::tenant_status`], with the tenant's declared credentials.
    pub fn tenant_report(&self, name: &str) -> Option<TenantReport> {
        self.tables.tenants.by_name(name).map(|tenant| self.report(tenant))
    }

    fn report(&self, tenant: &Tenant) -> TenantReport {
        let mut report = self.status(tenant).into_report(&tenant.access, tenant.weight);
        report.options = tenant.options;
        report.origin = tenant.origin;
        report.departure = tenant.departure.clone();
        report
    }

    fn status(&self, tenant: &Tenant) -> TenantStatus {
        tenant.status(self.tables.usage.get(tenant.id).used())
    }

    /// Reads a record. Returns `None` if it is absent, expired or hidden by a range delete. Blocks, so keep it off the async threads.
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

    /// Reads the header of a record that is visible at the view's clock. Blocks.
    pub fn header(&self, tenant: TenantId, key: &str) -> Result<Option<Header>, StoreError> {
        let row = self.reader.get(Keyspace::Records, &keys::record(tenant, key))?;
        row.map_or(Ok(None), |row| self.visible_header(tenant, key, &row, self.clock_ms()))
    }

    /// Reads the value that belongs to a header of this view. Blocks.
    pub fn with_value(&self, tenant: TenantId, key: &str, header: Header) -> Result<Record, StoreError> {
        self.load_record(&keys::record(tenant, key), header)
    }

    /// Like [`View::get`], but reads only from memory and never blocks. The outer `None` is a cache miss.
    #[allow(clippy::option_option)] // Cache miss, absent or present.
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
        if header.long_list().is_some() || header.paged().is_some() {
            return Ok(None);
        }
        if !header.is_separate() {
            return Ok(Some(Some(header.into_record(None))));
        }
        // A corrupt value is cached too once it has been read. Treat it as a miss, so that the read from the store reports the corruption.
        let value = self.reader.get_cached(Keyspace::Values, &row_key).flatten();
        let value = value.filter(|value| header.value_mismatch(Some(value)).is_none());
        Ok(value.map(|value| Some(header.into_record(Some(value)))))
    }

    /// Reads the header that a write to `key` would replace, even if it is expired or hidden. Blocks.
    pub(super) fn raw_header(&self, tenant: TenantId, key: &str) -> Result<Option<Header>, StoreError> {
        let row = self.reader.get(Keyspace::Records, &keys::record(tenant, key))?;
        row.map(|row| Header::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Records, error)))
            .transpose()
    }

    /// Decodes a header, or returns `None` if the record is expired or hidden.
    fn visible_header(&self, tenant: TenantId, key: &str, row: &Bytes, now_ms: u64) -> Result<Option<Header>, StoreError> {
        let header = Header::decode(row).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
        let visible = !header.is_expired(self.effective_time(now_ms)) && !self.is_hidden(tenant, key, &header);
        Ok(visible.then_some(header))
    }

    /// Whether a range delete hides the record.
    pub(super) fn is_hidden(&self, tenant: TenantId, key: &str, header: &Header) -> bool {
        self.tables.ranges.hiding(tenant, key, header.revision).is_some()
    }

    /// Builds the record as a client reads it. The caller must check [`Record::omission`].
    fn load_record(&self, key: &[u8], header: Header) -> Result<Record, StoreError> {
        if header.paged().is_some() {
            let value = self.join(keys::parse_record(key)?.0, &header)?;
            return Ok(header.into_record(value));
        }
        self.stored_record(key, header)
    }

    /// Builds the record, reading and verifying a separate value or the element rows of a list. Reads no pages.
    fn stored_record(&self, key: &[u8], header: Header) -> Result<Record, StoreError> {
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

    /// Reads all elements of a list as a JSON array.
    fn elements(&self, tenant: TenantId, list: &List) -> Result<Bytes, StoreError> {
        let Some(rows) = list.rows() else { return Ok(list.inline_json()) };
        let range = keys::elements_between(tenant, rows.id, rows.first, rows.end);
        let found = self.reader.range(Keyspace::Elements, range, Direction::Ascending);
        let indexed = found.map(|row| {
            let (key, text) = row?;
            Ok((keys::parse_element_index(&key)?, text))
        });
        list.assemble(indexed)?
            .map_err(|reason| StoreError::damaged(Keyspace::Elements, reason))
    }

    /// Returns a tenant's usage. Expired records do not count as keys, but their bytes count until they are swept.
    pub fn used(&self, tenant: TenantId, now_ms: u64) -> Result<Used, StoreError> {
        let usage = self.quota_usage_at(tenant, now_ms)?;
        Ok(Used {
            storage: usage.bytes,
            keys: usage.keys,
        })
    }

    /// Predicts the quota check for a new record of `charge` bytes, ignoring any record that it would replace. No I/O.
    pub fn check_quota(&self, tenant: &Tenant, charge: u64) -> Result<(), Refusal> {
        checks::quota(&tenant.config.limits, self.quota_usage(tenant.id), None, charge)
    }

    /// Returns the earliest time at which a sweep may be due, in Unix milliseconds. Once it has passed, check [`View::sweep_due`]. No I/O.
    pub fn next_expiry_ms(&self) -> u64 {
        if self.tables.expired > 0 {
            self.tables.clock_ms
        } else {
            self.tables.next_expiry_ms
        }
    }

    /// Whether deleted lists or tenants await `Reap`.
    pub fn reap_due(&self) -> bool {
        self.tables.reap_due()
    }

    /// Whether expired idempotency records await `Reap`.
    pub fn reap_requests_due(&self, now_ms: u64) -> bool {
        self.tables.reap_requests_due(self.effective_time(now_ms))
    }

    /// Clamps `now_ms` to the view's clock, so that a reader's lagging clock cannot resurrect an expired record.
    fn effective_time(&self, now_ms: u64) -> u64 {
        now_ms.max(self.tables.clock_ms)
    }
}
