//! Stores record tombstones, updating their rows, the tenant's usage counters and the digest together. `records` and `operation::key_slot`
//! decide when a record leaves one.

use bytes::Bytes;

use super::Batch;
use crate::{
    state::{
        codec::fields,
        entries::refusal::Refusal,
        rows::{
            keys,
            tombstone::{Tombstone, charge, hard_limit},
        },
        tenants::{Tenant, TenantId},
    },
    storage::{Keyspace, StoreError},
};

impl Batch {
    /// Returns the tombstone of `key`. Needs no read if the tenant has no tombstones.
    pub(crate) fn tombstone(&mut self, tenant: TenantId, key: &str) -> Result<Option<Tombstone>, StoreError> {
        if self.usage(tenant).tombstones == 0 {
            return Ok(None);
        }
        let row = self.rows.get(Keyspace::Tombstones, &keys::tombstone(tenant, key))?;
        self.touch(1, row.as_ref().map_or(0, |row| row.len() as u64));
        let decoded = row.map(|row| fields::decode("a tombstone", &row)).transpose();
        decoded.map_err(|error| StoreError::damaged(Keyspace::Tombstones, error))
    }

    /// Checks that the tenant may create another tombstone. Call before the deletion changes anything.
    pub(crate) fn check_tombstones(&self, tenant: &Tenant) -> Result<(), Refusal> {
        let limit = hard_limit(&tenant.config.limits);
        if self.usage(tenant.id).tombstones >= limit {
            return Err(Refusal::TooManyTombstones { limit });
        }
        Ok(())
    }

    /// Returns the tombstone timestamp for a removal that cannot be refused, or `None` if the tenant is at its tombstone limit. In that
    /// case the oldest tombstones are about to be reaped, after which removals leave tombstones again.
    pub(super) fn tombstone_timestamp(&self, tenant: TenantId, timestamp_ms: Option<u64>) -> Option<u64> {
        let tenant = self.tables.tenants.by_id(tenant)?;
        let timestamp_ms = timestamp_ms?;
        self.check_tombstones(tenant).is_ok().then_some(timestamp_ms)
    }

    /// Writes a tombstone that replaces `old`, the result of [`Batch::tombstone`].
    pub(crate) fn put_tombstone(&mut self, tenant: TenantId, key: &str, old: Option<&Tombstone>, timestamp_ms: u64) {
        let since_ms = self.tables.clock_ms;
        let new = Tombstone { timestamp_ms, since_ms };
        self.replace_tombstone(tenant, key, old, Some(&new));
    }

    /// Writes a tombstone of a staged transfer, which may be older than the others. The key must have none.
    pub(crate) fn load_tombstone(&mut self, tenant: TenantId, key: &str, new: &Tombstone) {
        self.replace_tombstone(tenant, key, None, Some(new));
        self.change_usage(tenant, |usage| {
            usage.tombstones_from_ms = usage.tombstones_from_ms.min(new.since_ms)
        });
    }

    /// Removes a tombstone because a record replaces it or its retention has ended.
    pub(crate) fn remove_tombstone(&mut self, tenant: TenantId, key: &str, old: &Tombstone) {
        self.replace_tombstone(tenant, key, Some(old), None);
    }

    fn replace_tombstone(&mut self, tenant: TenantId, key: &str, old: Option<&Tombstone>, new: Option<&Tombstone>) {
        if let Some(old) = old {
            self.change_tombstone_row(keys::tombstone_by_age(tenant, old.since_ms, key), Some(Bytes::new()), None);
        }
        if let Some(new) = new {
            self.change_tombstone_row(keys::tombstone_by_age(tenant, new.since_ms, key), None, Some(Bytes::new()));
        }
        self.change_tombstone_row(keys::tombstone(tenant, key), old.map(fields::encode), new.map(fields::encode));
        let bytes = charge(key);
        let bytes_if = |present: bool| if present { bytes } else { 0 };
        self.change_usage(tenant, |usage| {
            if let Some(new) = new
                && usage.tombstones == 0
            {
                usage.tombstones_from_ms = new.since_ms;
            }
            usage.tombstones = usage
                .tombstones
                .saturating_add(bytes_if(new.is_some()))
                .saturating_sub(bytes_if(old.is_some()));
        });
    }

    fn change_tombstone_row(&mut self, row: Vec<u8>, old: Option<Bytes>, new: Option<Bytes>) {
        self.touch(1, row.len() as u64);
        self.tables.digest.replace(Keyspace::Tombstones, &row, old.as_ref(), new.as_ref());
        self.rows.change(Keyspace::Tombstones, row, new);
    }

    /// Records that no tombstone of the tenant was created before `from_ms`.
    pub(crate) fn advance_tombstones(&mut self, tenant: TenantId, from_ms: u64) {
        self.change_usage(tenant, |usage| usage.tombstones_from_ms = usage.tombstones_from_ms.max(from_ms));
    }
}
