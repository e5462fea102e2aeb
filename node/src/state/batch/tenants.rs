//! Tenants in a draft: their rows, their place in the tables, and what is left of deleted ones.

use std::sync::Arc;

use bytes::Bytes;

use super::Batch;
use crate::{
    state::{
        keys,
        meta::encode_number,
        tenants::{Tenant, TenantId},
        usage::Usage,
    },
    storage::Keyspace,
};

impl Batch {
    /// Allocates an id; four billion of them last longer than the shard.
    pub(crate) fn next_tenant_id(&mut self) -> TenantId {
        let id = self.tables.next_tenant;
        self.tables.next_tenant = id.saturating_add(1);
        self.put_meta(keys::NEXT_TENANT, encode_number(self.tables.next_tenant.into()));
        TenantId(id)
    }

    pub(crate) fn put_tenant(&mut self, tenant: Tenant) {
        let old = self.tables.tenants.by_id(tenant.id).map(|old| old.encode());
        self.replace_tenant_row(keys::tenant_config(tenant.id), old, Some(tenant.encode()));
        Arc::make_mut(&mut self.tables.tenants).insert(tenant);
    }

    /// The rows of a deleted tenant begin at `first_row` now; none when the last of them is gone.
    pub(crate) fn set_tenant_tombstone(&mut self, id: TenantId, first_row: Option<Vec<u8>>) {
        let old = self.tables.tenants.tombstone(id).map(Bytes::copy_from_slice);
        let new = first_row.as_deref().map(Bytes::copy_from_slice);
        self.replace_tenant_row(keys::tenant_tombstone(id), old, new);
        Arc::make_mut(&mut self.tables.tenants).set_tombstone(id, first_row);
    }

    /// A row of keyspace `tenants`, in the digest too.
    pub(super) fn replace_tenant_row(&mut self, key: Vec<u8>, old: Option<Bytes>, value: Option<Bytes>) {
        self.tables.digest.replace(Keyspace::Tenants, &key, old.as_ref(), value.as_ref());
        self.rows.change(Keyspace::Tenants, key, value);
    }

    /// Makes a tenant's name free and its rows invisible; they go later.
    pub(crate) fn delete_tenant(&mut self, id: TenantId) {
        let config = self.tables.tenants.by_id(id).map(|old| old.encode());
        self.replace_tenant_row(keys::tenant_config(id), config, None);
        self.set_tenant_tombstone(id, Some(keys::record(id, "")));
        // Nothing of the tenant is seen any more, so nothing needs to be hidden.
        let ranges: Vec<_> = self.tables.ranges.of(id).iter().map(|range| range.revision).collect();
        for revision in ranges {
            self.remove_range(id, revision);
        }
        Arc::make_mut(&mut self.tables.tenants).delete(id);
        self.deleted_tenants.push(id);
        self.tables.expired = self.tables.expired.saturating_sub(self.usage(id).expired);
        self.change_usage(id, |usage| {
            *usage = Usage {
                tombstones: usage.tombstones,
                tombstones_from_ms: usage.tombstones_from_ms,
                ..Usage::default()
            };
        });
    }
}
