//! Reads the state of a long write, and checks one as apply checks a write of one entry.

use super::{View, eviction::Capacity};
use crate::{
    state::{
        entries::{
            refusal::{ApplyError, Refusal},
            write::Write,
        },
        long_write::{
            slice::Slice,
            table::{JOURNAL, LongWrite},
        },
        operation::{
            Operation,
            checks::{self, Condition},
        },
        rows::{pages::page_key, record::charge},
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

    /// Checks the conditions of a write whose tenant is locked, and the quotas for its net growth. Calls `checkpoint` per key. Blocks.
    pub fn check_long_write(&self, write: &Write, checkpoint: impl Fn()) -> Result<(), ApplyError> {
        let at_ms = self.tables.locked_since(write.tenant).ok_or(Refusal::TenantLocked)?;
        let check = |key: &str, condition: Condition| -> Result<Option<u64>, ApplyError> {
            checkpoint();
            let stored = self.raw_header(write.tenant, key)?;
            let header = stored.filter(|header| !header.is_expired(at_ms) && !self.is_hidden(write.tenant, key, header));
            checks::condition(condition, header.as_ref().map(|header| header.revision))?;
            Ok(header.map(|header| header.charge(key)))
        };
        for read in &write.checks {
            check(&read.key, read.condition)?;
        }
        let (mut old, mut new) = (Capacity::default(), Capacity::default());
        for operation in &write.operations {
            let (before, after) = match operation {
                Operation::Put(put) => (check(&put.key, put.condition)?, Some(put.charge())),
                Operation::PutPaged(put) => (
                    check(&put.key, put.condition)?,
                    Some(charge(&put.key, put.paged.bytes, &put.metadata)),
                ),
                Operation::Delete(delete) => (check(&delete.key, delete.condition)?, None),
                Operation::Update(update) if update.value.is_none() && update.metadata.is_empty() => {
                    check(&update.key, update.condition)?.ok_or(Refusal::KeyNotFound)?;
                    continue;
                }
                // The stored value could refuse these after the seal.
                _ => {
                    return Err(Refusal::TooManyOperations {
                        limit: Write::MAX_PARTS as u64,
                    }
                    .into());
                }
            };
            for (total, charge) in [(&mut old, before), (&mut new, after)] {
                total.records += u64::from(charge.is_some());
                total.bytes += charge.unwrap_or(0);
            }
        }
        Ok(self.check_growth(write, old, new)?)
    }

    fn check_growth(&self, write: &Write, old: Capacity, new: Capacity) -> Result<(), Refusal> {
        let (keys, bytes) = (new.records.saturating_sub(old.records), new.bytes.saturating_sub(old.bytes));
        let own = &self.tables.unfrozen_tenant(write.tenant)?.config.limits;
        let limits = write.exemption.raise(own).unwrap_or_else(|| own.clone());
        let usage = self.quota_usage(write.tenant);
        // The leader shrinks a cache to its quota afterwards, so only the write's own records must fit.
        let (used_keys, used) = if own.evicts() && !usage.exceeds(own) {
            (old.records, old.bytes)
        } else {
            (usage.keys, usage.bytes)
        };
        if keys > 0 && used_keys + keys > limits.quota_keys {
            return Err(Refusal::KeyCountExceeded {
                limit: own.quota_keys,
                sweep_pending: false,
            });
        }
        if bytes > 0 && used + bytes > limits.quota_storage {
            return Err(Refusal::StorageQuotaExceeded {
                limit: own.quota_storage,
                used: usage.bytes,
                required: usage.bytes + bytes,
                sweep_pending: false,
            });
        }
        Ok(())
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
