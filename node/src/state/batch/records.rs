//! Records in a draft: the one door through which every change of a record goes. A header, its value, its row in `ttl`, the counters, the
//! digest and the event change together here, so that no operation can forget one of them. No value is read.

use bytes::Bytes;

use super::Batch;
use crate::{
    state::{
        change::{Change, ChangeKind},
        keys,
        maintenance::WorkLimit,
        meta::encode_number,
        op_time::OpTime,
        ranges::RangeDelete,
        record::{Header, Record, StoredHeader},
        tenants::TenantId,
    },
    storage::{Keyspace, StoreError},
};

/// What [`Batch::reap_records`] has done.
pub(crate) struct ReapedRecords {
    pub(crate) rows: u32,
    pub(crate) bytes: u64,
    /// Where the next row may be; none when there is none.
    pub(crate) next: Option<Vec<u8>>,
}

impl Batch {
    /// The header of a key's record as an operation finds it, expired or not.
    ///
    /// One that a range delete hides is removed here, as it would be later: with its bytes, its place among the keys, its event and its
    /// revision. So no condition, quota, operation or kind of record needs to know of range deletes: what they hide is not there. It stays
    /// removed when the operation is refused, unless the whole write is taken back.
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

    /// The header that lies at a key, also if it is hidden: for what removes records.
    pub(crate) fn raw_record(&mut self, tenant: TenantId, key: &str) -> Result<Option<StoredHeader>, StoreError> {
        let row = self.rows.get(Keyspace::Records, &keys::record(tenant, key))?;
        self.touch(1, row.as_ref().map_or(0, |row| row.len() as u64));
        row.map(StoredHeader::decode).transpose()
    }

    /// Writes a record in the place of `old`, which is what [`Batch::record`] answered. It must not be expired already.
    pub(crate) fn put_record(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Record) {
        let row = keys::record(tenant, key);
        self.remove_elements(tenant, old);
        let separate = new.is_separate().then(|| new.value.clone());
        if let Some(value) = &separate {
            self.touch(0, value.len() as u64);
            self.rows.put(Keyspace::Values, row, value.clone());
        } else {
            self.remove_value(&row, old);
        }
        self.write_header(tenant, key, old, &new.header, separate);
    }

    /// Writes a record's header alone: the value that it names is there.
    pub(crate) fn put_header(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Header) {
        self.write_header(tenant, key, old, new, None);
    }

    /// `value` is told with the change.
    fn write_header(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Header, value: Option<Bytes>) {
        if let Some(old) = old {
            self.unaccount(tenant, key, old);
        }
        if let Some(expires) = new.expires_at_ms {
            self.rows
                .put(Keyspace::Ttl, keys::ttl(expires, tenant, key), encode_number(new.revision));
            self.tables.next_expiry_ms = self.tables.next_expiry_ms.min(expires);
        }
        let (row, header) = (keys::record(tenant, key), new.encode());
        let bytes = header.len() as u64;
        self.touch(0, bytes);
        self.charge_written(bytes + value.as_ref().map_or(0, |value| value.len() as u64));
        let old_row = old.map(|old| &old.row);
        self.tables.digest.replace(Keyspace::Records, &row, old_row, Some(&header));
        self.rows.put(Keyspace::Records, row, header.clone());
        self.change_usage(tenant, |usage| {
            usage.bytes = usage.bytes.saturating_add(new.charge(key));
            usage.rows += 1;
        });
        self.changes.push(Change {
            revision: new.revision,
            header,
            value,
            replaces_expired: old.is_some_and(|old| old.is_expired(self.tables.clock_ms)),
            ..self.new_change(tenant, key, ChangeKind::Put)
        });
    }

    /// Removes a record that a tenant deletes. The change has the last revision taken. `timestamp_ms` is that of the deletion.
    pub(crate) fn remove_record(&mut self, tenant: TenantId, key: &str, old: &StoredHeader, timestamp_ms: Option<u64>) {
        self.remove(tenant, key, old, timestamp_ms);
        self.emit_removal(tenant, key, ChangeKind::Delete);
    }

    /// Removes a record that no reader sees any more: it has expired, or a range delete hides it. What came first is told. That of a deleted
    /// tenant goes unseen: it takes no revision and is no change.
    ///
    /// The timestamp of an expired record outlives it as it is: the last writer is still the last. A range delete is a deletion.
    pub(crate) fn expire_record(&mut self, tenant: TenantId, key: &str, old: &StoredHeader) {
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

    /// With a timestamp it leaves a tombstone.
    pub(super) fn remove(&mut self, tenant: TenantId, key: &str, old: &StoredHeader, timestamp_ms: Option<u64>) {
        self.unaccount(tenant, key, old);
        let row = keys::record(tenant, key);
        self.tables.digest.replace(Keyspace::Records, &row, Some(&old.row), None);
        self.remove_value(&row, Some(old));
        self.remove_elements(tenant, Some(old));
        self.rows.delete(Keyspace::Records, row);
        if let Some(timestamp_ms) = timestamp_ms {
            // Where a record is, there is no tombstone.
            self.put_tombstone(tenant, key, None, timestamp_ms);
        }
    }

    /// The value goes with its header. The header says whether there is one: nothing is read.
    fn remove_value(&mut self, row: &[u8], old: Option<&StoredHeader>) {
        if old.is_some_and(|old| old.is_separate()) {
            self.rows.delete(Keyspace::Values, row.to_vec());
        }
    }

    /// It has the last revision taken.
    pub(super) fn emit_removal(&mut self, tenant: TenantId, key: &str, kind: ChangeKind) {
        self.changes.push(self.new_change(tenant, key, kind));
    }

    /// A change without a record, at the last revision taken.
    fn new_change(&self, tenant: TenantId, key: &str, kind: ChangeKind) -> Change {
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

    /// Takes a record's row in `ttl` away and its bytes off the counters; from those of the expired ones too, if it was counted there.
    fn unaccount(&mut self, tenant: TenantId, key: &str, old: &Header) {
        let mut expired = 0;
        if let Some(expires) = old.expires_at_ms {
            let row = keys::ttl(expires, tenant, key);
            expired = u64::from(row < self.tables.ttl_counted);
            self.rows.delete(Keyspace::Ttl, row);
        }
        // A deleted tenant has no counters any more.
        if self.tables.tenants.by_id(tenant).is_none() {
            return;
        }
        self.tables.expired = self.tables.expired.saturating_sub(expired);
        self.change_usage(tenant, |usage| {
            usage.bytes = usage.bytes.saturating_sub(old.charge(key));
            usage.rows = usage.rows.saturating_sub(1);
            usage.expired = usage.expired.saturating_sub(expired);
        });
    }

    /// Removes rows of a deleted tenant, from this one on. Their headers are read, one at a time, and none beyond the bound.
    pub(crate) fn reap_records(&mut self, tenant: TenantId, from: Vec<u8>, limit: WorkLimit) -> Result<ReapedRecords, StoreError> {
        let (mut removed, mut lists) = (Vec::new(), Vec::new());
        let mut bytes = 0;
        let mut rows = self.rows.range(Keyspace::Records, keys::records_of(tenant, from));
        let next = loop {
            if removed.len() >= limit.rows as usize || bytes >= limit.bytes {
                // Just behind the last one. Whether a row is there is for the next command to find: looking means reading it.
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
            lists.extend(stored.long_list().is_some().then_some(stored));
        };
        drop(rows);
        let rows = u32::try_from(removed.len()).unwrap_or(u32::MAX);
        self.touch(removed.len(), bytes);
        for list in lists {
            self.remove_elements(tenant, Some(&list));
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
