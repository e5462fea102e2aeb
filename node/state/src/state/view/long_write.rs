//! Reads the state of a long write, and checks one as apply checks a write of one entry.

use super::View;
use crate::{
    state::{
        entries::{
            refusal::{ApplyError, Refusal},
            write::Write,
        },
        long_write::{
            quota::{self, UsageChange, WrittenRow},
            slice::Slice,
            table::{JOURNAL, LongWrite},
        },
        operation::{
            Operation,
            checks::{self, Condition, ReplacedRow},
        },
        rows::{pages::page_key, record::charge, usage::QuotaUsage},
        tenants::TenantId,
        transfers::table::LoadQueue,
    },
    storage::StoreError,
};

impl View {
    pub fn long_write(&self) -> Option<LongWrite> {
        self.tables.long_write
    }

    /// Whether a long write has locked the tenant with this storage id. Its records must then not be read.
    pub fn is_locked(&self, tenant: TenantId) -> bool {
        self.tables.locked_since(tenant).is_some()
    }

    /// Returns the view on which the holder of a tenant's lock computes its write. That view has no lock, and its clock is the time of
    /// `Begin`. The sweep skips a locked tenant, so every record of that time is still stored.
    ///
    /// Returns `None` unless the tenant is locked and exists.
    pub fn at_lock(&self, tenant: TenantId) -> Option<View> {
        self.tables.tenants.by_id(tenant)?;
        let mut view = self.with_reader(|reader| reader);
        view.tables.clock_ms = self.tables.locked_since(tenant)?;
        view.tables.long_write = None;
        Some(view)
    }

    /// Checks the conditions and the quotas of a write whose tenant is locked. Calls `checkpoint` per key. Blocks.
    pub fn check_long_write(&self, write: &Write, checkpoint: impl Fn()) -> Result<(), ApplyError> {
        let tenant = self.tables.unfrozen_tenant(write.tenant)?;
        let limits = &tenant.config.limits;
        let at_ms = self.tables.locked_since(write.tenant).ok_or(Refusal::TenantLocked)?;
        let mut usage = self.quota_usage(write.tenant);
        // The part of the usage that belongs to the keys of the write.
        let mut own_usage = QuotaUsage {
            bytes: 0,
            keys: 0,
            ..usage
        };

        let mut check = |key: &str, condition: Condition| -> Result<Option<ReplacedRow>, ApplyError> {
            checkpoint();
            let Some(header) = self.raw_header(write.tenant, key)? else {
                checks::condition(condition, None)?;
                return Ok(None);
            };
            let row = ReplacedRow {
                charge: header.charge(key),
                live: !header.is_expired(at_ms),
            };
            // Apply removes a record that a range delete hides before it checks the quota.
            if self.is_hidden(write.tenant, key, &header) {
                checks::condition(condition, None)?;
                usage = usage.without(row);
                return Ok(None);
            }
            checks::condition(condition, row.live.then_some(&header))?;
            own_usage.bytes += row.charge;
            own_usage.keys += u64::from(row.live);
            Ok(Some(row))
        };
        for read in &write.checks {
            check(&read.key, read.condition)?;
        }
        let mut changes = Vec::with_capacity(write.operations.len());
        for operation in &write.operations {
            changes.extend(check_operation(operation, &mut check)?);
        }

        // A cache evicts its other records afterwards, so only those of the write must fit.
        match quota::check(limits, write.exemption, usage, &changes) {
            Err(_) if limits.evicts() && quota::check(limits, write.exemption, own_usage, &changes).is_ok() => Ok(()),
            result => Ok(result?),
        }
    }

    /// Returns the keys of the records and the pages that the next slice of a sealed write replaces. Blocks.
    pub(crate) fn next_slice_keys(&self) -> Result<Vec<String>, StoreError> {
        let Some(write) = self.long_write().filter(|write| write.is_sealed() && write.first < write.end) else {
            return Ok(Vec::new());
        };
        let slice = Slice::decode(self.page(JOURNAL, LoadQueue::COLLECTION, write.first)?)?;
        let mut keys: Vec<_> = slice.operations.iter().map(|operation| operation.key().to_owned()).collect();
        for owned in slice.pages {
            if let Some(id) = self.raw_header(write.tenant, &owned.key)?.and_then(|owner| Some(owner.paged()?.id)) {
                keys.extend(owned.pages.iter().map(|page| page_key(id, page.number)));
            }
        }
        Ok(keys)
    }
}

/// Checks the condition of an operation with `check`, which returns the key's row. Returns `None` if the usage stays the same.
fn check_operation(
    operation: &Operation,
    check: &mut impl FnMut(&str, Condition) -> Result<Option<ReplacedRow>, ApplyError>,
) -> Result<Option<UsageChange>, ApplyError> {
    let (condition, written) = match operation {
        Operation::Put(put) => {
            let charge = put.charge();
            let checked_charge = charge;
            (put.condition, Some(WrittenRow { charge, checked_charge }))
        }
        Operation::PutPaged(put) => {
            let charge = charge(&put.key, put.paged.bytes, &put.metadata);
            let checked_charge = if put.growth == 0 { 0 } else { charge };
            (put.condition, Some(WrittenRow { charge, checked_charge }))
        }
        Operation::Delete(delete) => (delete.condition, None),
        Operation::Update(update) if update.value.is_none() && update.metadata.is_empty() => {
            let row = check(&update.key, update.condition)?;
            row.filter(|row| row.live).ok_or(Refusal::KeyNotFound)?;
            return Ok(None);
        }
        // The stored value could refuse these after the seal.
        _ => {
            let limit = Write::MAX_PARTS as u64;
            return Err(Refusal::TooManyOperations { limit }.into());
        }
    };
    let replaced = check(operation.key(), condition)?;
    Ok(Some(UsageChange { replaced, written }))
}
