//! The single path for all record changes. Header, value, `ttl` row, usage counters, digest and change event are updated together here, so
//! that no operation can miss one. Separately stored values are never read.

use bytes::Bytes;

use super::Batch;
use crate::{
    state::{
        change::{Change, ChangeKind, RangeRemoval},
        maintenance::WorkLimit,
        operation::op_time::OpTime,
        rows::{
            keys,
            meta::encode_number,
            pages::parse_page_key,
            ranges::RangeDelete,
            record::{Header, Record, StoredHeader},
        },
        tenants::TenantId,
    },
    storage::{Keyspace, StoreError},
};

/// The result of [`Batch::reap_records`].
pub(crate) struct ReapedRecords {
    pub(crate) rows: u32,
    pub(crate) bytes: u64,
    /// The key to resume from, or `None` if no rows remain.
    pub(crate) next: Option<Vec<u8>>,
}

impl Batch {
    /// Returns the header that an operation sees for `key`, whether expired or not.
    ///
    /// A record hidden by a range delete is removed here exactly as a later reap would remove it: its usage is released, and it gets an
    /// event and a revision. Conditions, quotas and operations therefore need no knowledge of range deletes. The removal persists if the
    /// operation is refused, unless the whole write is rolled back.
    pub(crate) fn record(&mut self, tenant: TenantId, key: &str) -> Result<Option<StoredHeader>, StoreError> {
        let Some(stored) = self.raw_record(tenant, key)? else {
            return Ok(None);
        };
        if self.tables.ranges.hiding(tenant, key, stored.revision).is_some() {
            self.expire_record(tenant, key, &stored);
            return Ok(None);
        }
        Ok(Some(stored))
    }

    /// Returns the header at `key` even if a range delete hides it. For code that removes records.
    pub(crate) fn raw_record(&mut self, tenant: TenantId, key: &str) -> Result<Option<StoredHeader>, StoreError> {
        keys::record_into(&mut self.lookup_key, tenant, key);
        let row = self.rows.get(Keyspace::Records, &self.lookup_key)?;
        self.touch(1, row.as_ref().map_or(0, |row| row.len() as u64));
        row.map(StoredHeader::decode).transpose()
    }

    /// Writes a record that replaces `old`, the result of [`Batch::record`]. The new record must not be expired.
    pub(crate) fn put_record(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Record) {
        self.remove_elements(tenant, old);
        let separate = new.is_separate().then(|| new.value.clone());
        if let Some(value) = &separate {
            self.touch(0, value.len() as u64);
            self.rows.put(Keyspace::Values, keys::record(tenant, key), value.clone());
        } else {
            self.remove_value(tenant, key, old);
        }
        self.write_header(tenant, key, old, &new.header, separate);
    }

    /// Writes only the header. The value that it refers to must already be stored.
    pub(crate) fn put_header(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Header) {
        self.write_header(tenant, key, old, new, None);
    }

    /// Writes a record of a staged transfer, without a change event. The key must have no record, and the new one must not be expired.
    pub(crate) fn load_record(&mut self, tenant: TenantId, key: &str, new: &Header, separate: Bytes) {
        if let Some((id, _)) = parse_page_key(key) {
            self.page_loaded(tenant, id);
            return self.store_page(tenant, key, None, new, separate);
        }
        if new.is_separate() {
            self.touch(0, separate.len() as u64);
            self.rows.put(Keyspace::Values, keys::record(tenant, key), separate);
        }
        self.store_header(tenant, key, None, new);
    }

    /// Removes the record or the tombstone of a staged transfer, without a change event.
    pub(crate) fn unload(&mut self, tenant: TenantId, key: &str) -> Result<(), StoreError> {
        if let Some(old) = self.raw_record(tenant, key)? {
            match parse_page_key(key) {
                Some((id, _)) => {
                    self.remove_rows(tenant, key, &old);
                    if self.tables.transfers.standby(tenant).is_some() {
                        self.page_loaded(tenant, id);
                    }
                }
                None => self.remove(tenant, key, &old, None),
            }
        } else if let Some(old) = self.tombstone(tenant, key)? {
            self.remove_tombstone(tenant, key, &old);
        }
        Ok(())
    }

    /// `value` is only included in the change event.
    fn write_header(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Header, value: Option<Bytes>) {
        let header = self.store_header(tenant, key, old, new);
        self.charge_written(header.len() as u64 + value.as_ref().map_or(0, |value| value.len() as u64));
        self.changes.push(Change {
            revision: new.revision,
            header,
            value,
            replaces_expired: old.is_some_and(|old| old.is_expired(self.tables.locked_since(tenant).unwrap_or(self.tables.clock_ms))),
            ..self.new_change(tenant, key, ChangeKind::Put)
        });
    }

    /// Writes a header with its `ttl` row, usage and digest. Returns the encoded header.
    fn store_header(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Header) -> Bytes {
        if let Some(old) = old {
            self.unaccount(tenant, key, old);
        }
        if let Some(expires) = new.expires_at_ms {
            self.rows
                .put(Keyspace::Ttl, keys::ttl(expires, tenant, key), encode_number(new.revision));
            self.tables.next_expiry_ms = self.tables.next_expiry_ms.min(expires);
        }
        self.change_usage(tenant, |usage| {
            usage.bytes = usage.bytes.saturating_add(new.charge(key));
            usage.rows += 1;
        });
        self.replace_owner(tenant, old.map(|old| &**old), Some(new));
        self.store_row(tenant, key, old, new)
    }

    /// Writes a header and updates the digest. Returns the encoded header.
    pub(super) fn store_row(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Header) -> Bytes {
        let row = keys::record(tenant, key);
        let header = new.encode();
        self.touch(0, header.len() as u64);
        let old_row = old.map(|old| &old.row);
        self.tables.digest.replace(Keyspace::Records, &row, old_row, Some(&header));
        self.rows.put(Keyspace::Records, row, header.clone());
        header
    }

    /// Removes a record that a client deletes. The event uses the latest allocated revision. `timestamp_ms` is the deletion's timestamp.
    pub(crate) fn remove_record(&mut self, tenant: TenantId, key: &str, old: &StoredHeader, timestamp_ms: Option<u64>) {
        self.remove(tenant, key, old, timestamp_ms);
        self.emit_removal(tenant, key, ChangeKind::Delete);
    }

    /// Removes a record that has expired or is hidden by a range delete. The event reports whichever happened first. A record of a deleted
    /// tenant or a staged transfer gets neither a revision nor an event.
    ///
    /// An expired record leaves its timestamp unchanged, because its last writer is still the last. A range delete counts as a deletion.
    pub(crate) fn expire_record(&mut self, tenant: TenantId, key: &str, old: &StoredHeader) {
        if self.tables.transfers.staged.contains_key(&tenant) {
            return self.remove(tenant, key, old, old.timestamp_ms);
        }
        let mut timestamp_ms = None;
        if self.tables.tenants.by_id(tenant).is_some() {
            self.next_revision();
            let hidden = self.tables.ranges.hiding(tenant, key, old.revision);
            let kind = match hidden.filter(|range| !old.is_expired(range.at_ms)).cloned() {
                None => {
                    timestamp_ms = old.timestamp_ms;
                    ChangeKind::Expire
                }
                Some(range) => {
                    timestamp_ms = OpTime::at(range.at_ms).next_timestamp(old.timestamp_ms);
                    self.range_removals.push(RangeRemoval {
                        revision: self.tables.revision,
                        range_revision: range.revision,
                    });
                    let deleted = range.deleted + 1;
                    self.put_range(tenant, RangeDelete { deleted, ..range });
                    ChangeKind::Delete
                }
            };
            self.emit_removal(tenant, key, kind);
        }
        let timestamp_ms = self.tombstone_timestamp(tenant, timestamp_ms);
        self.remove(tenant, key, old, timestamp_ms);
    }

    /// Removes a record and, if `timestamp_ms` is set, leaves a tombstone.
    pub(super) fn remove(&mut self, tenant: TenantId, key: &str, old: &StoredHeader, timestamp_ms: Option<u64>) {
        self.unaccount(tenant, key, old);
        self.replace_owner(tenant, Some(old), None);
        self.remove_rows(tenant, key, old);
        if let Some(timestamp_ms) = timestamp_ms {
            // A key with a record has no tombstone to replace.
            self.put_tombstone(tenant, key, None, timestamp_ms);
        }
    }

    /// Deletes a header and its value, and updates the digest.
    pub(super) fn remove_rows(&mut self, tenant: TenantId, key: &str, old: &StoredHeader) {
        let row = keys::record(tenant, key);
        self.tables.digest.replace(Keyspace::Records, &row, Some(&old.row), None);
        self.remove_value(tenant, key, Some(old));
        self.remove_elements(tenant, Some(old));
        self.rows.delete(Keyspace::Records, row);
    }

    /// Deletes the separately stored value, if the header has one. Needs no read.
    pub(super) fn remove_value(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>) {
        if old.is_some_and(|old| old.is_separate()) {
            self.rows.delete(Keyspace::Values, keys::record(tenant, key));
        }
    }

    /// Emits a removal event at the latest allocated revision.
    pub(super) fn emit_removal(&mut self, tenant: TenantId, key: &str, kind: ChangeKind) {
        self.changes.push(self.new_change(tenant, key, kind));
    }

    /// Builds an event without record data at the latest allocated revision.
    pub(super) fn new_change(&self, tenant: TenantId, key: &str, kind: ChangeKind) -> Change {
        Change {
            tenant,
            key: key.into(),
            revision: self.tables.revision,
            time_ms: self.tables.clock_ms,
            kind,
            header: Bytes::new(),
            value: None,
            replaces_expired: false,
        }
    }

    /// Deletes a record's `ttl` row and subtracts the record from the usage counters, including the expired count if it was counted there.
    fn unaccount(&mut self, tenant: TenantId, key: &str, old: &Header) {
        let mut expired = 0;
        if let Some(expires) = old.expires_at_ms {
            let row = keys::ttl(expires, tenant, key);
            expired = u64::from(row < self.tables.ttl_counted);
            self.rows.delete(Keyspace::Ttl, row);
        }
        // A deleted tenant has no usage counters.
        if !self.tables.is_in_use(tenant) {
            return;
        }
        self.tables.expired = self.tables.expired.saturating_sub(expired);
        self.change_usage(tenant, |usage| {
            usage.bytes = usage.bytes.saturating_sub(old.charge(key));
            usage.rows = usage.rows.saturating_sub(1);
            usage.expired = usage.expired.saturating_sub(expired);
        });
    }

    /// Removes records of a deleted tenant, starting at `from`. Reads their headers one at a time, and none beyond `limit`.
    pub(crate) fn reap_records(&mut self, tenant: TenantId, from: Vec<u8>, limit: WorkLimit) -> Result<ReapedRecords, StoreError> {
        let mut removed = Vec::new();
        let mut collections = Vec::new();
        let mut bytes = 0;
        let mut rows = self.rows.range(Keyspace::Records, keys::records_of(tenant, from));
        let next = loop {
            if removed.len() >= limit.rows as usize || bytes >= limit.bytes {
                // Resume right after the last key. Checking for another row would read it, so that is left to the next command.
                break removed.last().map(|(row, ..): &(Vec<u8>, _, _)| [row.as_slice(), &[0]].concat());
            }
            let Some(row) = rows.next() else { break None };
            let (row, header) = row?;
            bytes += header.len() as u64;
            let (_, key) = keys::parse_record(&row)?;
            let stored = StoredHeader::decode(header)?;
            self.tables.digest.remove(Keyspace::Records, &row, &stored.row);
            let ttl = stored.expires_at_ms.map(|expires| keys::ttl(expires, tenant, key));
            removed.push((row.to_vec(), ttl, stored.is_separate()));
            collections.extend((stored.long_list().is_some() || stored.paged().is_some()).then_some(stored));
        };
        drop(rows);
        let rows = u32::try_from(removed.len()).unwrap_or(u32::MAX);
        self.touch(removed.len(), bytes);
        for collection in collections {
            self.remove_elements(tenant, Some(&collection));
            self.replace_owner(tenant, Some(&collection), None);
        }
        for (row, ttl, separate) in removed {
            if separate {
                self.rows.delete(Keyspace::Values, row.clone());
            }
            self.rows.delete(Keyspace::Records, row);
            if let Some(ttl) = ttl {
                self.rows.delete(Keyspace::Ttl, ttl);
            }
        }
        Ok(ReapedRecords { rows, bytes, next })
    }
}
