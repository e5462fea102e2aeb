//! Turns an overlay into one atomic write: a check of each revision that was read, and the final state of each changed key.

use std::collections::HashMap;

use kvfleet_api::{Code, record::Kind, tenant::TenantLimits};
use kvfleet_redis::value::{Encoded, ListEdits, Spelling, Value};

use super::{Collections, DecodedCollection, Entry, Overlay, decoded_bytes};
use crate::{
    app,
    protocol::problem::Failure,
    state::{Check, Condition, Delete, ListEnd, MAX_INLINE_BYTES, OpOutcome, Operation, Pop, Push, Put, Refusal, Ttl, Update, Write},
};

/// Limit on the elements of any collection, so that the largest one can be decoded within the memory of a round.
const MAX_ELEMENTS: usize = 100_000;

impl Overlay {
    /// Builds the write. It has no operations if nothing has changed. Fails if it exceeds a limit.
    pub(crate) fn plan(&mut self) -> Result<Write, Failure> {
        let limits = &self.tenant.config.limits;
        let mut write = Write {
            all_or_nothing: true,
            ..Write::new(self.tenant.id, Vec::new())
        };
        let mut changes = Vec::new();
        // The edits of a list take up to five operations, so a round with many keys rewrites its small lists instead.
        let min_edited_bytes = if 5 * self.slots.len() > Write::MAX_PARTS {
            MAX_INLINE_BYTES as u64
        } else {
            0
        };
        for (key, slot) in &mut self.slots {
            slot.entry.take_if(|entry| entry.is_empty());
            // The first operation on the key takes the condition.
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
                    key: key.clone(),
                    condition: take_condition(),
                })),
                Some(entry) => entry.plan(key, limits, min_edited_bytes, &mut take_condition, &mut changes)?,
            }
            slot.is_unchanged = condition.is_some();
            // Such a write may leave no revision, so only this executor's watches notice it.
            self.needs_leader |= slot.writer.is_some() && (slot.is_unchanged || (slot.entry.is_none() && slot.revision.is_none()));
            write.checks.extend(condition.map(|condition| Check {
                key: key.clone(),
                condition,
            }));
        }
        let has_several_keys = changes.first().map(Operation::key) != changes.last().map(Operation::key);
        if has_several_keys && changes.iter().map(Operation::value_bytes).sum::<u64>() > limits.max_batch_size {
            return Err(app::batch_too_large(
                "bytes of changed values and whole collections (spec.limits.maxBatchSize)",
                limits.max_batch_size,
            ));
        }
        // Deletes come first, because they free quota.
        write.operations.append(&mut changes);
        if !write.operations.is_empty() && write.checks.len() + write.operations.len() > Write::MAX_PARTS {
            return Err(app::batch_too_large(
                "keys that it reads or changes, of which a list above 1 KiB counts up to five times",
                Write::MAX_PARTS as u64,
            ));
        }
        write.find_oversized(limits).map_or(Ok(write), |(_, refusal)| Err(refused(refusal)))
    }

    pub(crate) fn written(&self) -> impl Iterator<Item = &str> {
        self.slots
            .iter()
            .filter(|(_, slot)| slot.writer.is_some())
            .map(|(key, _)| key.as_str())
    }

    /// Returns the keys whose values were only read.
    pub(crate) fn used(&self) -> impl Iterator<Item = &str> {
        let used = self.slots.iter().filter(|(_, slot)| slot.writer.is_none() && slot.entry.is_some());
        used.map(|(key, _)| key.as_str())
    }

    /// Moves the large collections to `cache`: the unchanged ones, and those that `operations` have written with these results.
    pub(crate) fn retain(self, cache: &mut Collections, operations: &[Operation], results: &[OpOutcome]) {
        let mut revisions = None;
        let list_revisions = || -> HashMap<&str, u64> {
            let done = operations.iter().zip(results);
            done.filter_map(|(operation, result)| Some((operation.key(), result.as_ref().ok()?.revision()?)))
                .collect()
        };
        for (key, slot) in self.slots {
            let Some(Entry {
                value: Some(value),
                spelling,
                bytes,
                ..
            }) = slot.entry
            else {
                continue;
            };
            if value.elements() == 0 || bytes <= MAX_INLINE_BYTES as u64 {
                continue;
            }
            let revision = match slot.writer.is_none() || slot.is_unchanged {
                true => slot.revision,
                false => revisions.get_or_insert_with(list_revisions).get(key.as_str()).copied(),
            };
            if let Some(revision) = revision {
                let bytes = decoded_bytes(&value, bytes) + (2 * key.len() + spelling.as_ref().map_or(0, Spelling::bytes)) as u64;
                let version = (self.tenant.id, revision);
                cache.insert(key, DecodedCollection { version, value, spelling }, bytes);
            }
        }
    }
}

impl Entry {
    /// Keeps the record's media type, if its kind can hold the new value.
    fn encode(&mut self) -> Option<Encoded> {
        let mut encoded = self.value.as_ref()?.encode_with(&mut self.spelling);
        if let Some((kind, media)) = self.attributes.content_type.take()
            && (kind == encoded.kind || (kind == Kind::Bytes && encoded.kind == Kind::String))
        {
            encoded.kind = kind;
            encoded.content_type = Some(media);
        }
        Some(encoded)
    }

    fn plan(
        &mut self,
        key: &str,
        limits: &TenantLimits,
        min_edited_bytes: u64,
        condition: &mut dyn FnMut() -> Condition,
        operations: &mut Vec<Operation>,
    ) -> Result<(), Failure> {
        let ttl = match self.info.expires_at_ms {
            Some(at_ms) => Ttl::At(at_ms),
            // The record is older than the tenant's maximum TTL, which applies to it from now on.
            None if limits.ttl_max_ms.is_some() => Ttl::Default,
            None => Ttl::Never,
        };
        let edits = match &mut self.value {
            Some(value) if self.is_modified && value.elements() > MAX_ELEMENTS => {
                return Err(too_large(format!("{MAX_ELEMENTS} elements")));
            }
            Some(Value::List(list)) => list
                .take_edits()
                .filter(|_| self.bytes >= min_edited_bytes)
                // An element that moves within its list keeps its spelling only in a rewrite.
                .filter(|edits| self.spelling.is_none() || !may_rotate(edits))
                .filter(|edits| edits.pop_head.max(edits.pop_tail) <= Pop::MAX_COUNT as usize),
            _ => None,
        };
        if let Some(stored) = self.stored.as_ref().filter(|_| !self.is_modified || edits.is_some()) {
            if stored.expires_at_ms != self.info.expires_at_ms {
                operations.push(Operation::Update(Update {
                    key: key.to_owned(),
                    value: None,
                    metadata: Vec::new(),
                    ttl,
                    condition: condition(),
                }));
            }
            self.bytes += edits.map_or(0, |edits| plan_list(key, edits, condition, operations));
        } else if let Some(Encoded { kind, content_type, value }) = self.moved.take().or_else(|| self.encode()) {
            self.bytes = value.len() as u64;
            let metadata = std::mem::take(&mut self.attributes.metadata);
            operations.push(Operation::Put(Put {
                key: key.to_owned(),
                value,
                kind,
                content_type,
                metadata,
                ttl,
                condition: condition(),
            }));
        }
        Ok(())
    }
}

fn may_rotate(edits: &ListEdits) -> bool {
    edits.pop_head + edits.pop_tail > 0 && (edits.push_head.is_some() || edits.push_tail.is_some())
}

/// Adds the operations that change the ends of a stored list, and returns the pushed bytes.
fn plan_list(key: &str, edits: ListEdits, condition: &mut dyn FnMut() -> Condition, operations: &mut Vec<Operation>) -> u64 {
    let (ttl, mut bytes) = (Ttl::Default, 0);
    for (end, count) in [(ListEnd::Head, edits.pop_head as u32), (ListEnd::Tail, edits.pop_tail as u32)] {
        if count > 0 {
            operations.push(Operation::Pop(Pop {
                key: key.to_owned(),
                count,
                end,
                ttl,
                condition: condition(),
            }));
        }
    }
    for (end, values) in [(ListEnd::Head, edits.push_head), (ListEnd::Tail, edits.push_tail)] {
        if let Some(values) = values {
            bytes += values.len() as u64;
            operations.push(Operation::Push(Push {
                key: key.to_owned(),
                values,
                end,
                ttl,
                condition: condition(),
            }));
        }
    }
    bytes
}

/// Converts the refusal of a round's write. Strings were checked when they were set, so a value that is too large is a collection.
pub(crate) fn refused(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::ValueTooLarge { limit } => too_large(format!("{limit} bytes (spec.limits.maxValueSize)")),
        Refusal::ListTooLong { limit } => too_large(format!("{limit} elements (spec.limits.maxListLength)")),
        other => app::refused(other),
    }
}

fn too_large(limit: String) -> Failure {
    let detail = format!("the collection would exceed {limit}; remove elements, or spread them over several keys");
    Failure::new(Code::StorageQuotaExceeded, detail)
}
