//! A write: a list of operations on records of one tenant. A `PUT` is a write of one.
//!
//! In: a draft, and the moment. Out: an answer per operation. A refused operation leaves nothing in the draft, whatever it had changed before
//! it was refused; a write that is to be done as a whole leaves nothing of the operations before it either. Absent: what an operation does
//! (`operation`).

use std::{collections::HashSet, sync::Arc};

use kvfleet_api::tenant::TenantLimits;

use super::{
    batch::Batch,
    codec::numbered::message,
    level::Level,
    operation::{
        Operation,
        checks::{self, Condition},
    },
    refusal::{ApplyError, Refusal},
    request_id::RequestId,
    response::{Response, WritePart},
    tenants::{Tenant, TenantId},
};

/// Operations on records of one tenant, in this order. Each takes a revision of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Whose.
    pub tenant: TenantId,
    /// By what it is known when it is sent again; none = it is done each time. Boxed: most writes have none.
    pub request: Option<Box<RequestId>>,
    /// What must hold before anything is done; otherwise nothing is.
    pub checks: Vec<Check>,
    /// What to do.
    pub operations: Vec<Operation>,
    /// Whether a refused operation ends the write and takes back what was done before it; otherwise the others are done.
    pub all_or_nothing: bool,
    /// What to do in place of `operations` when a check does not hold; as a whole, too.
    pub otherwise: Option<Otherwise>,
    /// Records that may be removed to make room, where the tenant evicts: coldest first, and no more than it takes. A write of nothing else
    /// brings a tenant nearer to a quota that was lowered.
    pub victims: Vec<String>,
}

/// The other half of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Otherwise {
    /// May be none.
    pub operations: Vec<Operation>,
}

message!(Otherwise { 1 = operations });

message!(Write {
    1 = tenant,
    2 = request,
    3 = checks,
    4 = operations,
    5 = all_or_nothing,
    6 = otherwise,
    7 = victims,
});

/// What must hold of a record that the write need not touch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// Which.
    pub key: String,
    /// What.
    pub condition: Condition,
}

message!(Check { 1 = key, 2 = condition });

impl Write {
    /// How many checks and operations are done at most in one write: every member, and every write behind it, waits while it is applied.
    pub const MAX_PARTS: usize = 10_000;

    /// How many records it may remove at most to make room for what it writes …
    pub const MAX_VICTIMS: usize = Batch::MAX_VICTIMS;
    /// … and how long their keys may be together: every member logs them.
    pub const MAX_VICTIM_BYTES: usize = 1 << 20;

    /// Of one operation.
    pub fn single(tenant: TenantId, operation: Operation) -> Self {
        Write {
            tenant,
            request: None,
            checks: Vec::new(),
            operations: vec![operation],
            all_or_nothing: false,
            otherwise: None,
            victims: Vec::new(),
        }
    }

    /// Every operation that it may do.
    pub(crate) fn all_operations(&self) -> impl Iterator<Item = &Operation> {
        let fallback = self.otherwise.iter().flat_map(|otherwise| &otherwise.operations);
        self.operations.iter().chain(fallback)
    }

    /// Every record that it names. None of them makes room for it.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let checked = self.checks.iter().map(|check| check.key.as_str());
        checked.chain(self.all_operations().map(Operation::key))
    }

    /// Takes the records out that may be removed for it.
    fn take_victims(&mut self) -> Vec<String> {
        let mut victims = std::mem::take(&mut self.victims);
        victims.truncate(Write::MAX_VICTIMS);
        if !victims.is_empty() {
            let own_keys: HashSet<&str> = self.keys().collect();
            victims.retain(|victim| !own_keys.contains(victim.as_str()));
        }
        victims
    }

    /// The first operation that has a part above the tenant's limits, whatever is stored. Of one that is not done as a whole only if there is
    /// nothing else to do: its other operations are done.
    pub(crate) fn find_oversized(&self, limits: &TenantLimits) -> Option<(WritePart, Refusal)> {
        if !self.all_or_nothing && self.operations.len() > 1 {
            return None;
        }
        let check_sizes = |operation: &Operation| operation.check_sizes(limits).err();
        let to_u32 = |to_u32: usize| u32::try_from(to_u32).unwrap_or(u32::MAX);
        let mut numbered = self.operations.iter().map(check_sizes).enumerate();
        numbered.find_map(|(index, refusal)| Some((WritePart::Operation(to_u32(index)), refusal?)))
    }

    /// The feature level that it needs.
    pub(super) fn level(&self) -> Level {
        let required = self.operations.iter().map(Operation::level).max().unwrap_or(Level::FIRST);
        if self.request.is_some() || self.otherwise.is_some() || !self.victims.is_empty() {
            Level::FULL_API
        } else {
            required
        }
    }

    pub(super) fn apply(mut self, batch: &mut Batch, now_ms: u64) -> Result<Response, ApplyError> {
        let tenant = batch.tables.tenants.by_id(self.tenant).ok_or(Refusal::TenantUnknown)?;
        checks::writable(tenant)?;
        let tenant = Arc::clone(tenant);
        batch.begin_write();
        let Some(request) = self.request.take() else {
            return self.run(batch, now_ms, &tenant);
        };
        let first_key = self
            .operations
            .first()
            .filter(|_| request.returns_record)
            .map(|first_key| first_key.key().to_owned());
        request.apply_once(batch, now_ms, &tenant, first_key.as_deref(), |batch| {
            self.run(batch, now_ms, &tenant)
        })
    }

    fn run(mut self, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<Response, ApplyError> {
        let otherwise_len = self.otherwise.as_ref().map_or(0, |otherwise| otherwise.operations.len());
        if self.checks.len() + self.operations.len().max(otherwise_len) > Write::MAX_PARTS {
            let limit = Write::MAX_PARTS as u64;
            return Err(Refusal::TooManyOperations { limit }.into());
        }
        let victims = if tenant.config.limits.evicts() {
            self.take_victims()
        } else {
            Vec::new()
        };
        let is_shrink = !victims.is_empty() && self.keys().next().is_none();
        batch.set_victims(victims);
        if is_shrink {
            batch.shrink(tenant, now_ms)?;
        }
        for (index, check) in (0..).zip(&self.checks) {
            if let Err(refusal) = split_refusal(check.evaluate(batch, now_ms, tenant))? {
                let part = WritePart::Check(index);
                return match self.otherwise {
                    None => Ok(Response::NotWritten { part, refusal }),
                    Some(Otherwise { operations }) => Ok(match apply_atomic(operations, batch, now_ms, tenant)? {
                        Response::Written { results } => Response::Otherwise { part, results },
                        Response::NotWritten {
                            part: WritePart::Operation(index),
                            refusal,
                        } => Response::NotWritten {
                            part: WritePart::Otherwise(index),
                            refusal,
                        },
                        refused => refused,
                    }),
                };
            }
        }
        if self.all_or_nothing {
            apply_atomic(self.operations, batch, now_ms, tenant)
        } else {
            apply_each(self.operations, batch, now_ms, tenant)
        }
    }
}

impl Check {
    fn evaluate(&self, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<(), ApplyError> {
        let record = batch.record(tenant.id, &self.key)?.filter(|record| !record.is_expired(now_ms));
        Ok(checks::condition(self.condition, record.map(|record| record.revision))?)
    }
}

/// Every operation by itself.
fn apply_each(operations: Vec<Operation>, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<Response, ApplyError> {
    let mut results = Vec::with_capacity(operations.len());
    let is_single = operations.len() == 1;
    for operation in operations {
        // What was evicted for an operation comes back when it is refused all the same.
        let result = if let Err(refusal) = batch.check_cost() {
            Err(refusal)
        } else if operation.validates_first() && !batch.may_evict() {
            split_refusal(operation.apply(batch, now_ms, tenant))?
        } else {
            with_savepoint(batch, |batch| operation.apply(batch, now_ms, tenant))?
        };
        results.push(result.map(|response| if is_single { response } else { response.compact() }));
    }
    Ok(Response::Written { results })
}

/// All operations, or none.
fn apply_atomic(operations: Vec<Operation>, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<Response, ApplyError> {
    let mut results = Vec::with_capacity(operations.len());
    let apply_all = |batch: &mut Batch| {
        let is_single = operations.len() == 1;
        for operation in operations {
            batch.check_cost()?;
            let response = operation.apply(batch, now_ms, tenant)?;
            results.push(Ok(if is_single { response } else { response.compact() }));
        }
        Ok(())
    };
    Ok(match with_savepoint(batch, apply_all)? {
        Ok(()) => Response::Written { results },
        Err(refusal) => Response::NotWritten {
            part: WritePart::Operation(u32::try_from(results.len()).unwrap_or(u32::MAX)),
            refusal,
        },
    })
}

/// What is refused half way is as if it had not begun.
pub(super) fn with_savepoint<T>(
    batch: &mut Batch,
    run: impl FnOnce(&mut Batch) -> Result<T, ApplyError>,
) -> Result<Result<T, Refusal>, ApplyError> {
    let savepoint = batch.savepoint();
    let outcome = split_refusal(run(batch))?;
    match outcome {
        Ok(_) => batch.release(savepoint),
        Err(_) => batch.roll_back(savepoint),
    }
    Ok(outcome)
}

/// A refusal apart from what ends the member.
fn split_refusal<T>(outcome: Result<T, ApplyError>) -> Result<Result<T, Refusal>, ApplyError> {
    match outcome {
        Ok(response) => Ok(Ok(response)),
        Err(ApplyError::Refused(refusal)) => Ok(Err(refusal)),
        Err(store @ ApplyError::Store(_)) => Err(store),
    }
}
