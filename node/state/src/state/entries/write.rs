//! A write: a list of operations on the records of one tenant. A `PUT` is a write with a single operation.
//!
//! A refused operation leaves no changes in the batch. In an all-or-nothing write, it also rolls back the operations before it.

use std::{collections::HashSet, sync::Arc};

use kvfleet_api::tenant::TenantLimits;
use kvfleet_collections::event::EventFlags;

use super::{
    exemption::Exemption,
    refusal::{ApplyError, Refusal},
    request_id::RequestId,
    response::{Response, WritePart},
    savepoint::{split_refusal, with_savepoint},
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::level::Level;
use crate::state::operation::{
    Operation,
    checks::{self, Condition},
};
use crate::state::tenants::{Tenant, TenantId};

/// Operations on the records of one tenant, applied in order. Each gets its own revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub tenant: TenantId,
    /// The idempotency id. Without one, every retry is applied. Boxed, because most writes have none.
    pub request: Option<Box<RequestId>>,
    /// Preconditions. If one fails, none of `operations` is applied.
    pub checks: Vec<Check>,
    pub operations: Vec<Operation>,
    /// Whether a refused operation aborts and rolls back the write. If not, the other operations are still applied.
    pub all_or_nothing: bool,
    /// Applied atomically instead of `operations` if a check fails.
    pub otherwise: Option<Otherwise>,
    /// Eviction candidates, coldest first, for a tenant with eviction enabled. Only as many as needed are evicted. A write with only
    /// victims shrinks the tenant towards a lowered quota.
    pub victims: Vec<String>,
    pub exemption: Exemption,
    /// Replaces the tenant's setting, if the checks pass and `operations` are applied.
    pub notifications: Option<EventFlags>,
    /// A precondition: the tenant's early paging is on. Only release 0.7.0 sets it.
    pub needs_early_paging: bool,
}

/// The else branch of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Otherwise {
    /// May be empty.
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
    8 = exemption,
    9 = notifications,
    10 = needs_early_paging,
});

/// A precondition on a record, which the write need not modify.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub key: String,
    pub condition: Condition,
}

message!(Check { 1 = key, 2 = condition });

impl Write {
    /// Maximum checks plus operations per write. Every member and all later writes wait while it is applied.
    pub const MAX_PARTS: usize = 10_000;
    /// Maximum pages of existing collections per write. Only the size of a command limits the pages of new ones.
    pub const MAX_PAGES: usize = Batch::MAX_PAGES;

    /// Maximum eviction candidates per write.
    pub const MAX_VICTIMS: usize = Batch::MAX_VICTIMS;
    /// Maximum total size of the candidates' keys, which every member logs.
    pub const MAX_VICTIM_BYTES: usize = 1 << 20;

    /// Builds a write without checks, whose operations succeed or fail independently.
    pub fn new(tenant: TenantId, operations: Vec<Operation>) -> Self {
        Write {
            tenant,
            request: None,
            checks: Vec::new(),
            operations,
            all_or_nothing: false,
            otherwise: None,
            victims: Vec::new(),
            exemption: Exemption::None,
            notifications: None,
            needs_early_paging: false,
        }
    }

    /// Builds a write with a single operation.
    pub fn single(tenant: TenantId, operation: Operation) -> Self {
        Write::new(tenant, vec![operation])
    }

    /// Sets the idempotency id.
    #[must_use]
    pub fn with_request(self, request: Option<RequestId>) -> Self {
        let request = request.map(Box::new);
        Write { request, ..self }
    }

    /// Whether the main branch changes a record or a setting.
    pub fn has_changes(&self) -> bool {
        !self.operations.is_empty() || self.notifications.is_some()
    }

    /// Iterates over the operations of both branches.
    pub fn all_operations(&self) -> impl Iterator<Item = &Operation> {
        let fallback = self.otherwise.iter().flat_map(|otherwise| &otherwise.operations);
        self.operations.iter().chain(fallback)
    }

    /// Iterates over all keys that the write refers to. These are never evicted for it.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        let checked = self.checks.iter().map(|check| check.key.as_str());
        checked.chain(self.all_operations().map(Operation::key))
    }

    /// Returns the feature level that the write's conditions need.
    pub(super) fn level(&self) -> Level {
        let checked = self.checks.iter().map(|check| check.condition);
        let mut conditions = checked.chain(self.all_operations().map(Operation::condition));
        if conditions.any(|condition| matches!(condition, Condition::CreateRevision(_))) {
            Level::FENCED_WRITES
        } else {
            Level::FLOOR
        }
    }

    /// Takes the eviction candidates, excluding the write's own keys.
    fn take_victims(&mut self) -> Vec<String> {
        let mut victims = std::mem::take(&mut self.victims);
        victims.truncate(Write::MAX_VICTIMS);
        if !victims.is_empty() {
            let own_keys: HashSet<&str> = self.keys().collect();
            victims.retain(|victim| !own_keys.contains(victim.as_str()));
        }
        victims
    }

    /// Returns the first operation that exceeds the tenant's size limits, independent of stored state. Returns `None` for a non-atomic
    /// write with several operations, because its other operations must still be applied.
    pub fn find_oversized(&self, limits: &TenantLimits) -> Option<(WritePart, Refusal)> {
        if !self.all_or_nothing && self.operations.len() > 1 {
            return None;
        }
        let check_sizes = |operation: &Operation| operation.check_sizes(limits).err();
        let to_u32 = |to_u32: usize| u32::try_from(to_u32).unwrap_or(u32::MAX);
        let mut numbered = self.operations.iter().map(check_sizes).enumerate();
        numbered.find_map(|(index, refusal)| Some((WritePart::Operation(to_u32(index)), refusal?)))
    }

    /// Whether the write may add data. Such writes are refused while the disks are full.
    pub fn may_grow(&self) -> bool {
        self.exemption != Exemption::Shrinks && self.all_operations().any(Operation::may_grow)
    }

    pub(super) fn apply(mut self, batch: &mut Batch, now_ms: u64) -> Result<Response, ApplyError> {
        if batch.is_entry_full() && self.all_operations().any(Operation::edits_list) {
            return Err(Refusal::EntryFull.into());
        }

        let tenant = batch.tables.write_target(self.tenant)?;
        checks::writable(tenant)?;
        let tenant = Arc::clone(tenant);
        batch.begin_write();
        batch.exemption = self.exemption;
        let Some(request) = self.request.take() else {
            return self.run(batch, now_ms, &tenant);
        };
        let first_key = if request.returns_record {
            self.operations.first().map(|operation| operation.key().to_owned())
        } else {
            None
        };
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

        if self.needs_early_paging && !tenant.paging.is_on {
            let part = WritePart::Check(0);
            let refusal = Refusal::PreconditionFailed { current: 0 };
            return Ok(Response::NotWritten { part, refusal });
        }

        let victims = if tenant.config.limits.evicts() {
            self.take_victims()
        } else {
            Vec::new()
        };
        // A write with victims and without keys only shrinks a cache that is over its quota.
        let is_shrink = !victims.is_empty() && self.keys().next().is_none();
        batch.set_victims(victims);
        if is_shrink {
            batch.shrink(tenant, now_ms)?;
        }

        // If a check fails, the operations are not applied. A write with `otherwise` applies that instead.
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

        let response = if self.all_or_nothing {
            apply_atomic(self.operations, batch, now_ms, tenant)
        } else {
            apply_each(self.operations, batch, now_ms, tenant)
        }?;
        if let (Some(flags), Response::Written { .. }) = (self.notifications, &response) {
            batch.set_notifications(tenant, flags);
        }
        Ok(response)
    }
}

impl Check {
    fn evaluate(&self, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<(), ApplyError> {
        let record = batch.record(tenant.id, &self.key)?.filter(|record| !record.is_expired(now_ms));
        Ok(checks::condition(self.condition, record.as_deref())?)
    }
}

/// Applies each operation independently.
fn apply_each(operations: Vec<Operation>, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<Response, ApplyError> {
    let mut results = Vec::with_capacity(operations.len());
    let is_single = operations.len() == 1;
    for operation in operations {
        // An operation that may evict needs a savepoint, so that a refusal restores the evicted records.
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

/// Applies all operations or none.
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
