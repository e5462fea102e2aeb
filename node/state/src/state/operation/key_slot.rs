//! Loads the current state of a key for an operation, and writes the record after checking conditions and quotas.

use bytes::Bytes;

use super::{
    checks::{self, Condition, ReplacedRow, Ttl},
    op_time::OpTime,
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::entries::refusal::{ApplyError, Refusal};
use crate::state::level::Level;
use crate::state::rows::{
    list::{List, ListEdit, ListEnd},
    pages::{PageWrite, Paged},
    record::{Header, Kind, Record, StoredHeader, ValueLocation, charge},
    tombstone::Tombstone,
};
use crate::state::tenants::Tenant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutResult {
    pub revision: u64,
    /// Whether the write created the record.
    pub created: bool,
    /// Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

message!(PutResult {
    1 = revision,
    2 = created,
    3 = expires_at_ms,
});

/// The current state of a key. An expired record counts as absent, although its row still exists.
pub(super) struct KeySlot<'t> {
    tenant: &'t Tenant,
    key: String,
    time: OpTime,
    /// A record that has expired by this time counts as absent.
    live_at_ms: u64,
    stored: Option<StoredHeader>,
    /// Set only if the key has no record.
    tombstone: Option<Tombstone>,
}

/// Kind, `Content-Type` and metadata.
pub(super) struct Attrs {
    pub(super) kind: Kind,
    pub(super) content_type: Option<String>,
    pub(super) metadata: Vec<(String, String)>,
}

impl Attrs {
    pub(super) fn of(header: &Header) -> Self {
        Attrs {
            kind: header.kind,
            content_type: header.content_type.clone(),
            metadata: header.metadata.clone(),
        }
    }
}

/// A change to a paged collection. `PutPaged` describes the fields.
pub(super) struct PagedEdit {
    pub(super) paged: Paged,
    pub(super) pages: Vec<PageWrite>,
    pub(super) growth: u64,
}

/// The content of a record to write.
pub(super) struct Content {
    pub(super) value: Bytes,
    pub(super) kind: Kind,
    pub(super) content_type: Option<String>,
    pub(super) metadata: Vec<(String, String)>,
}

impl<'t> KeySlot<'t> {
    pub(super) fn load(batch: &mut Batch, time: OpTime, tenant: &'t Tenant, key: String) -> Result<Self, ApplyError> {
        let stored = batch.record(tenant.id, &key)?;
        let tombstone = match stored {
            Some(_) => None,
            None => batch.tombstone(tenant.id, &key)?,
        };
        Ok(KeySlot {
            tenant,
            key,
            time,
            live_at_ms: batch.tables.locked_since(tenant.id).unwrap_or(time.now_ms),
            stored,
            tombstone,
        })
    }

    /// Returns the record unless it has expired.
    pub(super) fn live(&self) -> Option<&StoredHeader> {
        self.stored.as_ref().filter(|record| !record.is_expired(self.live_at_ms))
    }

    /// Checks the precondition, and that the stored record or tombstone is not newer than the operation.
    pub(super) fn check(&self, condition: Condition) -> Result<(), Refusal> {
        checks::condition(condition, self.live().map(|record| &**record))?;
        let updated_at_ms = || self.live().map(|record| record.updated_at_ms);
        self.time.check(self.timestamp_ms().or_else(updated_at_ms))
    }

    /// Returns the client timestamp of the record or its tombstone.
    fn timestamp_ms(&self) -> Option<u64> {
        match &self.stored {
            Some(stored) => stored.timestamp_ms,
            None => self.tombstone.map(|tombstone| tombstone.timestamp_ms),
        }
    }

    /// Deletes the record if it exists and returns the revision of the deletion. A client timestamp leaves a tombstone even if there was no
    /// record.
    pub(super) fn delete(self, batch: &mut Batch) -> Result<Option<u64>, ApplyError> {
        let tenant = self.tenant.id;
        let key = &self.key;
        let is_timed = self.time.client_ms.is_some();
        let timestamp_ms = self.time.next_timestamp(self.timestamp_ms());
        if timestamp_ms.is_some() && (is_timed || self.live().is_some()) {
            batch.check_tombstones(self.tenant)?;
        }
        if let Some(live) = self.live() {
            let revision = batch.next_revision();
            batch.remove_record(tenant, key, live, timestamp_ms);
            return Ok(Some(revision));
        }
        // Without a timestamp no tombstone is needed, and an expired row is left to the sweep.
        if is_timed && let Some(timestamp_ms) = timestamp_ms {
            if let Some(expired) = &self.stored {
                batch.expire_record(tenant, key, expired);
            }
            let old = batch.tombstone(tenant, key)?;
            batch.put_tombstone(tenant, key, old.as_ref(), timestamp_ms);
        }
        Ok(None)
    }

    /// Computes the new expiry. The default TTL keeps that of an existing record.
    pub(super) fn expiry(&self, ttl: Ttl) -> Result<Option<u64>, Refusal> {
        match (ttl, self.live()) {
            (Ttl::Default, Some(live)) => Ok(live.expires_at_ms),
            _ => checks::expiry(ttl, self.time.now_ms, &self.tenant.config.limits),
        }
    }

    /// Writes the record if it fits the tenant's quotas.
    pub(super) fn write(self, batch: &mut Batch, content: Content, expires_at_ms: Option<u64>) -> Result<PutResult, ApplyError> {
        if content.kind != Kind::List {
            self.check_quota(batch, charge(&self.key, content.value.len() as u64, &content.metadata))?;
        }
        let Content {
            value,
            kind,
            content_type,
            metadata,
        } = content;
        let attrs = Attrs {
            kind,
            content_type,
            metadata,
        };
        if kind == Kind::List {
            return self.write_whole_list(batch, &value, attrs, expires_at_ms);
        }
        let header = self.header(batch, expires_at_ms, ValueLocation::new(&value), attrs);
        let result = self.put_result(&header);
        batch.put_record(self.tenant.id, &self.key, self.stored.as_ref(), &Record { header, value });
        Ok(result)
    }

    /// Replaces any existing record with a new list.
    fn write_whole_list(self, batch: &mut Batch, value: &Bytes, attrs: Attrs, expires_at_ms: Option<u64>) -> Result<PutResult, ApplyError> {
        let (edited, is_list) = batch.edit_list(self.tenant.id, List::default(), |edit| edit.push_all(ListEnd::Tail, value))?;
        if !is_list {
            return Err(Refusal::NotAList.into());
        }
        checks::list(&self.tenant.config.limits, &edited.list)?;
        self.check_quota(batch, charge(&self.key, edited.list.bytes, &attrs.metadata))?;
        let list = batch.put_elements(self.tenant.id, edited);
        let header = self.header(batch, expires_at_ms, ValueLocation::List(list), attrs);
        let result = self.put_result(&header);
        self.put_list(batch, header);
        Ok(result)
    }

    /// Writes an edited list, leaving unmodified rows in place.
    pub(super) fn write_list(
        self,
        batch: &mut Batch,
        edited: ListEdit,
        attrs: Attrs,
        expires_at_ms: Option<u64>,
    ) -> Result<Header, ApplyError> {
        self.check_quota(batch, charge(&self.key, edited.list.bytes, &attrs.metadata))?;
        let list = batch.put_elements(self.tenant.id, edited);
        let header = self.header(batch, expires_at_ms, ValueLocation::List(list), attrs);
        if self.live().is_some() {
            batch.put_header(self.tenant.id, &self.key, self.stored.as_ref(), &header);
        } else {
            self.put_list(batch, header.clone());
        }
        Ok(header)
    }

    /// Writes the header of a new list and removes the previous record, including the rows of a previous list.
    fn put_list(&self, batch: &mut Batch, header: Header) {
        let value = Bytes::new();
        batch.put_record(self.tenant.id, &self.key, self.stored.as_ref(), &Record { header, value });
    }

    /// Writes the header of a paged collection, and then its changed pages.
    pub(super) fn write_paged(
        &self,
        batch: &mut Batch,
        edit: PagedEdit,
        attrs: Attrs,
        expires_at_ms: Option<u64>,
    ) -> Result<Header, ApplyError> {
        let PagedEdit { mut paged, pages, growth } = edit;
        let old = self.live().and_then(|live| live.paged()).filter(|old| old.id == paged.id);
        // Entries below this level trust the header. A lookup of the pages would change the digest of a replayed log.
        if batch.tables.level >= Level::CHECKED_PAGES
            && let Some(old) = old
            && batch.reuses_page(self.tenant.id, old, &pages)?
        {
            return Err(Refusal::DamagedCollection.into());
        }
        // Without growth, only the key quota applies.
        let charge = if growth == 0 {
            0
        } else {
            charge(&self.key, paged.bytes, &attrs.metadata)
        };
        self.check_quota(batch, charge)?;
        let unused_from = if paged.id == 0 {
            paged.id = batch.tables.revision + 1;
            Some(0)
        } else {
            old.map(|old| old.next_page)
        };
        let record = self
            .header(batch, expires_at_ms, ValueLocation::Paged(paged), attrs)
            .into_record(None);
        batch.put_record(self.tenant.id, &self.key, self.stored.as_ref(), &record);
        batch.write_pages(self.tenant.id, paged.id, pages, unused_from)?;
        Ok(record.header)
    }

    /// Replaces the metadata and expiry of an existing record without reading or rewriting its value.
    pub(super) fn update_header(
        self,
        batch: &mut Batch,
        metadata: Vec<(String, String)>,
        expires_at_ms: Option<u64>,
    ) -> Result<PutResult, ApplyError> {
        let Some(old) = self.live().map(|live| Header::clone(live)) else {
            return Err(Refusal::KeyNotFound.into());
        };
        let value_bytes = match &old.value {
            ValueLocation::List(list) if batch.tables.level >= Level::LIST_HEADER_QUOTA => list.bytes,
            _ => old.value_length(),
        };
        self.check_quota(batch, charge(&self.key, value_bytes, &metadata))?;
        let attrs = Attrs {
            kind: old.kind,
            content_type: old.content_type,
            metadata,
        };
        let header = self.header(batch, expires_at_ms, old.value, attrs);
        let result = self.put_result(&header);
        batch.put_header(self.tenant.id, &self.key, self.stored.as_ref(), &header);
        Ok(result)
    }

    /// Checks the quotas, evicting candidates until the record fits or none remain.
    fn check_quota(&self, batch: &mut Batch, charge: u64) -> Result<(), ApplyError> {
        let replaced = self.stored.as_ref().map(|stored| ReplacedRow {
            charge: stored.charge(&self.key),
            live: self.live().is_some(),
        });
        let limits = &self.tenant.config.limits;
        // Report the first refusal, because the evictions are rolled back on failure.
        let mut first_refusal = None;
        loop {
            let Err(refusal) = checks::quota(limits, batch.tables.quota_usage(self.tenant.id), replaced, charge) else {
                return Ok(());
            };
            if let Some(raised) = batch.exemption.raise(limits)
                && checks::quota(&raised, batch.tables.quota_usage(self.tenant.id), replaced, charge).is_ok()
            {
                return Ok(());
            }
            let refusal = first_refusal.get_or_insert(refusal);
            // Evicting cannot help a record that exceeds the whole quota.
            if !checks::may_ever_fit(limits, charge) || !batch.evict_next(self.tenant.id, self.time.now_ms)? {
                return Err(refusal.clone().into());
            }
        }
    }

    fn header(&self, batch: &mut Batch, expires_at_ms: Option<u64>, value: ValueLocation, attrs: Attrs) -> Header {
        let Attrs {
            kind,
            content_type,
            metadata,
        } = attrs;
        let revision = batch.next_revision();
        if let Some(tombstone) = &self.tombstone {
            batch.remove_tombstone(self.tenant.id, &self.key, tombstone);
        }
        let now_ms = self.time.now_ms;
        let origin = self.live().map(|live| (live.create_revision, live.created_at_ms));
        let (create_revision, created_at_ms) = origin.unwrap_or((revision, now_ms));
        Header {
            value,
            kind,
            content_type,
            metadata,
            revision,
            create_revision,
            created_at_ms,
            updated_at_ms: now_ms,
            expires_at_ms,
            timestamp_ms: self.time.next_timestamp(self.timestamp_ms()),
        }
    }

    pub(super) fn put_result(&self, header: &Header) -> PutResult {
        PutResult {
            revision: header.revision,
            created: self.live().is_none(),
            expires_at_ms: header.expires_at_ms,
        }
    }
}
