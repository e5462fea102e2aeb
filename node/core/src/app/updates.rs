//! Checks the updates of a write that replace a JSON value, against the records that they replace.
//!
//! - A collection keeps its media type, and its new value must be valid for that type.
//! - An update that does not declare its kind may be meant as a patch, so it must not remove a field. It is made conditional on the
//!   revision that was checked, and the write is checked again if that has changed.
//!
//! The checks precede the proposal, because members of every release must apply an entry in the same way.

mod ambiguity;

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use kvfleet_api::Code;
use kvfleet_collections::Type;
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::Admission,
    blocking::{acquire_slot, read_in_slot},
    collections::shape::check_collection,
    failure,
    propose::WriteOutcome,
    read::ReadOptions,
    service::App,
    sliced::Slicing,
};
use crate::{
    protocol::problem::Failure,
    state::{Condition, Kind, NewValue, Operation, Refusal, TenantId, Update, View, Write, WritePart},
    storage::StoreError,
};

/// Maximum attempts of a write whose checked records are changed concurrently.
const MAX_CHECK_ATTEMPTS: u32 = 8;

/// An update that prevents its whole write.
#[derive(Debug)]
pub struct RejectedUpdate {
    pub part: WritePart,
    pub fault: UpdateFault,
}

#[derive(Debug)]
pub enum UpdateFault {
    /// The update may be meant as a patch. The text says what it would destroy.
    Ambiguous(String),
    Malformed(Failure),
}

/// A write that may be proposed.
struct CheckedWrite {
    write: Write,
    /// The updates whose condition the check has set.
    guarded: Vec<WritePart>,
}

impl App {
    /// Like [`App::write`], for a write that may have updates. `undeclared` lists those whose sender has not named the kind.
    pub async fn write_with_updates(
        &self,
        admission: &Admission,
        write: Write,
        undeclared: &[WritePart],
        slicing: Slicing,
        deadline: Instant,
    ) -> Result<Result<WriteOutcome, RejectedUpdate>, Failure> {
        if !write.all_operations().any(replaces_json) {
            return self.write(admission, write, slicing, deadline).await.rest.map(Ok);
        }
        // A rejection reveals the stored record, so the keys are authorised first.
        if let Some(refused) = self.check_write(admission, &write, deadline).await? {
            return Ok(Ok(refused));
        }

        for _ in 0..MAX_CHECK_ATTEMPTS {
            let checked = Box::pin(self.check_updates(admission, write.clone(), undeclared.to_vec(), deadline)).await;
            let CheckedWrite { write, guarded } = match checked.map_err(failure::not_applied)? {
                Ok(checked) => checked,
                Err(rejected) => return Ok(Err(rejected)),
            };
            let outcome = self.write(admission, write, slicing, deadline).await.rest?;
            if !failed_condition(&outcome).is_some_and(|part| guarded.contains(&part)) {
                return Ok(Ok(outcome));
            }
        }
        let detail = format!(
            "concurrent writes changed the record during all {MAX_CHECK_ATTEMPTS} attempts to update it; try again, or name the kind json \
             to replace any value"
        );
        Err(failure::not_applied(Failure::new(Code::Overloaded, detail)))
    }

    async fn check_updates(
        &self,
        admission: &Admission,
        write: Write,
        undeclared: Vec<WritePart>,
        deadline: Instant,
    ) -> Result<Result<CheckedWrite, RejectedUpdate>, Failure> {
        let tenant = admission.tenant();
        let action = Action::new(&tenant.name, Verb::Modify, Keys::InBody, 0);
        let (_, point) = self
            .read_point(admission.principal(), &action, ReadOptions::default(), deadline)
            .await?;
        self.check_storage_id(&point.view, tenant)?;

        // Comparing two documents takes about as long as a scan.
        let pool = if undeclared.is_empty() {
            &self.pools.points
        } else {
            &self.pools.scans
        };
        let slot = acquire_slot(pool, tenant.id, deadline).await?;
        read_in_slot(slot, deadline, move |waiter| {
            let checker = Checker {
                view: point.view,
                tenant: write.tenant,
                undeclared,
                guarded: Vec::new(),
                is_needed: &|| waiter.is_waiting(),
            };
            match checker.check(write) {
                Ok(checked) => Ok(Some(Ok(checked))),
                Err(Stop::Rejected(rejected)) => Ok(Some(Err(rejected))),
                Err(Stop::Cancelled) => Ok(None),
                Err(Stop::Store(error)) => Err(error),
            }
        })
        .await
    }
}

/// Returns the part whose condition has prevented the whole write.
fn failed_condition(outcome: &WriteOutcome) -> Option<WritePart> {
    match outcome {
        WriteOutcome::Refused { part, refusal } => matches!(refusal, Refusal::PreconditionFailed { .. }).then_some(*part),
        WriteOutcome::Applied { results, .. } => {
            matches!(results.as_slice(), [Err(Refusal::PreconditionFailed { .. })]).then_some(WritePart::Operation(0))
        }
    }
}

fn replaces_json(operation: &Operation) -> bool {
    match operation {
        Operation::Update(Update { value: Some(new), .. }) => new.kinds.contains(&Kind::Json),
        Operation::Timed(timed) => replaces_json(&timed.operation),
        _ => false,
    }
}

/// A record as the earlier operations of the write leave it.
struct Current {
    /// `None` after one of those operations has changed it.
    revision: Option<u64>,
    /// `None` if one of those operations has created it.
    create_revision: Option<u64>,
    kind: Kind,
    content_type: Option<String>,
    /// `None` while it has the stored value.
    value: Option<Bytes>,
}

struct Checker<'a> {
    view: Arc<View>,
    tenant: TenantId,
    undeclared: Vec<WritePart>,
    guarded: Vec<WritePart>,
    is_needed: &'a dyn Fn() -> bool,
}

enum Stop {
    Rejected(RejectedUpdate),
    Cancelled,
    Store(StoreError),
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Stop::Store(error)
    }
}

impl Checker<'_> {
    /// Checks both branches. Blocks.
    fn check(mut self, mut write: Write) -> Result<CheckedWrite, Stop> {
        // A retry gets the response of its first attempt, whatever the records are now.
        let is_retry = match &write.request {
            Some(request) => self.view.cached_response(self.tenant, request)?.is_some(),
            None => false,
        };
        if !is_retry {
            self.check_branch(&mut write.operations, WritePart::Operation)?;
            if let Some(otherwise) = &mut write.otherwise {
                self.check_branch(&mut otherwise.operations, WritePart::Otherwise)?;
            }
        }
        let guarded = self.guarded;
        Ok(CheckedWrite { write, guarded })
    }

    fn check_branch(&mut self, operations: &mut [Operation], part_at: fn(u32) -> WritePart) -> Result<(), Stop> {
        let mut records = HashMap::new();
        for key in operations.iter().filter(|operation| replaces_json(operation)).map(Operation::key) {
            self.check_needed()?;
            let stored = self.view.header(self.tenant, key)?.map(|header| Current {
                revision: Some(header.revision),
                create_revision: Some(header.create_revision),
                kind: header.kind,
                content_type: header.content_type,
                value: None,
            });
            records.insert(key.to_owned(), stored);
        }

        for (index, operation) in (0..).zip(operations) {
            if let Some(record) = records.get_mut(operation.key()) {
                self.check_needed()?;
                self.follow(operation, part_at(index), record)?;
            }
        }
        Ok(())
    }

    fn check_needed(&self) -> Result<(), Stop> {
        if (self.is_needed)() { Ok(()) } else { Err(Stop::Cancelled) }
    }

    /// Checks an operation if it is an update, and applies it to `record`.
    fn follow(&mut self, operation: &mut Operation, part: WritePart, record: &mut Option<Current>) -> Result<(), Stop> {
        match operation {
            Operation::Timed(timed) => self.follow(&mut timed.operation, part, record)?,
            Operation::Put(put) if is_met(put.condition, record.as_ref()) => {
                *record = Some(Current {
                    revision: None,
                    create_revision: record.as_ref().and_then(|current| current.create_revision),
                    kind: put.kind,
                    content_type: put.content_type.clone(),
                    value: Some(put.value.clone()),
                });
            }
            Operation::Delete(delete) if is_met(delete.condition, record.as_ref()) => *record = None,
            Operation::Update(update) if is_met(update.condition, record.as_ref()) => match record {
                Some(current) if current.kind == Kind::Json => {
                    self.check_update(update, part, current)?;
                    current.revision = None;
                }
                Some(_) => {}
                None => self.guard(update, part, Condition::Absent),
            },
            Operation::Add(_) | Operation::Push(_) if record.is_none() => {
                // Only its existence matters, because it cannot take a JSON value.
                *record = Some(Current {
                    revision: None,
                    create_revision: None,
                    kind: Kind::Counter,
                    content_type: None,
                    value: None,
                });
            }
            _ => {}
        }
        Ok(())
    }

    fn check_update(&mut self, update: &mut Update, part: WritePart, current: &mut Current) -> Result<(), Stop> {
        let Some(new) = update.value.as_mut().filter(|new| new.kinds.contains(&Kind::Json)) else {
            return Ok(());
        };
        let reject = |fault| Stop::Rejected(RejectedUpdate { part, fault });

        if self.undeclared.contains(&part)
            && let Some(effect) = self.explain_ambiguity(&update.key, current, new)?
        {
            return Err(reject(UpdateFault::Ambiguous(effect)));
        }

        let is_collection = |content_type: &Option<String>| Type::of(Kind::Json, content_type.as_deref()) != Type::String;
        if is_collection(&current.content_type) && !is_collection(&new.content_type) {
            new.content_type = None;
        }
        if new.content_type.is_some() {
            current.content_type.clone_from(&new.content_type);
        }
        current.value = Some(new.value.clone());
        let checked = check_collection(Kind::Json, current.content_type.as_deref(), &new.value);
        checked.map_err(|failure| reject(UpdateFault::Malformed(failure)))?;

        if let Some(revision) = current.revision {
            self.guard(update, part, Condition::Revision(revision));
        }
        Ok(())
    }

    /// Makes an undeclared update conditional on the state that was checked, unless its own condition does that.
    fn guard(&mut self, update: &mut Update, part: WritePart, checked: Condition) {
        if self.undeclared.contains(&part)
            && matches!(
                update.condition,
                Condition::None | Condition::Present | Condition::CreateRevision(_)
            )
        {
            update.condition = checked;
            self.guarded.push(part);
        }
    }

    fn explain_ambiguity(&self, key: &str, current: &Current, new: &NewValue) -> Result<Option<String>, StoreError> {
        if let Some(old) = &current.value {
            return Ok(ambiguity::explain(old, &new.value));
        }
        Ok(match self.view.get(self.tenant, key, self.view.clock_ms())? {
            Some(stored) if stored.omission().is_some() => Some("the new value would replace a large collection".to_owned()),
            Some(stored) => ambiguity::explain(&stored.value, &new.value),
            None => None,
        })
    }
}

fn is_met(condition: Condition, record: Option<&Current>) -> bool {
    match condition {
        Condition::None => true,
        Condition::Present => record.is_some(),
        Condition::Absent => record.is_none(),
        Condition::Revision(expected) => record.is_some_and(|current| current.revision == Some(expected)),
        Condition::CreateRevision(expected) => record.is_some_and(|current| current.create_revision == Some(expected)),
    }
}
