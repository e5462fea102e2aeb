//! A batch that is being made: a copy of the tables, and the rows that differ.
//!
//! If anything fails half way the draft is dropped, and rows and tables are as before. The rules that tie rows to one another (a record
//! to its value and its row in `ttl`, all to the counters) are kept here, so that a command cannot break them.

mod elements;
mod eviction;
mod expiry;
mod ranges;
mod records;
pub(super) mod requests;
mod savepoint;
mod tenants;
mod tombstones;
mod write_cost;
mod write_state;

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use write_state::{Victims, WriteCost};

use super::{
    change::Change,
    keys,
    meta::{EntryId, encode_applied, encode_membership, encode_number},
    overlay::Overlay,
    tables::Tables,
    tenants::TenantId,
    usage::Usage,
};
use crate::storage::{Keyspace, Reader, RowWrite};

/// A batch ends with the entry that has made it read or write this many rows …
const MAX_BATCH_ROWS: usize = 4_096;
/// … or this many bytes of them: what a batch costs and holds in memory depends on these, and not on how many entries it has.
const MAX_BATCH_BYTES: u64 = 16 << 20;

/// Work in progress.
pub(super) struct Batch {
    pub(super) tables: Tables,
    pub(super) rows: Overlay,
    dirty_usage: BTreeSet<TenantId>,
    /// Whether the rows before this batch say that expired ones are left uncounted.
    had_uncounted: bool,
    /// Rows that were read or written so far, and their bytes.
    touched: (usize, u64),
    /// What has happened to records, in the order of their revisions.
    changes: Vec<Change>,
    /// Tenants that the batch deletes.
    deleted_tenants: Vec<TenantId>,
    savepoints: Savepoints,
    victims: Victims,
    /// What the write under way has cost so far.
    cost: WriteCost,
}

/// What was replaced beside rows.
enum UndoEntry {
    /// What a tenant used.
    Usage(TenantId, Usage),
    /// A tenant whose counters had not changed before.
    Dirty(TenantId),
}

/// What a draft notes while marks are open.
#[derive(Default)]
struct Savepoints {
    open: usize,
    undo: Vec<UndoEntry>,
}

/// What a draft has come to.
pub(super) struct FinishedBatch {
    pub(super) tables: Tables,
    pub(super) writes: Vec<RowWrite>,
    pub(super) changes: Vec<Change>,
    pub(super) deleted_tenants: Vec<TenantId>,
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
            deleted_tenants: Vec::new(),
            savepoints: Savepoints::default(),
            victims: Victims::default(),
            cost: WriteCost::default(),
        }
    }

    /// Whether the batch has done enough for one write to the store.
    pub(super) fn is_full(&self) -> bool {
        let (rows, bytes) = self.touched;
        rows >= MAX_BATCH_ROWS || bytes >= MAX_BATCH_BYTES
    }

    pub(super) fn touch(&mut self, rows: usize, bytes: u64) {
        self.touched.0 += rows;
        self.touched.1 += bytes;
    }

    /// Writes the row of `meta` with this key.
    pub(super) fn put_meta(&mut self, key: &[u8], value: Bytes) {
        self.rows.put(Keyspace::Meta, key.to_vec(), value);
    }

    /// The next revision.
    pub(super) fn next_revision(&mut self) -> u64 {
        self.tables.revision += 1;
        self.tables.revision
    }

    pub(super) fn usage(&self, tenant: TenantId) -> Usage {
        self.tables.usage.get(tenant)
    }

    /// The tables and the batch. What goes back together after a crash is written together here: rows, counters, revision, clock,
    /// membership, and how far the log is applied.
    pub(super) fn finish(mut self, applied: EntryId, membership: Option<&(EntryId, Bytes)>) -> FinishedBatch {
        for tenant in std::mem::take(&mut self.dirty_usage) {
            let usage = self.usage(tenant);
            // Of a deleted tenant it says that its tombstones are to be removed.
            let keep_row = self.tables.tenants.by_id(tenant).is_some() || usage.tombstones > 0;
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
            deleted_tenants: self.deleted_tenants,
        }
    }
}
