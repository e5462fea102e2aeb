//! Writes other than a plain put or delete: updates, counters, patches, batches and transactions.

use bytes::Bytes;
use kvfleet_api::Code;
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::Admission,
    blocking::blocking,
    collections::{omission::require_value, page_debt, shape::check_collection},
    failure,
    principal::Principal,
    propose::WriteOutcome,
    read::{CountAs, GetResult, ReadOptions},
    service::App,
};
use crate::{
    protocol::problem::Failure,
    raft::ForwardCost,
    state::{
        Condition, Kind, NewValue, OpOutcome, OpResponse, Operation, Record, Refusal, RequestId, Response, Tenant, Ttl, Update, Write,
        checks,
    },
};

/// Maximum attempts of a patch that conflicts with concurrent writes.
const MAX_PATCH_ATTEMPTS: u32 = 8;

/// Maximum memory reserved for patching a value.
const MAX_PATCH_MEMORY: u64 = 32 << 20;

/// The parameters of a patch, apart from the change to the value.
#[derive(Clone, Debug)]
pub struct PatchOptions {
    /// `metadata` and `ttl` have the same meaning as in [`Update`].
    pub metadata: Vec<(String, String)>,
    pub ttl: Ttl,
    /// Precondition on the record to patch.
    pub condition: Condition,
    /// The client's timestamp.
    pub timestamp_ms: Option<u64>,
    /// Size of the patch document.
    pub patch_bytes: u64,
    /// Identifies a retry of the same request.
    pub request: Option<RequestId>,
}

impl App {
    /// Authorises the keys of a write. Returns its refusal if it exceeds the tenant's size limits.
    pub(super) async fn check_write(
        &self,
        admission: &Admission,
        write: &Write,
        deadline: Instant,
    ) -> Result<Option<WriteOutcome>, Failure> {
        let tenant = admission.tenant();
        // Only now are all keys known. This also catches a credential that was revoked during the upload.
        let action = Action::new(&tenant.name, Verb::Put, Keys::Write(write), 0);
        self.admit_part(admission.principal(), action, deadline).await?;
        let oversized = write.find_oversized(&tenant.config.limits);
        Ok(oversized.map(|(part, refusal)| WriteOutcome::Refused { part, refusal }))
    }

    /// Like [`App::execute`], for the write of one caller. `whole` has passed [`App::check_write`].
    pub(super) async fn execute_admitted(
        &self,
        cost: ForwardCost,
        admission: &Admission,
        write: &Write,
        whole: &Write,
        deadline: Instant,
    ) -> Result<WriteOutcome, Failure> {
        let tenant = admission.tenant();
        let action = Action::new(&tenant.name, Verb::Put, Keys::Write(whole), 0);
        let execute = |cost| self.execute(cost, tenant, write, whole, deadline);
        self.propose_admitted(admission, action, cost, deadline, execute).await
    }

    /// Executes `write` in one log entry. It is all or a slice of `whole`.
    pub(super) async fn execute(
        &self,
        cost: ForwardCost,
        tenant: &Tenant,
        write: &Write,
        whole: &Write,
        deadline: Instant,
    ) -> Result<WriteOutcome, Failure> {
        let charge = |operations: &[Operation]| operations.iter().map(Operation::charge).sum::<u64>();
        let else_charge = write.otherwise.as_ref().map_or(0, |otherwise| charge(&otherwise.operations));
        let charge = charge(&write.operations).max(else_charge);
        if let added_bytes @ 1.. = page_debt::added_bytes(write)
            && self.views.peek().has_pages_to_reap(tenant.id)
        {
            Box::pin(self.page_debts.pay(tenant.id, added_bytes, deadline)).await;
        }
        let mut eviction = None;
        if tenant.config.limits.evicts() {
            eviction = Box::pin(self.plan_eviction(tenant, write, whole, charge, deadline)).await?;
            if eviction.is_none() {
                return self.propose_write(cost, write.clone(), deadline).await;
            }
        } else if !write.all_or_nothing && write.operations.len() > 1 && self.needs_sweep(tenant, charge) {
            // A non-atomic batch may be partly applied and then cannot be retried, so sweep first if expired records use up the quota.
            self.sweeper.sweep(tenant.id, deadline).await.map_err(failure::not_applied)?;
        }
        self.propose_with_retries(cost, tenant, || write.clone(), charge, eviction.as_mut(), deadline)
            .await
    }

    /// Executes one operation. With a request id it is applied at most once, and every retry gets the same response.
    ///
    /// # Errors
    /// Those of [`App::put`]; `idempotency-mismatch`.
    pub async fn write_once(
        &self,
        admission: &Admission,
        operation: Operation,
        request: Option<RequestId>,
        deadline: Instant,
    ) -> Result<OpOutcome, Failure> {
        self.write_one_as(CountAs::Request, admission, operation, request, deadline).await
    }

    pub(super) async fn write_one_as(
        &self,
        count_as: CountAs,
        admission: &Admission,
        operation: Operation,
        request: Option<RequestId>,
        deadline: Instant,
    ) -> Result<OpOutcome, Failure> {
        let cost = match count_as {
            CountAs::Request => ForwardCost::request(operation.charge()),
            CountAs::Part => ForwardCost::part(operation.charge()),
        };
        let write = Write::single(admission.tenant().id, operation).with_request(request);
        let at_key = |failure: Failure| {
            if failure.0.code == Code::ScopeMissing {
                failure.pointer("key")
            } else {
                failure
            }
        };
        if let Some(refused) = self.check_write(admission, &write, deadline).await.map_err(at_key)? {
            return refused.into_single();
        }
        let outcome = self.execute_admitted(cost, admission, &write, &write, deadline).await;
        outcome.map_err(at_key)?.into_single()
    }

    /// Applies `patch` to the latest version of a JSON value. Retries if a concurrent write changed the record.
    ///
    /// # Errors
    /// Those of [`App::get`], [`App::put`] and `patch`; `overloaded` when every attempt conflicts.
    pub async fn patch(
        &self,
        principal: &Principal,
        admission: &Admission,
        key: &str,
        options: PatchOptions,
        patch: impl Fn(&str) -> Result<String, Failure>,
        deadline: Instant,
    ) -> Result<OpResponse, Failure> {
        let tenant = admission.tenant().id;
        let request = options.request;
        match (
            self.patch_latest(principal, admission, key, options, patch, deadline).await,
            request,
        ) {
            // The patch may have failed because an earlier try of the same request already changed the record. The latest view is at least
            // as new as the record that was read, so it has that response.
            (Err(Failure(problem)), Some(request)) if problem.status < 500 && !is_denial(problem.code) => {
                let view = self.views.latest();
                self.check_not_moved(&view, principal.claimed_id())?;
                let lookup = blocking(&self.pools.points, tenant, deadline, move || view.cached_response(tenant, &request));
                match lookup.await? {
                    None => Err(Failure(problem)),
                    Some(result) => result
                        .and_then(|result| result.single_result().ok_or(Refusal::RequestIdReused))
                        .map_err(failure::refusal),
                }
            }
            (outcome, _) => outcome,
        }
    }

    async fn patch_latest(
        &self,
        principal: &Principal,
        admission: &Admission,
        key: &str,
        options: PatchOptions,
        patch: impl Fn(&str) -> Result<String, Failure>,
        deadline: Instant,
    ) -> Result<OpResponse, Failure> {
        let tenant = admission.tenant();
        let patch_bytes = options.patch_bytes;
        let mut count_as = CountAs::Request;
        for _ in 0..MAX_PATCH_ATTEMPTS {
            // Covers the old value, the new value and the parsed form. Many small JSON members take far more memory than their text.
            let bytes = |record: &Record, _| (16 * (record.value.len() as u64 + patch_bytes)).min(MAX_PATCH_MEMORY);
            let found = self
                .get(principal, tenant.name.as_str(), key, ReadOptions::default(), deadline, bytes)
                .await;
            let GetResult { record, share, .. } = found.map_err(|Failure(problem)| match problem.status {
                500.. => failure::not_applied(Failure(problem)),
                _ => Failure(problem),
            })?;
            checks::condition(options.condition, record.as_ref().map(|record| &record.header)).map_err(failure::refusal)?;
            let record = record.ok_or_else(failure::key_not_found)?;
            let current = record.revision;
            if record.kind != Kind::Json {
                return Err(failure::needs_kind(record.kind, Kind::Json));
            }
            require_value(key, &record)?;
            let text = std::str::from_utf8(&record.value).map_err(|_| failure::unexpected_response(&Response::None))?;
            let value = Bytes::from(patch(text)?);
            check_collection(record.kind, record.content_type.as_deref(), &value)?;
            let update = Operation::Update(Update {
                key: key.to_owned(),
                value: Some(NewValue {
                    value,
                    kinds: vec![Kind::Json],
                    content_type: None,
                }),
                metadata: options.metadata.clone(),
                ttl: options.ttl,
                condition: Condition::Revision(current),
            });
            let result = self
                .write_one_as(
                    count_as,
                    admission,
                    update.with_timestamp(options.timestamp_ms),
                    options.request,
                    deadline,
                )
                .await?;
            count_as = CountAs::Part;
            drop(share);
            match result {
                Err(Refusal::PreconditionFailed { .. }) => {}
                result => return result.map_err(failure::refusal),
            }
        }
        let detail = format!("concurrent writes changed the record during all {MAX_PATCH_ATTEMPTS} attempts to patch it; try again");
        Err(failure::not_applied(Failure::new(Code::Overloaded, detail)))
    }
}

/// Whether the caller has lost access, and so must not get a stored response either.
fn is_denial(code: Code) -> bool {
    matches!(
        code,
        Code::TokenInvalid | Code::TokenExpired | Code::TenantForbidden | Code::ScopeMissing
    )
}
