//! `POST /batch` and `POST /txn`: several operations in one request. A batch is atomic unless it sets `"atomic": false`. A transaction
//! atomically runs one of two lists, selected by its conditions.

use std::collections::BTreeSet;

use axum::{http::StatusCode, response::Response};
use bytes::Bytes;
use kvfleet_api::{
    batch::{BatchResponse, OperationResult, TransactionResponse},
    header as kv,
    tenant::TenantLimits,
};
use serde::Deserialize;

use crate::{
    app::{self, Action, Keys, RejectedUpdate, Slicing, UpdateFault, Verb, batch_too_large, key_exists, sweep_incomplete},
    http::{
        request::{
            body::BufferedBody,
            context::RequestContext,
            headers,
            idempotency::Payload,
            kind,
            operations::{BoundedList, RawCheck, RawOperation},
        },
        response::body,
    },
    limits::scheduler,
    protocol::{json, problem::Failure},
    state::{Check, Exemption, OpOutcome, OpResponse, Operation, Otherwise, Refusal, Write, WritePart},
};

/// Allowance for the keys, names and metadata in a body, in addition to twice the limit on values. Twice, because text is escaped and bytes
/// are base64.
const BODY_OVERHEAD: u64 = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BatchBody<'b> {
    #[serde(default = "default_atomic", deserialize_with = "crate::http::request::boolean::required")]
    atomic: bool,
    #[serde(default)]
    r#if: BoundedList<RawCheck>,
    #[serde(borrow)]
    ops: BoundedList<RawOperation<'b>>,
}

fn default_atomic() -> bool {
    true
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TransactionBody<'b> {
    #[serde(default)]
    r#if: BoundedList<RawCheck>,
    #[serde(borrow, default)]
    then: BoundedList<RawOperation<'b>>,
    #[serde(borrow, default)]
    r#else: BoundedList<RawOperation<'b>>,
}

struct ParsedRequest {
    checks: Vec<Check>,
    operations: Vec<(OpInfo, Operation)>,
    otherwise: Option<Vec<(OpInfo, Operation)>>,
    atomic: bool,
}

/// The parts of an operation that its checks and its result need.
struct OpInfo {
    key: String,
    is_create: bool,
    is_undeclared_update: bool,
}

/// The outcome of a write, with the operations of both branches.
struct Executed {
    operations: Vec<OpInfo>,
    otherwise: Vec<OpInfo>,
    outcome: app::WriteOutcome,
}

pub(in crate::http) async fn batch(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let parse = |body: &Bytes, now_ms, max_ops| {
        let BatchBody { atomic, r#if, ops } = json::parse(body)?;
        Ok(ParsedRequest {
            checks: convert_checks(r#if.into_vec(max_ops)?)?,
            operations: convert(ops.into_vec(max_ops)?, body, "/ops", now_ms)?,
            otherwise: None,
            atomic,
        })
    };
    let executed = execute(ctx, tenant, parse).await?;
    let outcomes = match executed.outcome {
        app::WriteOutcome::Applied { results: outcomes, .. } => outcomes,
        app::WriteOutcome::Refused { part, ref refusal } => return Err(executed.to_error(part, refusal, "/ops")),
    };
    let results = to_results(executed.operations, outcomes);
    let mut listed_keys = BTreeSet::new();
    let changed = results
        .iter()
        .filter(|result| result.revision.is_some() && listed_keys.insert(&result.key));
    let updated = changed.map(|result| result.key.clone()).collect();
    let all_ok = results.iter().all(|result| result.code.is_none());
    let mut response = body::json(&BatchResponse {
        revision: results.iter().filter_map(|result| result.revision).max(),
        updated,
        results,
    })?;
    *response.status_mut() = if all_ok { StatusCode::OK } else { StatusCode::MULTI_STATUS };
    Ok(response)
}

pub(in crate::http) async fn transaction(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let parse = |body: &Bytes, now_ms, max_ops| {
        let TransactionBody { r#if, then, r#else } = json::parse(body)?;
        Ok(ParsedRequest {
            checks: convert_checks(r#if.into_vec(max_ops)?)?,
            operations: convert(then.into_vec(max_ops)?, body, "/then", now_ms)?,
            otherwise: Some(convert(r#else.into_vec(max_ops)?, body, "/else", now_ms)?),
            atomic: true,
        })
    };
    let executed = execute(ctx, tenant, parse).await?;
    let (succeeded, outcomes) = match executed.outcome {
        app::WriteOutcome::Applied {
            succeeded: held,
            results: outcomes,
        } => (held, outcomes),
        app::WriteOutcome::Refused { part, ref refusal } => return Err(executed.to_error(part, refusal, "/then")),
    };
    let branch = if succeeded { executed.operations } else { executed.otherwise };
    let results = to_results(branch, outcomes);
    body::json(&TransactionResponse {
        succeeded,
        revision: results.iter().filter_map(|result| result.revision).max(),
        results,
    })
}

/// Reads the body and executes it. `parse` gets the current time and the limit on operations per list.
async fn execute(
    ctx: &mut RequestContext,
    tenant: String,
    parse: impl FnOnce(&Bytes, u64, u64) -> Result<ParsedRequest, Failure>,
) -> Result<Executed, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let ack = ctx.ack(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[kv::IDEMPOTENCY_KEY], &[])?;
    kind::check_json(ctx.headers())?;
    let deadline = ctx.deadline()?;
    let action = Action::new(&tenant, Verb::Put, Keys::InBody, ctx.body.declared_len());
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    ctx.tenant = Some(admission.tenant().id);
    let memory = ctx.port.app.memory(&admission);
    let limits = &admission.tenant().config.limits;
    let max_bytes = 2 * limits.max_batch_size + BODY_OVERHEAD;
    let BufferedBody { value, share: _share } = ctx
        .body
        .read(max_bytes, Some(memory), || batch_too_large("bytes in its body", max_bytes))
        .await?;
    let value = json::to_utf8(value)?;
    let parsed = parse(&value, ctx.port.app.now_ms(), limits.max_batch_operations)?;
    let has_else = parsed.otherwise.is_some();
    let (operations, then_ops): (Vec<_>, Vec<_>) = parsed.operations.into_iter().unzip();
    let (otherwise, else_ops): (Vec<_>, Vec<_>) = parsed.otherwise.unwrap_or_default().into_iter().unzip();
    check_size(
        limits,
        parsed.checks.len() + then_ops.len().max(else_ops.len()),
        then_ops.iter().chain(&else_ops),
    )?;
    let ids = ctx.request_ids(&value, Payload::JSON, false)?;
    let write = Write {
        tenant: admission.tenant().id,
        request: None,
        checks: parsed.checks,
        operations: then_ops,
        otherwise: has_else.then_some(Otherwise { operations: else_ops }),
        victims: Vec::new(),
        exemption: Exemption::None,
        notifications: None,
        needs_early_paging: false,
        all_or_nothing: parsed.atomic,
    };
    // Restart the deadline: the time of the upload does not count against it.
    let deadline = ctx.deadline()?;
    let app = &ctx.port.app;
    let slicing = if parsed.atomic { Slicing::Forbidden } else { Slicing::Allowed };
    let undeclared: Vec<_> = undeclared_updates(&operations, WritePart::Operation)
        .chain(undeclared_updates(&otherwise, WritePart::Otherwise))
        .collect();
    let propose = |write: Write, request| app.write_with_updates(&admission, write.with_request(request), &undeclared, slicing, deadline);
    let outcome = ids.submit(write, propose).await?;
    let outcome = outcome.map_err(|rejected| explain_rejection(rejected, if has_else { "/then" } else { "/ops" }))?;
    if let app::WriteOutcome::Applied { results: outcomes, .. } = &outcome {
        let revisions = outcomes.iter().flatten().filter_map(|done| done.revision());
        ctx.port.app.wait_for_ack(ack, revisions.max(), deadline).await?;
    }
    Ok(Executed {
        operations,
        otherwise,
        outcome,
    })
}

fn undeclared_updates(infos: &[OpInfo], part_at: fn(u32) -> WritePart) -> impl Iterator<Item = WritePart> {
    let numbered = (0..).zip(infos);
    numbered.filter_map(move |(index, info)| info.is_undeclared_update.then_some(part_at(index)))
}

fn explain_rejection(RejectedUpdate { part, fault }: RejectedUpdate, list: &str) -> Failure {
    let pointer = pointer_to(part, list);
    match fault {
        UpdateFault::Malformed(failure) => failure.pointer(format!("{pointer}/value")),
        UpdateFault::Ambiguous(effect) => {
            let detail =
                format!(r#"{effect}; to replace the whole value, add "kind":"json". To change some fields, use PATCH with a merge patch"#);
            json::invalid(&format!("{pointer}/value"), &detail)
        }
    }
}

/// `list` is the JSON pointer of the main branch.
fn pointer_to(part: WritePart, list: &str) -> String {
    match part {
        WritePart::Check(index) => format!("/if/{index}"),
        WritePart::Operation(index) => format!("{list}/{index}"),
        WritePart::Otherwise(index) => format!("/else/{index}"),
    }
}

/// Both branches of a transaction count towards the size, because both are logged.
fn check_size<'o>(limits: &TenantLimits, parts: usize, operations: impl Iterator<Item = &'o Operation>) -> Result<(), Failure> {
    if parts as u64 > limits.max_batch_operations {
        return Err(batch_too_large("operations", limits.max_batch_operations));
    }
    if operations.map(Operation::value_bytes).sum::<u64>() > limits.max_batch_size {
        return Err(batch_too_large("bytes of values", limits.max_batch_size));
    }
    Ok(())
}

fn convert_checks(raw: Vec<RawCheck>) -> Result<Vec<Check>, Failure> {
    let numbered = raw.into_iter().enumerate();
    numbered.map(|(index, check)| check.into_check(&format!("/if/{index}"))).collect()
}

fn convert(raw: Vec<RawOperation<'_>>, body: &Bytes, list: &str, now_ms: u64) -> Result<Vec<(OpInfo, Operation)>, Failure> {
    let numbered = raw.into_iter().enumerate();
    numbered
        .map(|(index, op)| {
            let is_create = op.is_create();
            let is_undeclared_update = op.is_undeclared_update();
            let operation = op.into_operation(body, &format!("{list}/{index}"), now_ms)?;
            let key = operation.key().to_owned();
            Ok((
                OpInfo {
                    key,
                    is_create,
                    is_undeclared_update,
                },
                operation,
            ))
        })
        .collect()
}

fn to_results(infos: Vec<OpInfo>, outcomes: Vec<OpOutcome>) -> Vec<OperationResult> {
    let both = infos.into_iter().zip(outcomes);
    both.map(|(OpInfo { key, is_create, .. }, outcome)| to_result(key, is_create, outcome))
        .collect()
}

/// Maps an outcome to the result that the operation would have had as a request of its own.
pub(super) fn to_result(key: String, is_create: bool, outcome: OpOutcome) -> OperationResult {
    scheduler::checkpoint();
    let result = |status: StatusCode, revision: Option<u64>| OperationResult {
        key: key.clone(),
        status: status.as_u16(),
        revision,
        code: None,
        detail: None,
        value: None,
        count: None,
        values: None,
    };
    let status_for = |created: bool| if created { StatusCode::CREATED } else { StatusCode::NO_CONTENT };

    match outcome {
        Ok(OpResponse::Put(put)) => result(status_for(put.created), Some(put.revision)),
        Ok(OpResponse::PutRecord(header)) => result(status_for(header.revision == header.create_revision), Some(header.revision)),
        Ok(OpResponse::Delete(deletion)) => result(StatusCode::NO_CONTENT, deletion.revision),
        Ok(OpResponse::Counter(counted)) => OperationResult {
            value: Some(counted.value.to_string()),
            ..result(status_for(counted.written.created), Some(counted.written.revision))
        },
        Ok(OpResponse::List(listed)) => {
            let revision = listed.changed.then_some(listed.header.revision);
            let popped = [b"[", listed.popped.as_ref(), b"]"].concat();
            OperationResult {
                count: Some(listed.count),
                values: serde_json::from_slice(&popped).ok(),
                ..result(status_for(listed.created && listed.changed), revision)
            }
        }

        Err(refusal) => {
            let Failure(problem) = to_failure(is_create, refusal);
            OperationResult {
                status: problem.status,
                code: Some(problem.code),
                detail: Some(problem.detail),
                ..result(StatusCode::OK, None)
            }
        }
    }
}

fn to_failure(is_create: bool, refusal: Refusal) -> Failure {
    match refusal {
        Refusal::PreconditionFailed { current } if is_create => key_exists(current),
        // The batch was partly applied, so it was not retried after the sweep.
        refusal if refusal.waits_for_sweep() => sweep_incomplete(),
        refusal => app::refused(refusal),
    }
}

impl Executed {
    /// Maps the first refusal of an atomic write to a failure that points to the check or operation.
    fn to_error(&self, part: WritePart, refusal: &Refusal, list: &str) -> Failure {
        let is_create_at = |infos: &[OpInfo], index: u32| infos.get(index as usize).is_some_and(|info| info.is_create);
        let is_create = match part {
            WritePart::Check(_) => false,
            WritePart::Operation(index) => is_create_at(&self.operations, index),
            WritePart::Otherwise(index) => is_create_at(&self.otherwise, index),
        };
        let pointer = pointer_to(part, list);
        let Failure(mut problem) = to_failure(is_create, refusal.clone()).pointer(&pointer);
        problem.detail = format!("{pointer}: {}; nothing was changed", problem.detail);
        Failure(problem)
    }
}
