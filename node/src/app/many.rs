//! Writes that are more than a put or a deletion: changes of what is there, counters, patches, and many operations at once. In: a tenant that
//! takes them, and operations. Out: what became of each.
//!
//! All operations of a write go into one entry of the log. When nothing of it was done because expired records were in the way, they are
//! swept and it is proposed again. What was done in part never is: its operations would be done twice, or in another order.

use bytes::Bytes;
use kvfleet_api::Code;
use tokio::time::Instant;

use super::{
    admission::{Admission, Principal},
    blocking::blocking,
    failure,
    read::{Counts, Found, Reading},
    shared::App,
    sweep::Swept,
    write::ATTEMPTS,
};
use crate::{
    protocol::problem::Failure,
    raft,
    state::{Answer, Command, Condition, Done, Kind, NewValue, Operation, Part, Record, Refusal, RequestId, Response, Ttl, Update, Write},
};

/// How often a patch is made anew because the record was changed meanwhile.
const PATCHES: u32 = 8;

/// The most memory that is asked for to patch a value.
const PATCH_MEMORY: u64 = 32 << 20;

/// What became of a write.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// Its operations were taken up, or, where a check did not hold, those that were to be done then.
    Done {
        /// Whether all checks held.
        held: bool,
        /// One each.
        answers: Vec<Answer>,
    },
    /// Nothing was done, because of this part.
    Refused {
        /// Which.
        part: Part,
        /// Why.
        refusal: Refusal,
    },
}

/// What a patch leaves as it is or changes, beside the value.
#[derive(Clone, Debug)]
pub struct Beside {
    /// As of [`Update`].
    pub metadata: Vec<(String, String)>,
    /// As of [`Update`].
    pub ttl: Ttl,
    /// Must hold of the record that is patched.
    pub condition: Condition,
    /// The client's timestamp.
    pub said: Option<u64>,
    /// How long the patch is, bytes.
    pub sent: u64,
    /// By what the patch is known when it is sent again.
    pub request: Option<RequestId>,
}

impl App {
    /// Does all of a write in one entry of the log.
    ///
    /// # Errors
    /// That the tenant takes no writes; that the shard did not answer in time, with the outcome.
    pub async fn write(&self, admission: &Admission, write: Write, deadline: Instant) -> Result<Outcome, Failure> {
        self.write_as(Counts::Request, admission, write, deadline).await
    }

    /// The leader counts a request once, however often it is proposed.
    async fn write_as(&self, mut counts: Counts, admission: &Admission, write: Write, deadline: Instant) -> Result<Outcome, Failure> {
        let tenant = admission.tenant();
        let charge = |operations: &[Operation]| operations.iter().map(Operation::charge).sum::<u64>();
        let other = write.otherwise.as_ref().map_or(0, |otherwise| charge(&otherwise.operations));
        let charge = charge(&write.operations).max(other);
        if let Some((part, refusal)) = write.too_large(&tenant.config.limits) {
            return Ok(Outcome::Refused { part, refusal });
        }
        if tenant.config.limits.evicts() {
            return Box::pin(self.write_evicting(counts, tenant, (write, charge), deadline)).await;
        }
        // A part of it may be done and another refused: then it is not sent again. So some room is made before, if expired records take it.
        let has_room = self.views.latest().has_room(tenant, charge);
        if !write.all_or_nothing && write.operations.len() > 1 && has_room.is_err_and(|refusal| refusal.waits_for_sweep()) {
            self.sweeps.sweep(tenant.id, deadline).await.map_err(failure::untouched)?;
        }
        for _ in 0..ATTEMPTS {
            let outcome = self.propose_many(counts, write.clone(), deadline).await?;
            counts = Counts::Part;
            if !outcome.is_refused_for(Refusal::waits_for_sweep) {
                return Ok(outcome);
            }
            match self.make_room(tenant, charge, deadline).await? {
                Swept::Some => {}
                Swept::NoneLeft => return self.propose_many(counts, write, deadline).await,
                Swept::NotFound => break,
            }
        }
        Err(failure::untouched(failure::not_swept()))
    }

    /// Does one operation that depends on what is there.
    ///
    /// # Errors
    /// As [`App::put`].
    pub async fn one(&self, admission: &Admission, operation: Operation, deadline: Instant) -> Result<Answer, Failure> {
        self.once(admission, (operation, None), deadline).await
    }

    /// The same for a request that may have an id: then it is done once, however often it comes, and gets the same answer each time.
    ///
    /// # Errors
    /// As [`App::put`]; `idempotency-mismatch`.
    pub async fn once(
        &self,
        admission: &Admission,
        (operation, request): (Operation, Option<RequestId>),
        deadline: Instant,
    ) -> Result<Answer, Failure> {
        self.one_as(Counts::Request, admission, (operation, request), deadline).await
    }

    async fn one_as(
        &self,
        counts: Counts,
        admission: &Admission,
        (operation, request): (Operation, Option<RequestId>),
        deadline: Instant,
    ) -> Result<Answer, Failure> {
        let write = Write {
            request: request.map(Box::new),
            ..Write::one(admission.tenant().id, operation)
        };
        match self.write_as(counts, admission, write, deadline).await? {
            Outcome::Done { mut answers, .. } => answers.pop().ok_or_else(|| failure::response(&Response::None)),
            Outcome::Refused { refusal, .. } => Ok(Err(refusal)),
        }
    }

    /// Changes a JSON value by `patch`, which is given the newest one: once more each time that another write was faster.
    ///
    /// # Errors
    /// Those of [`App::get`] and [`App::put`]; what `patch` refuses; `overloaded` when others are always faster.
    pub async fn patch(
        &self,
        caller: (&Principal, &Admission),
        key: &str,
        beside: Beside,
        patch: impl Fn(&str) -> Result<String, Failure>,
        deadline: Instant,
    ) -> Result<Done, Failure> {
        let (tenant, request) = (caller.1.tenant().id, beside.request);
        match (self.patch_newest(caller, key, beside, patch, deadline).await, request) {
            // What does not fit may be what the same request has made of it before. The record was read in this view or an earlier one.
            (Err(Failure(problem)), Some(request)) if problem.status < 500 => {
                let view = self.views.latest();
                let look = blocking(&self.lanes.points, tenant, deadline, move || view.answer_to(tenant, &request));
                match look.await? {
                    None => Err(Failure(problem)),
                    Some(answer) => answer
                        .and_then(|answer| answer.done().ok_or(Refusal::OtherRequest))
                        .map_err(failure::refusal),
                }
            }
            (outcome, _) => outcome,
        }
    }

    async fn patch_newest(
        &self,
        (principal, admission): (&Principal, &Admission),
        key: &str,
        beside: Beside,
        patch: impl Fn(&str) -> Result<String, Failure>,
        deadline: Instant,
    ) -> Result<Done, Failure> {
        let (tenant, sent) = (admission.tenant(), beside.sent);
        let mut counts = Counts::Request;
        for _ in 0..PATCHES {
            // The old value, the new one, and what the patch takes apart on the way: many small members take much more than their text.
            let bytes = |record: &Record, _| (16 * (record.value.len() as u64 + sent)).min(PATCH_MEMORY);
            let place = (tenant.name.as_str(), key);
            let found = self.get(principal, place, Reading::default(), deadline, bytes).await;
            let Found { record, share, .. } = found.map_err(|Failure(problem)| match problem.status {
                500.. => failure::untouched(Failure(problem)),
                _ => Failure(problem),
            })?;
            let current = record.as_ref().map_or(0, |record| record.revision);
            let holds = match beside.condition {
                Condition::None => true,
                Condition::Present => current != 0,
                Condition::Absent => current == 0,
                Condition::Revision(wanted) => wanted == current,
            };
            if !holds {
                return Err(failure::precondition_failed(current));
            }
            let record = record.ok_or_else(failure::key_not_found)?;
            if record.kind != Kind::Json {
                return Err(failure::refusal(Refusal::KindMismatch { found: record.kind }));
            }
            let text = std::str::from_utf8(&record.value).map_err(|_| failure::response(&Response::None))?;
            let value = Bytes::from(patch(text)?);
            let update = Operation::Update(Update {
                key: key.to_owned(),
                value: Some(NewValue {
                    value,
                    kinds: vec![Kind::Json],
                    content_type: None,
                }),
                metadata: beside.metadata.clone(),
                ttl: beside.ttl,
                condition: Condition::Revision(current),
            });
            let answer = self
                .one_as(counts, admission, (update.said_at(beside.said), beside.request), deadline)
                .await?;
            counts = Counts::Part;
            drop(share);
            match answer {
                Err(Refusal::PreconditionFailed { .. }) => {}
                answer => return answer.map_err(failure::refusal),
            }
        }
        let detail = format!("the record was changed by others each of the {PATCHES} times that it was to be patched; try again");
        Err(failure::untouched(Failure::new(Code::Overloaded, detail)))
    }

    pub(super) async fn propose_many(&self, counts: Counts, write: Write, deadline: Instant) -> Result<Outcome, Failure> {
        let bytes = write.all_operations().map(Operation::charge).sum();
        let cost = match counts {
            Counts::Request => raft::Cost::request(bytes),
            Counts::Part => raft::Cost::part(bytes),
        };
        match self.group.propose_for(Command::Write(write), cost, deadline).await? {
            Response::Written { answers } => Ok(Outcome::Done { held: true, answers }),
            Response::Otherwise { answers, .. } => Ok(Outcome::Done { held: false, answers }),
            Response::NotWritten { part, refusal } => Ok(Outcome::Refused { part, refusal }),
            Response::Refused(refusal) => Err(failure::refusal(refusal)),
            other => Err(failure::response(&other)),
        }
    }
}

impl Outcome {
    /// Whether nothing was done, for such a reason among others.
    pub(super) fn is_refused_for(&self, reason: impl Fn(&Refusal) -> bool) -> bool {
        match self {
            Outcome::Refused { refusal, .. } => reason(refusal),
            Outcome::Done { answers, .. } => {
                let mut refusals = answers.iter().map(|answer| answer.as_ref().err());
                refusals.clone().all(|refusal| refusal.is_some()) && refusals.any(|refusal| refusal.is_some_and(&reason))
            }
        }
    }
}
