//! `PATCH /keys/{key}`: changes an existing record. Returns 200 with the result, or 404 if there is no record.
//!
//! A merge patch or JSON Patch edits a JSON value. Any other body replaces the value, but removes a field only with `KV-Kind`.
//! Without a body, only metadata and expiry change.

use axum::{http::header, response::Response};
use kvfleet_api::{Code, header as kv};
use serde_json::value::RawValue;

use super::{renewal, write_response};
use crate::{
    app::{Action, Keys, PatchOptions, Slicing, UpdateFault, Verb, check_sizes, new_value_of_other_kind, refused, value_too_large},
    http::request::{
        body::BufferedBody,
        condition,
        context::RequestContext,
        expiry, headers,
        idempotency::Payload,
        key,
        kind::{self, DeclaredKind, media_type},
        metadata,
        patch::{Patch, PatchError},
        prefer::PreferReturn,
        reject, timestamp,
    },
    limits::scheduler,
    protocol::{json, problem::Failure},
    state::{Kind, NewValue, Operation, Refusal, Update, Write, WritePart},
};

pub(in crate::http) async fn patch(ctx: &mut RequestContext, tenant: String, path_key: Option<&str>) -> Result<Response, Failure> {
    match update(ctx, &tenant, path_key).await {
        Err(refusal) if refusal.0.code == Code::RateLimited => renewal::renew(ctx, &tenant, path_key, refusal).await,
        outcome => outcome,
    }
}

async fn update(ctx: &mut RequestContext, tenant: &str, path_key: Option<&str>) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let key = key::parse(path_key, &mut query)?;
    let ttl = expiry::from_query(&mut query, || ctx.port.app.now_ms())?;
    let timestamp_ms = timestamp::from_query(&mut query)?;
    let ack = ctx.ack(&mut query)?;
    query.finish()?;
    headers::check(
        ctx.headers(),
        &[kv::KIND, kv::IF_REVISION, kv::META_PREFIX, kv::METADATA, kv::IDEMPOTENCY_KEY],
        &[header::IF_MATCH],
    )?;
    let conditions = condition::for_write(ctx.headers())?;
    let declared = DeclaredKind::parse(ctx.headers())?;
    let metadata = metadata::from_headers(ctx.headers())?;
    let deadline = ctx.deadline()?;

    let action = Action::new(tenant, Verb::Modify, Keys::One(&key), ctx.body.declared_len());
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    check_sizes(admission.tenant(), &key, &metadata)?;
    let condition = conditions.resolve(&ctx.port.app, &principal, &action, &key, deadline).await?;
    let limit = admission.tenant().config.limits.max_value_size;
    let memory = ctx.port.app.memory(&admission);
    let BufferedBody { value, share } = ctx.body.read(limit, Some(memory), || value_too_large(limit)).await?;
    let deadline = ctx.deadline()?;
    let media = declared.content_type.as_deref().map(media_type).unwrap_or_default().into_owned();
    let value = match media.as_str() {
        "application/merge-patch+json" | "application/json-patch+json" => json::to_utf8(value)?,
        _ => declared.decode(value)?,
    };
    let preferred = PreferReturn::parse(ctx.headers());
    let payload = match media.as_str() {
        "application/merge-patch+json" | "application/json-patch+json" => Payload::Command(&media),
        _ if declared.kind == Kind::Json => Payload::JsonValue,
        _ => Payload::Opaque,
    };
    let ids = ctx.request_ids(&value, payload, preferred != Some(PreferReturn::Minimal))?;
    let app = &ctx.port.app;
    let json_patch = match media.as_str() {
        "application/merge-patch+json" => Some(parse_merge_patch(&value)?),
        "application/json-patch+json" => Some(Patch::Json(json::parse(&value)?)),
        _ => None,
    };
    let result = if let Some(json_patch) = json_patch {
        if ctx.headers().contains_key(kv::KIND) {
            return Err(reject::parameter(
                "KV-Kind",
                "a JSON patch keeps the record's kind; omit the header",
            ));
        }
        let patch_bytes = value.len() as u64;
        let attrs = PatchOptions {
            metadata,
            ttl,
            condition,
            timestamp_ms,
            patch_bytes,
            request: None,
        };
        let change = |text: &str| {
            scheduler::before_processing(text.len());
            let patched = json_patch.apply(text).map_err(to_failure)?;
            // Check this before proposing: the state machine would refuse it.
            if patched.len() as u64 > limit {
                Err(value_too_large(limit))
            } else if kind::is_too_deep(patched.as_bytes()) {
                Err(to_failure(PatchError::TooDeep))
            } else {
                Ok(patched)
            }
        };
        let patch = |attrs, request| app.patch(&principal, &admission, &key, PatchOptions { request, ..attrs }, &change, deadline);
        Box::pin(ids.submit(attrs, patch)).await?
    } else {
        let has_kind_header = ctx.headers().contains_key(kv::KIND);
        let is_declared = has_kind_header || !media.is_empty();
        let new_value = if value.is_empty() && !is_declared {
            None
        } else {
            let kinds = match declared.kind {
                // A counter is served as text, so it can be sent back as text.
                Kind::String if !has_kind_header && is_declared => vec![Kind::String, Kind::Counter],
                Kind::Json if !has_kind_header && is_declared => vec![Kind::Json, Kind::List],
                kind if is_declared => vec![kind],
                _ => kind::valid_kinds(&value),
            };
            let kinds = kinds
                .into_iter()
                .filter(|kind| !matches!(kind, Kind::Counter | Kind::List) || has_kind_header || kind::check(*kind, &value).is_ok())
                .collect();
            if is_declared {
                kind::check(declared.kind, &value)?;
            }
            let content_type = declared.content_type;
            Some(NewValue {
                value,
                kinds,
                content_type,
            })
        };
        let update = Operation::Update(Update {
            key: key.clone(),
            value: new_value,
            metadata,
            ttl,
            condition,
        });
        let write = Write::single(admission.tenant().id, update.with_timestamp(timestamp_ms));
        let undeclared: &[WritePart] = if has_kind_header { &[] } else { &[WritePart::Operation(0)] };
        let propose = |write: Write, request| {
            app.write_with_updates(&admission, write.with_request(request), undeclared, Slicing::Forbidden, deadline)
        };
        let outcome = ids.submit(write, propose).await?.map_err(|rejected| match rejected.fault {
            UpdateFault::Ambiguous(effect) => ambiguous_value(&effect),
            UpdateFault::Malformed(failure) => failure,
        })?;
        outcome.into_single()?.map_err(|refusal| match refusal {
            Refusal::KindMismatch { found } => new_value_of_other_kind(found),
            other => refused(other),
        })?
    };
    ctx.port.app.wait_for_ack(ack, result.revision(), deadline).await?;
    drop(share);
    let tenant_name = &admission.tenant().name;
    write_response::build(ctx, &principal, tenant_name, &key, &result, PreferReturn::Representation, deadline).await
}

fn ambiguous_value(effect: &str) -> Failure {
    let detail = format!(
        "{effect}; to change some fields, send Content-Type: application/merge-patch+json, or application/json-patch+json for a JSON \
         Patch. To replace the whole value, send KV-Kind: json, or use PUT"
    );
    Failure::new(Code::UnsupportedMediaType, detail).pointer("Content-Type")
}

/// RFC 7396 lets any JSON but an object replace the document. That is usually a JSON Patch, or an object that was encoded twice.
fn parse_merge_patch(body: &[u8]) -> Result<Patch<'_>, Failure> {
    let patch: &RawValue = json::parse(body)?;
    if patch.get().starts_with('{') {
        return Ok(Patch::Merge(patch));
    }
    let detail = "a merge patch must be a JSON object; send a JSON Patch as application/json-patch+json, and a whole new value with PUT";
    Err(Failure::new(Code::UnsupportedPatch, detail).pointer(""))
}

fn to_failure(error: PatchError) -> Failure {
    let at_path = |code: Code, path: String, detail: &str| {
        let subject = if path.is_empty() { "the value" } else { &path };
        Failure::new(code, format!("{subject} {detail}; nothing was changed")).pointer(&path)
    };
    let unsupported = |path: String, detail: &str| at_path(Code::UnsupportedPatch, path, detail);
    match error {
        // RFC 5789, 2.2: the patch is well formed, and conflicts with the state of the record.
        PatchError::PathNotFound(path) => at_path(Code::Conflict, path, "does not exist, or cannot hold what the patch puts there"),
        PatchError::TestFailed(path) => at_path(Code::Conflict, path, "is not what the patch expects"),
        PatchError::InvalidPath(path) => unsupported(
            path,
            "is not a valid path: it must begin with a slash, have at most 128 segments, and not lie inside the value that is moved",
        ),
        PatchError::TooDeep => unsupported(String::new(), "can be patched at most 128 levels deep"),
        PatchError::TooCostly => unsupported(
            String::new(),
            "is too large for this patch; send several smaller patches, or PUT the new value",
        ),
        PatchError::InvalidName => unsupported(
            String::new(),
            "or the patch has a name with an unpaired surrogate; PUT a corrected value",
        ),
    }
}
