//! `POST /batch` and `POST /txn`: many operations in one entry of the log. A batch is done as a whole unless it says `"atomic": false`; a
//! transaction does one of two lists, whichever its conditions choose, and that as a whole.

use std::collections::BTreeSet;

use axum::{http::StatusCode, response::Response};
use bytes::Bytes;
use kvfleet_api::{
    batch::{BatchAnswer, Done as Told, TransactionAnswer},
    header as kv,
    tenant::TenantLimits,
};
use serde::Deserialize;

use crate::{
    app::{self, Action, Keys, Verb, batch_too_large, key_exists, not_swept},
    http::{
        reply::body,
        request::{
            body::Received,
            call::Call,
            headers,
            idempotency::Payload,
            kind,
            operations::{List, Sent, SentCheck},
        },
    },
    protocol::{json, problem::Failure},
    state::{Answer, Check, Done, Operation, Otherwise, Part, Refusal, RequestId, Write},
};

/// What the JSON of a batch may have beside twice its values: keys, names, metadata. Twice, because text is escaped and bytes are base64.
const BESIDE: u64 = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch<'b> {
    #[serde(default = "whole", deserialize_with = "crate::http::request::boolean::required")]
    atomic: bool,
    #[serde(borrow)]
    ops: List<Sent<'b>>,
}

fn whole() -> bool {
    true
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Transaction<'b> {
    #[serde(default)]
    r#if: List<SentCheck>,
    #[serde(borrow, default)]
    then: List<Sent<'b>>,
    #[serde(borrow, default)]
    r#else: List<Sent<'b>>,
}

/// What a body asks for.
struct Asked {
    checks: Vec<Check>,
    operations: Vec<(Named, Operation)>,
    otherwise: Option<Vec<(Named, Operation)>>,
    atomic: bool,
}

/// What is kept of an operation for its answer.
struct Named {
    key: String,
    creates: bool,
}

/// What became of a call, with the names of both lists.
struct Written {
    operations: Vec<Named>,
    otherwise: Vec<Named>,
    outcome: app::Outcome,
}

pub(in crate::http) async fn batch(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let parse = |body: &Bytes, now_ms, most| {
        let Batch { atomic, ops } = json::parse(body)?;
        Ok(Asked {
            checks: Vec::new(),
            operations: operations(ops.all(most)?, body, "/ops", now_ms)?,
            otherwise: None,
            atomic,
        })
    };
    let written = write(call, tenant, parse).await?;
    let answers = match written.outcome {
        app::Outcome::Done { answers, .. } => answers,
        app::Outcome::Refused { part, ref refusal } => return Err(written.refused(part, refusal, "/ops")),
    };
    let results = results(written.operations, answers);
    let mut seen = BTreeSet::new();
    let changed = results.iter().filter(|told| told.revision.is_some() && seen.insert(&told.key));
    let updated = changed.map(|told| told.key.clone()).collect();
    let all = results.iter().all(|told| told.code.is_none());
    let mut response = body::json(&BatchAnswer {
        revision: results.iter().filter_map(|told| told.revision).max(),
        updated,
        results,
    })?;
    *response.status_mut() = if all { StatusCode::OK } else { StatusCode::MULTI_STATUS };
    Ok(response)
}

pub(in crate::http) async fn transaction(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let parse = |body: &Bytes, now_ms, most| {
        let Transaction { r#if, then, r#else } = json::parse(body)?;
        let checks = r#if
            .all(most)?
            .into_iter()
            .enumerate()
            .map(|(number, check)| check.check(&format!("/if/{number}")));
        Ok(Asked {
            checks: checks.collect::<Result<_, _>>()?,
            operations: operations(then.all(most)?, body, "/then", now_ms)?,
            otherwise: Some(operations(r#else.all(most)?, body, "/else", now_ms)?),
            atomic: true,
        })
    };
    let written = write(call, tenant, parse).await?;
    let (succeeded, answers) = match written.outcome {
        app::Outcome::Done { held, answers } => (held, answers),
        app::Outcome::Refused { part, ref refusal } => return Err(written.refused(part, refusal, "/then")),
    };
    let done = if succeeded { written.operations } else { written.otherwise };
    let results = results(done, answers);
    body::json(&TransactionAnswer {
        succeeded,
        revision: results.iter().filter_map(|told| told.revision).max(),
        results,
    })
}

/// Reads the body and has it done. `parse` is told the time, and how many operations a list may have.
async fn write(
    call: &mut Call,
    tenant: String,
    parse: impl FnOnce(&Bytes, u64, u64) -> Result<Asked, Failure>,
) -> Result<Written, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let ack = call.ack(&mut query)?;
    query.finish()?;
    headers::check(call.headers(), &[kv::IDEMPOTENCY_KEY], &[])?;
    kind::check_json(call.headers())?;
    let deadline = call.deadline()?;
    let action = Action::new(&tenant, Verb::Put, Keys::None, call.upload.announced());
    let admission = call.port.app.admit(&principal, action, deadline).await?;
    call.tenant = Some(admission.tenant().id);
    let memory = call.port.app.memory(&admission);
    let limits = &admission.tenant().config.limits;
    let longest = 2 * limits.max_batch_size + BESIDE;
    let Received { value, share: _share } = call
        .upload
        .read(longest, Some(memory), || batch_too_large("bytes in its body", longest))
        .await?;
    let value = json::to_utf8(value)?;
    let asked = parse(&value, call.port.app.now_ms(), limits.max_batch_operations)?;
    let has_other = asked.otherwise.is_some();
    let (operations, todo): (Vec<_>, Vec<_>) = asked.operations.into_iter().unzip();
    let (otherwise, other): (Vec<_>, Vec<_>) = asked.otherwise.unwrap_or_default().into_iter().unzip();
    check_size(limits, asked.checks.len() + todo.len().max(other.len()), todo.iter().chain(&other))?;
    let ids = call.request_ids((&value, Payload::JSON), false)?;
    let write = Write {
        tenant: admission.tenant().id,
        request: None,
        checks: asked.checks,
        operations: todo,
        otherwise: has_other.then_some(Otherwise { operations: other }),
        victims: Vec::new(),
        all_or_nothing: asked.atomic,
    };
    // The client's upload took its own time; what it waits for now is the answer.
    let deadline = call.deadline()?;
    let app = &call.port.app;
    let propose = |write, request: Option<RequestId>| {
        let request = request.map(Box::new);
        app.write(&admission, Write { request, ..write }, deadline)
    };
    let outcome = ids.submit(write, propose).await?;
    if let app::Outcome::Done { answers, .. } = &outcome {
        let revisions = answers.iter().flatten().filter_map(|done| done.revision());
        call.port.app.acknowledge(ack, revisions.max(), deadline).await?;
    }
    Ok(Written {
        operations,
        otherwise,
        outcome,
    })
}

/// Of a transaction both lists count: both are logged, whichever is done.
fn check_size<'o>(limits: &TenantLimits, parts: usize, operations: impl Iterator<Item = &'o Operation>) -> Result<(), Failure> {
    if parts as u64 > limits.max_batch_operations {
        return Err(batch_too_large("operations", limits.max_batch_operations));
    }
    if operations.map(Operation::value_bytes).sum::<u64>() > limits.max_batch_size {
        return Err(batch_too_large("bytes of values", limits.max_batch_size));
    }
    Ok(())
}

fn operations(sent: Vec<Sent<'_>>, body: &Bytes, list: &str, now_ms: u64) -> Result<Vec<(Named, Operation)>, Failure> {
    let numbered = sent.into_iter().enumerate();
    numbered
        .map(|(number, one)| {
            let creates = one.creates();
            let operation = one.operation(body, &format!("{list}/{number}"), now_ms)?;
            let key = operation.key().to_owned();
            Ok((Named { key, creates }, operation))
        })
        .collect()
}

fn results(named: Vec<Named>, answers: Vec<Answer>) -> Vec<Told> {
    let both = named.into_iter().zip(answers);
    both.map(|(Named { key, creates }, answer)| told(key, creates, answer)).collect()
}

/// As the operation alone would have been answered.
pub(super) fn told(key: String, creates: bool, answer: Answer) -> Told {
    let told = |status: StatusCode, revision: Option<u64>| Told {
        key: key.clone(),
        status: status.as_u16(),
        revision,
        code: None,
        detail: None,
        value: None,
        count: None,
        values: None,
    };
    let written = |created: bool| if created { StatusCode::CREATED } else { StatusCode::NO_CONTENT };
    match answer {
        Ok(Done::Put(put)) => told(written(put.created), Some(put.revision)),
        Ok(Done::Shown(header)) => told(written(header.revision == header.create_revision), Some(header.revision)),
        Ok(Done::Deleted(deletion)) => told(StatusCode::NO_CONTENT, deletion.revision),
        Ok(Done::Counted(counted)) => Told {
            value: Some(counted.value.to_string()),
            ..told(written(counted.written.created), Some(counted.written.revision))
        },
        Ok(Done::Listed(listed)) => {
            let revision = listed.changed.then_some(listed.header.revision);
            let taken = [b"[", listed.taken.as_ref(), b"]"].concat();
            Told {
                count: Some(listed.count),
                values: serde_json::from_slice(&taken).ok(),
                ..told(written(listed.created && listed.changed), revision)
            }
        }
        Err(refusal) => {
            let Failure(problem) = why(creates, refusal);
            Told {
                status: problem.status,
                code: Some(problem.code),
                detail: Some(problem.detail),
                ..told(StatusCode::OK, None)
            }
        }
    }
}

fn why(creates: bool, refusal: Refusal) -> Failure {
    match refusal {
        Refusal::PreconditionFailed { current } if creates => key_exists(current),
        // It was done in part, so it was not sent again when there was room.
        refusal if refusal.waits_for_sweep() => not_swept(),
        refusal => app::refused(refusal),
    }
}

impl Written {
    /// The first refusal of a write that is done as a whole, with a pointer to what it is about.
    fn refused(&self, part: Part, refusal: &Refusal, list: &str) -> Failure {
        let named = |of: &[Named], number: u32| of.get(number as usize).is_some_and(|named| named.creates);
        let (pointer, creates) = match part {
            Part::Check(number) => (format!("/if/{number}"), false),
            Part::Operation(number) => (format!("{list}/{number}"), named(&self.operations, number)),
            Part::Otherwise(number) => (format!("/else/{number}"), named(&self.otherwise, number)),
        };
        let Failure(mut problem) = why(creates, refusal.clone()).pointer(&pointer);
        problem.detail = format!("{pointer}: {}; nothing was changed", problem.detail);
        Failure(problem)
    }
}
