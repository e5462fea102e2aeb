//! A write batch under construction: a copy of the tables plus the modified rows.
//!
//! On failure the batch is dropped, which leaves rows and tables unchanged. The invariants between rows (a record, its value, its `ttl` row
//! and the usage counters) are enforced here, so that no command can break them.

mod elements;
mod eviction;
mod expiry;
mod overlay;
mod owners;
mod pages;
mod queue;
mod records;
pub(super) mod requests;
mod savepoint;
mod tables;
mod tombstones;
mod write_cost;

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use overlay::Overlay;

use super::{
    accounts::AuditEntry,
    change::{Change, RangeRemoval},
    entries::exemption::Exemption,
    rows::{
        keys,
        meta::{EntryId, encode_applied, encode_membership, encode_number},
        usage::Usage,
    },
    tables::Tables,
    tenants::TenantId,
};
use crate::storage::{Keyspace, Reader, RowWrite};

/// A batch ends after the entry with which it has read or written this many rows.
const MAX_BATCH_ROWS: usize = 4_096;
/// Byte limit of a batch. Together with the row limit it bounds the cost and memory of a batch, regardless of its number of entries.
const MAX_BATCH_BYTES: u64 = 16 << 20;

pub(super) struct Batch {
    pub(super) tables: Tables,
    pub(super) rows: Overlay,
    dirty_usage: BTreeSet<TenantId>,
    /// Whether uncounted expired rows remained before this batch.
    had_uncounted: bool,
    /// Rows and bytes read or written so far.
    touched: (usize, u64),
    /// In revision order.
    changes: Vec<Change>,
    /// In revision order.
    range_removals: Vec<RangeRemoval>,
    deleted_tenants: Vec<TenantId>,
    access: AccessEvents,
    savepoints: Savepoints,
    victims: Victims,
    /// The cost of the current write so far.
    cost: WriteCost,
    /// Bytes of list elements and idempotency records that the current entry has read.
    entry_read_bytes: u64,
    /// The exemption of the current write.
    pub(super) exemption: Exemption,
    /// Those of the current command.
    owner_changes: Vec<OwnerChange>,
    /// Scratch space for the row key of a record that is read.
    lookup_key: Vec<u8>,
}

/// Events that the machine reports once the batch is stored.
#[derive(Default)]
pub(super) struct AccessEvents {
    /// Tenants of which a credential may have lost access.
    pub(super) changed: BTreeSet<TenantId>,
    /// New audit entries, each with its tenant's name.
    pub(super) audited: Vec<(String, AuditEntry)>,
}

/// An undo record for state other than rows.
enum UndoEntry {
    /// The previous usage of a tenant.
    Usage(TenantId, Usage),
    /// The tenant was added to `dirty_usage`.
    Dirty(TenantId),
}

/// The number of open savepoints and their undo log.
#[derive(Default)]
struct Savepoints {
    open: usize,
    undo: Vec<UndoEntry>,
}

pub(super) struct FinishedBatch {
    pub(super) tables: Tables,
    pub(super) writes: Vec<RowWrite>,
    pub(super) changes: Vec<Change>,
    pub(super) range_removals: Vec<RangeRemoval>,
    pub(super) deleted_tenants: Vec<TenantId>,
    pub(super) access: AccessEvents,
}

/// A change to the number of owners of a paged collection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct OwnerChange {
    tenant: TenantId,
    id: u64,
    added: i64,
}

/// Records that the current write may evict.
#[derive(Default)]
struct Victims {
    keys: Vec<String>,
    /// Index of the next unused candidate.
    next: usize,
}

/// The cost of the current write so far.
#[derive(Clone, Copy, Debug, Default)]
struct WriteCost {
    /// Bytes of headers and values written.
    written_bytes: u64,
    /// Bytes of list elements read, including for refused operations.
    read_bytes: u64,
    /// Eviction attempts, including for refused operations.
    victims: usize,
    /// List elements requested by pops.
    elements: u64,
    /// Bytes of the elements actually popped.
    popped_bytes: u64,
    /// Pages of existing collections that the write names.
    pages: usize,
}

impl Batch {
    pub(super) fn new(tables: Tables, base: Arc<dyn Reader>) -> Self {
        Batch {
            had_uncounted: tables.has_uncounted(),
            tables,
            rows: Overlay::new(base),
            dirty_usage: BTreeSet::new(),
            touched: (0, 0),
            changes: Vec::new(),
            range_removals: Vec::new(),
            deleted_tenants: Vec::new(),
            access: AccessEvents::default(),
            savepoints: Savepoints::default(),
            victims: Victims::default(),
            cost: WriteCost::default(),
            entry_read_bytes: 0,
            exemption: Exemption::None,
            owner_changes: Vec::new(),
            lookup_key: Vec::with_capacity(64),
        }
    }

    /// Whether the batch has reached its row or byte limit.
    pub(super) fn is_full(&self) -> bool {
        let (rows, bytes) = self.touched;
        rows >= MAX_BATCH_ROWS || bytes >= MAX_BATCH_BYTES
    }

    pub(super) fn touch(&mut self, rows: usize, bytes: u64) {
        self.touched.0 += rows;
        self.touched.1 += bytes;
    }

    pub(super) fn put_meta(&mut self, key: &[u8], value: Bytes) {
        self.rows.put(Keyspace::Meta, key.to_vec(), value);
    }

    pub(super) fn next_revision(&mut self) -> u64 {
        self.tables.revision += 1;
        self.tables.revision
    }

    pub(super) fn access_changed(&mut self, tenant: TenantId) {
        self.access.changed.insert(tenant);
    }

    pub(super) fn audited(&mut self, tenant: TenantId, entry: AuditEntry) {
        let name = self.tables.tenants.by_permanent_id(tenant).map(|tenant| tenant.name.clone());
        self.access.audited.push((name.unwrap_or_default(), entry));
    }

    pub(super) fn usage(&self, tenant: TenantId) -> Usage {
        self.tables.usage.get(tenant)
    }

    /// Returns the new tables and the writes for the store. Rows, counters, revision, clock, membership and `applied` are written
    /// atomically, so they roll back together after a crash.
    pub(super) fn finish(mut self, applied: EntryId, membership: Option<&(EntryId, Bytes)>) -> FinishedBatch {
        for tenant in std::mem::take(&mut self.dirty_usage) {
            let usage = self.usage(tenant);
            // A deleted tenant keeps its usage row while it has tombstones to remove.
            let keep_row = self.tables.is_in_use(tenant) || usage.tombstones > 0;
            if !keep_row && usage.unowned == 0 {
                // The hints of a deleted tenant would keep its chunk of the table in memory.
                self.tables.usage.change(tenant, |usage| {
                    usage.tombstones_from_ms = 0;
                    usage.unowned_from = 0;
                });
            }
            let usage = keep_row.then(|| usage.encode());
            self.rows.change(Keyspace::Usage, keys::usage(tenant), usage);
        }
        if self.tables.has_uncounted() {
            let counted = Bytes::copy_from_slice(&self.tables.ttl_counted);
            self.put_meta(keys::TTL_COUNTED, counted);
        } else if self.had_uncounted {
            self.rows.delete(Keyspace::Meta, keys::TTL_COUNTED.to_vec());
        }
        self.put_meta(keys::REVISION, encode_number(self.tables.revision));
        self.put_meta(keys::CLOCK, encode_number(self.tables.clock_ms));
        self.put_meta(keys::DIGEST, self.tables.digest.encode());
        if let Some((id, bytes)) = membership {
            self.put_meta(keys::MEMBERSHIP, encode_membership(*id, bytes));
        }
        self.put_meta(keys::APPLIED, encode_applied(applied));
        FinishedBatch {
            tables: self.tables,
            writes: self.rows.into_batch(),
            changes: self.changes,
            range_removals: self.range_removals,
            deleted_tenants: self.deleted_tenants,
            access: self.access,
        }
    }
}
