//! Turns an overlay into one atomic write: a check of each revision that was read, and the final state of each changed key.

use std::collections::HashMap;

use kvfleet_api::{Code, record::Kind};
use kvfleet_node_core::{app, protocol::problem::Failure};
use kvfleet_node_state::state::{
    Check, Condition, Delete, MAX_INLINE_BYTES, OpOutcome, Operation, PageWrite, Paged, Put, PutPaged, Refusal, TenantId, Ttl, Update,
    View, Write,
};
use kvfleet_redis::{
    collection::Changes,
    keyspace::Error,
    tree::damaged,
    value::{Encoded, SPARE_DIVISOR, Value},
};

use super::{CachedValue, Entry, Overlay, ValueCache, decoded_bytes, paging::Paging};
use crate::redis::outcome::over_limit;

impl Overlay {
    /// Builds the write. It has no operations if nothing has changed. Fails if it exceeds a limit.
    pub(crate) fn plan(&mut self, page_above: Option<u64>) -> Result<Write, Failure> {
        let limits = &self.tenant.config.limits;
        let mut write = Write {
            all_or_nothing: true,
            ..Write::new(self.tenant.id, Vec::new())
        };
        let mut neutral_changes = Vec::new();
        let mut growing_changes = Vec::new();
        let mut added_bytes = 0;
        let mut grown_keys = 0;
        let mut largest_growth = 0;
        let paging = Paging {
            tenant: &self.tenant,
            level: self.view.level(),
            page_above,
        };
        for (key, slot) in self.slots.sorted_mut() {
            slot.entry.take_if(|entry| entry.is_empty());
            // Unless an operation takes the condition, it becomes a check.
            let mut condition = slot.revision.map(|revision| {
                if revision == 0 {
                    Condition::Absent
                } else {
                    Condition::Revision(revision)
                }
            });
            let mut take_condition = || condition.take().unwrap_or(Condition::None);
            match &mut slot.entry {
                _ if slot.writer.is_none() => {}
                None if slot.revision == Some(0) => {}
                None => write.operations.push(Operation::Delete(Delete {
                    key: key.to_owned(),
                    condition: take_condition(),
                })),
                Some(entry) => {
                    let change = entry.plan(key, paging, &mut take_condition).map_err(failure)?;
                    if let (Some(Operation::PutPaged(put)), Some(stored)) = (&change, &entry.paged) {
                        check_header(&self.view, self.tenant.id, stored, put)?;
                    }
                    let growth = change.as_ref().map_or(0, |change| entry.added_bytes(change));
                    added_bytes += growth;
                    grown_keys += usize::from(growth > 0);
                    largest_growth = largest_growth.max(growth);
                    if change.as_ref().and_then(record_bytes) > Some(slot.read_bytes) {
                        growing_changes.extend(change);
                    } else {
                        neutral_changes.extend(change);
                    }
                }
            }
            slot.is_unchanged = condition.is_some();
            // Such a write may leave no revision, so only this executor's watches notice it.
            self.needs_leader |= slot.writer.is_some() && (slot.is_unchanged || (slot.entry.is_none() && slot.revision.is_none()));
            write.checks.extend(condition.map(|condition| Check {
                key: key.to_owned(),
                condition,
            }));
        }
        // The quota is checked after each operation, so those that may free some come first.
        write.operations.append(&mut neutral_changes);
        write.operations.append(&mut growing_changes);
        // The largest value does not count, so that every value fits a transaction. Nor do bytes that only move between keys.
        let max_bytes = limits.max_batch_size + largest_growth.min(limits.max_value_size);
        if grown_keys > 1 && added_bytes > max_bytes && self.growth(&write).1 > max_bytes.cast_signed() {
            let unit = "bytes of new values and escaped elements besides its largest (spec.limits.maxBatchSize)";
            return Err(over_limit(limits.max_batch_size, unit, "raise that limit"));
        }
        write.find_oversized(limits).map_or(Ok(write), |(_, refusal)| Err(refused(refusal)))
    }

    /// Whether a planned write leaves the tenant with no more keys and no more bytes.
    pub(crate) fn adds_nothing(&self, write: &Write) -> bool {
        matches!(self.growth(write), (..=0, ..=0))
    }

    /// Returns the keys and the bytes of their names and values that a planned write adds, less those that it removes.
    fn growth(&self, write: &Write) -> (i64, i64) {
        let mut keys = 0;
        let mut bytes = 0;
        for operation in &write.operations {
            let before = self.slots.get(operation.key()).map_or(0, |slot| slot.read_bytes);
            let after = record_bytes(operation).unwrap_or(before);
            keys += i64::from(after > 0) - i64::from(before > 0);
            bytes += after as i64 - before as i64;
        }
        (keys, bytes)
    }

    pub(crate) fn written(&self) -> impl Iterator<Item = &str> + Clone {
        self.slots.iter().filter(|(_, slot)| slot.writer.is_some()).map(|(key, _)| key)
    }

    /// Returns the keys whose values were only read.
    pub(crate) fn used(&self) -> impl Iterator<Item = &str> {
        let used = self.slots.iter().filter(|(_, slot)| slot.writer.is_none() && slot.entry.is_some());
        used.map(|(key, _)| key)
    }

    /// Shares the large flat values with `cache`: the unchanged ones, and those that `operations` have written with these results.
    pub(crate) fn retain(&self, cache: &ValueCache, operations: &[Operation], results: &[OpOutcome]) {
        let mut revisions = None;
        let list_revisions = || -> HashMap<&str, u64> {
            let done = operations.iter().zip(results);
            done.filter(|(operation, _)| !matches!(operation, Operation::PutPaged(_)))
                .filter_map(|(operation, result)| Some((operation.key(), result.as_ref().ok()?.revision()?)))
                .collect()
        };
        for (key, slot) in self.slots.iter() {
            let is_large = |entry: &&Entry| entry.value.is_some() && entry.paged.is_none() && entry.value_bytes() > MAX_INLINE_BYTES as u64;
            let Some(Entry { value: Some(value), .. }) = slot.entry.as_deref().filter(is_large) else {
                continue;
            };
            let spare_bytes = match value {
                Value::Collection(_) => 0,
                Value::String(text) if slot.is_cached => text.len() / SPARE_DIVISOR,
                _ => continue,
            };
            let revision = if slot.writer.is_none() || slot.is_unchanged {
                slot.revision
            } else {
                revisions.get_or_insert_with(list_revisions).get(key).copied()
            };
            let Some(version) = revision.map(|revision| (self.tenant.id, revision)) else {
                continue;
            };
            let mut cache = cache.lock();
            // A slow read must not replace the result of a later round.
            if cache
                .get(key)
                .is_none_or(|cached| cached.version.0 != version.0 || cached.version.1 < version.1)
            {
                let bytes = decoded_bytes(value) + (spare_bytes + 2 * key.len()) as u64;
                let value = value.clone();
                cache.insert(key.to_owned(), CachedValue { version, value }, bytes);
            }
        }
    }
}

/// Refuses a change that shows the `stored` header to be wrong, and that would make more of the collection unreadable.
///
/// Apply checks for reused pages too, but not if the same write renames the key.
fn check_header(view: &View, tenant: TenantId, stored: &Paged, put: &PutPaged) -> Result<(), Failure> {
    if put.paged.id != stored.id || put.pages.is_empty() {
        return Ok(());
    }
    if put.paged.bytes < put.paged.count {
        return Err(failure(damaged("its pages are larger than its record states")));
    }
    for number in stored.unused_among(&put.pages) {
        if view.page(tenant, stored.id, number)?.is_some() {
            return Err(failure(damaged(format_args!("page {number} is newer than its record"))));
        }
    }
    Ok(())
}

/// Returns the size of the key and the value that an operation leaves, or `None` if it keeps the value.
fn record_bytes(operation: &Operation) -> Option<u64> {
    match operation {
        Operation::Put(put) => Some((put.key.len() + put.value.len()) as u64),
        Operation::PutPaged(put) => Some(put.key.len() as u64 + put.paged.bytes),
        Operation::Delete(_) => Some(0),
        _ => None,
    }
}

impl Entry {
    fn added_bytes(&self, change: &Operation) -> u64 {
        let before = self.read_bytes.max(change.key().len() as u64);
        record_bytes(change).map_or(0, |after| after.saturating_sub(before))
    }

    /// Keeps the record's media type, if its kind can hold the new value.
    fn record_type(&mut self, new: (Kind, Option<String>)) -> (Kind, Option<String>) {
        match self.attributes.content_type.take() {
            Some((kind, media)) if kind == new.0 || (kind, new.0) == (Kind::Bytes, Kind::String) => (kind, Some(media)),
            _ => new,
        }
    }

    /// Returns the header and the changed pages, or `None` if the value is flat.
    fn pages(&self, paging: Paging) -> Result<Option<(Paged, Vec<PageWrite>)>, Error> {
        let collection = match self.value.as_ref().and_then(Value::collection) {
            Some(collection) if self.is_modified => collection,
            _ => return Ok(self.paged.map(|paged| (paged, Vec::new()))),
        };
        if !paging.is_needed(collection) {
            return Ok(None);
        }
        let Changes { summary, is_new, pages } = collection.changes()?;
        let id = if is_new { 0 } else { self.paged.map_or(0, |stored| stored.id) };
        let paged = Paged::new(id, summary);
        Ok(Some((
            paged,
            pages.into_iter().map(|(number, value)| PageWrite { number, value }).collect(),
        )))
    }

    fn plan(&mut self, key: &str, paging: Paging, condition: &mut dyn FnMut() -> Condition) -> Result<Option<Operation>, Error> {
        let key = key.to_owned();
        let ttl = match self.info.expires_at_ms {
            Some(at_ms) => Ttl::At(at_ms),
            // The record is older than the tenant's maximum TTL, which applies to it from now on.
            None if paging.tenant.config.limits.ttl_max_ms.is_some() => Ttl::Default,
            None => Ttl::Never,
        };
        if !self.is_modified
            && let Some(stored) = &self.stored
        {
            let update = || Update {
                key,
                value: None,
                metadata: Vec::new(),
                ttl,
                condition: condition(),
            };
            return Ok((stored.expires_at_ms != self.info.expires_at_ms)
                .then(update)
                .map(Operation::Update));
        }
        let metadata = std::mem::take(&mut self.attributes.metadata);
        if let Some((paged, pages)) = self.pages(paging)? {
            let (kind, content_type) = self.record_type(self.info.value_type.record_type());
            return Ok(Some(Operation::PutPaged(Box::new(PutPaged {
                growth: (key.len() as u64 + paged.bytes).saturating_sub(self.read_bytes),
                key,
                kind,
                content_type,
                metadata,
                ttl,
                condition: condition(),
                paged,
                pages,
            }))));
        }
        let encoded = self.moved.take().map(Ok).or_else(|| self.value.as_ref().map(Value::encode));
        let Some(Encoded { kind, content_type, value }) = encoded.transpose()? else {
            return Ok(None);
        };
        let (kind, content_type) = self.record_type((kind, content_type));
        Ok(Some(Operation::Put(Put {
            key,
            value,
            kind,
            content_type,
            metadata,
            ttl,
            condition: condition(),
        })))
    }
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Aborted(problem) => Failure(problem),
        Error::Reply(text) => Failure::new(Code::Internal, text),
    }
}

/// Converts the refusal of a round's write. Strings were checked when they were set, so a value that is too large is a flat
/// collection.
pub(crate) fn refused(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::ValueTooLarge { limit } => too_large(format!("{limit} bytes (spec.limits.maxValueSize)")),
        Refusal::ListTooLong { limit } => too_large(format!("{limit} elements (spec.limits.maxListLength)")),
        other => app::refused(other),
    }
}

fn too_large(limit: String) -> Failure {
    let detail = format!("the collection would exceed {limit}; raise that limit or remove elements");
    Failure::new(Code::StorageQuotaExceeded, detail)
}
