//! Reads for a backup. They return the rows as they are stored, including records that have expired or that a range delete hides. Unless
//! a method says otherwise, it blocks.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_api::access::TenantAccess;
use kvfleet_api::backup::{CopiedUser, Fingerprint, Position, RangeDelete, TenantSettings, Tombstone, TombstoneAge};

use super::View;
use crate::{
    state::{
        accounts::{self, keys::Trail},
        codec::fields,
        rows::{
            keys,
            record::{Header, Record},
            tombstone,
        },
        tenants::{Tenant, TenantId},
    },
    storage::{Direction, Keyspace, StoreError},
};

/// The stored state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyState {
    Record(Box<Record>),
    Tombstone(Tombstone),
    Absent,
}

impl View {
    /// Returns the view's revision and time. No I/O.
    pub fn position(&self) -> Position {
        Position {
            revision: self.tables.revision,
            time_ms: self.tables.clock_ms,
        }
    }

    /// Iterates in name order over all tenants, including released ones. No I/O.
    pub fn all_tenants(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        self.tables.tenants.iter()
    }

    /// Returns the bytes and the number of a tenant's records, as of [`View::clock_ms`]. No I/O.
    pub fn stored_size(&self, tenant: TenantId) -> (u64, u64) {
        let used = self.tables.usage.get(tenant).used();
        (used.storage, used.keys)
    }

    /// Returns a tenant's pending range deletes, oldest first. No I/O.
    pub fn pending_ranges(&self, tenant: TenantId) -> Vec<RangeDelete> {
        let ranges = self.tables.ranges.of(tenant).iter().map(|range| RangeDelete {
            prefix: range.prefix.clone(),
            revision: range.revision,
            at_ms: range.at_ms,
        });
        ranges.collect()
    }

    pub fn tenant_settings(&self, tenant: &Tenant) -> Result<TenantSettings, StoreError> {
        let users = self.users(tenant.permanent_id(), None, usize::MAX)?.into_iter();
        let users = users.map(|user| CopiedUser {
            name: user.name,
            permissions: (&user.permissions).into(),
            password_hash: user.password.0,
            created_at_ms: user.created_at_ms,
        });
        Ok(TenantSettings {
            state: tenant.state,
            config: tenant.config.clone(),
            // The hash is fast, so the reader of a backup could test guesses against it.
            access: TenantAccess::from(&tenant.access).without_passwords(),
            weight: tenant.weight,
            users: users.collect(),
        })
    }

    /// Whether a tenant's configuration or users may have changed after `revision`. Needs no read if it has no users.
    pub fn settings_changed_after(&self, tenant: &Tenant, revision: u64) -> Result<bool, StoreError> {
        let accounts = &self.tables.accounts;
        let id = tenant.permanent_id();
        // Updating or deleting a user is a revocation. Creating one leaves only an audit entry.
        if tenant.revision.max(accounts.revoked(id)) > revision {
            return Ok(true);
        }
        if revision >= self.tables.revision || !accounts.has_users(id) {
            return Ok(false);
        }
        let later = accounts::keys::audit_entries(id, Trail::Changes, revision + 1, u64::MAX);
        let first = self.reader.range(Keyspace::Accounts, later, Direction::Ascending).next();
        Ok(first.transpose()?.is_some())
    }

    /// Iterates over a tenant's tombstones that were created at or after `from_ms`, oldest first. Needs no read if it has none.
    pub fn tombstones_since(&self, tenant: TenantId, from_ms: u64) -> impl Iterator<Item = Result<TombstoneAge, StoreError>> {
        let usage = self.tables.usage.get(tenant);
        let range = keys::tombstones_from(tenant, from_ms.max(usage.tombstones_from_ms));
        let rows = (usage.tombstones > 0).then(|| self.reader.range(Keyspace::Tombstones, range, Direction::Ascending));
        rows.into_iter().flatten().map(|row| {
            let (row, _) = row?;
            let (since_ms, key) = keys::parse_tombstone_by_age(&row)?;
            let key = key.to_owned();
            Ok(TombstoneAge { since_ms, key })
        })
    }

    pub fn key_state(&self, tenant: TenantId, key: &str) -> Result<KeyState, StoreError> {
        if let Some(header) = self.raw_header(tenant, key)? {
            return Ok(KeyState::Record(Box::new(self.stored_record(&keys::record(tenant, key), header)?)));
        }
        if self.tombstone_bytes(tenant) == 0 {
            return Ok(KeyState::Absent);
        }
        let row = self.reader.get(Keyspace::Tombstones, &keys::tombstone(tenant, key))?;
        row.map_or(Ok(KeyState::Absent), |row| decode_tombstone(&row))
    }

    /// Returns the bytes of a key, its value and its metadata, without reading a separate value. Pages count under their own keys.
    pub fn key_bytes(&self, tenant: TenantId, key: &str) -> Result<u64, StoreError> {
        Ok(self
            .raw_header(tenant, key)?
            .map_or(key.len() as u64, |header| header.own_bytes(key)))
    }

    /// Passes a tenant's records and tombstones after the key `after` to `visit`, in key order, until it returns `false`. Returns the last
    /// visited key if more follow.
    pub fn visit_keys(
        &self,
        tenant: TenantId,
        after: Option<&str>,
        mut visit: impl FnMut(&str, &KeyState) -> bool,
    ) -> Result<Option<String>, StoreError> {
        let from = after.map(|key| format!("{key}\0")).unwrap_or_default();
        let record_range = keys::records_of(tenant, keys::record(tenant, &from));
        let mut records = self.reader.range(Keyspace::Records, record_range, Direction::Ascending);
        let mut tombstones = self
            .reader
            .range(Keyspace::Tombstones, keys::tombstones_of(tenant, &from), Direction::Ascending);
        let mut record = records.next().transpose()?;
        let mut tombstone = tombstones.next().transpose()?;
        loop {
            let is_record = match (&record, &tombstone) {
                (Some((record, _)), Some((tombstone, _))) => keys::parse_record(record)?.1 < keys::parse_tombstone(tombstone)?,
                (record, _) => record.is_some(),
            };
            let (head, rows) = if is_record {
                (&mut record, &mut records)
            } else {
                (&mut tombstone, &mut tombstones)
            };
            let Some((row, value)) = std::mem::replace(head, rows.next().transpose()?) else {
                return Ok(None);
            };
            let (key, state) = if is_record {
                let record = self.stored_record(&row, decode_header(&value)?)?;
                (keys::parse_record(&row)?.1, KeyState::Record(Box::new(record)))
            } else {
                (keys::parse_tombstone(&row)?, decode_tombstone(&value)?)
            };
            if !visit(key, &state) {
                return Ok((record.is_some() || tombstone.is_some()).then(|| key.to_owned()));
            }
        }
    }

    /// Returns the fingerprint of the records under a storage id that are not hidden and that outlive `outlive_ms`. Reads only headers.
    /// Returns `None` once `is_needed` returns `false`.
    pub fn fingerprint(&self, tenant: TenantId, outlive_ms: u64, is_needed: &dyn Fn() -> bool) -> Result<Option<Fingerprint>, StoreError> {
        let mut fingerprint = Fingerprint::default();
        let sealed_ranges = self.complete_seal(tenant).map_or(&[][..], |seal| &seal.ranges);
        let range = keys::records_of(tenant, keys::record(tenant, ""));
        for row in self.reader.range(Keyspace::Records, range, Direction::Ascending) {
            if !is_needed() {
                return Ok(None);
            }
            let (row, header) = row?;
            let key = keys::parse_record(&row)?.1;
            let header = decode_header(&header)?;
            if sealed_ranges.iter().any(|range| range.hides(key, header.revision)) {
                continue;
            }
            if !header.is_expired(outlive_ms) && !self.is_hidden(tenant, key, &header) {
                fingerprint += Fingerprint::of(key, header.revision);
            }
        }
        Ok(Some(fingerprint))
    }
}

fn decode_header(row: &Bytes) -> Result<Header, StoreError> {
    Header::decode(row).map_err(|error| StoreError::damaged(Keyspace::Records, error))
}

fn decode_tombstone(row: &Bytes) -> Result<KeyState, StoreError> {
    let decoded = fields::decode("a tombstone", row).map_err(|error| StoreError::damaged(Keyspace::Tombstones, error));
    let tombstone::Tombstone { timestamp_ms, since_ms } = decoded?;
    Ok(KeyState::Tombstone(Tombstone { timestamp_ms, since_ms }))
}
