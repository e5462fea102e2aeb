//! `PATCH` of a record that is there: 200 with the record as it is then, 404 when there is none.
//!
//! A merge patch or a list of steps changes a JSON value where it says so. Any other body is the new value; without one only the metadata and
//! the end change.

use axum::{http::header, response::Response};
use kvfleet_api::{Code, header as kv};

use super::written::answer_once;
use crate::{
    app::{Action, Beside, Keys, Verb, check_sizes, refused, value_too_large},
    http::request::{
        body::Received,
        call::Call,
        condition, expiry, headers,
        idempotency::Payload,
        key,
        kind::{self, Declared, media_type},
        metadata,
        patch::{Patch, Unfit},
        prefer::Returned,
        refuse, timestamp,
    },
    protocol::{json, problem::Failure},
    state::{Kind, NewValue, Operation, Update},
};

pub(in crate::http) async fn patch(call: &mut Call, tenant: String, in_path: Option<String>) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let key = key::of(in_path.as_deref(), &mut query)?;
    let ttl = expiry::of_write(&mut query, || call.port.app.now_ms())?;
    let said = timestamp::of_write(&mut query)?;
    let ack = call.ack(&mut query)?;
    query.finish()?;
    headers::check(
        call.headers(),
        &[kv::KIND, kv::IF_REVISION, kv::META_PREFIX, kv::METADATA, kv::IDEMPOTENCY_KEY],
        &[header::IF_MATCH],
    )?;
    let conditions = condition::of_write(call.headers())?;
    let declared = Declared::of(call.headers())?;
    let metadata = metadata::of_write(call.headers())?;
    let deadline = call.deadline()?;

    let action = Action::new(&tenant, Verb::Put, Keys::One(&key), call.upload.announced());
    let admission = call.port.app.admit(&principal, action, deadline).await?;
    check_sizes(admission.tenant(), &key, &metadata)?;
    let condition = conditions.resolve(&call.port.app, (&principal, &action), &key, deadline).await?;
    let limit = admission.tenant().config.limits.max_value_size;
    let memory = call.port.app.memory(&admission);
    let Received { value, share } = call.upload.read(limit, Some(memory), || value_too_large(limit)).await?;
    let deadline = call.deadline()?;
    let media = declared.content_type.as_deref().map(media_type).unwrap_or_default();
    let value = match media.as_str() {
        "application/merge-patch+json" | "application/json-patch+json" => json::to_utf8(value)?,
        _ => declared.decode(value)?,
    };
    let preferred = Returned::preferred(call.headers());
    let payload = match media.as_str() {
        "application/merge-patch+json" | "application/json-patch+json" => Payload::Command(&media),
        _ if declared.kind == Kind::Json => Payload::JsonValue,
        _ => Payload::Opaque,
    };
    let ids = call.request_ids((&value, payload), preferred != Some(Returned::Minimal))?;
    let app = &call.port.app;
    let steps = match media.as_str() {
        "application/merge-patch+json" => Some(Patch::Merge(json::parse(&value)?)),
        "application/json-patch+json" => Some(Patch::Steps(json::parse(&value)?)),
        _ => None,
    };
    let done = if let Some(steps) = steps {
        if call.headers().contains_key(kv::KIND) {
            return Err(refuse::parameter(
                "KV-Kind",
                "a patch of JSON leaves the record's kind; leave the header out",
            ));
        }
        let sent = value.len() as u64;
        let beside = Beside {
            metadata,
            ttl,
            condition,
            said,
            sent,
            request: None,
        };
        let change = |text: &str| {
            let patched = steps.apply(text).map_err(unfit)?;
            // Before it is logged: the state machine would refuse it.
            if patched.len() as u64 > limit {
                Err(value_too_large(limit))
            } else if kind::is_too_deep(patched.as_bytes()) {
                Err(unfit(Unfit::Deep))
            } else {
                Ok(patched)
            }
        };
        let caller = (&principal, &admission);
        let patch = |beside, request| app.patch(caller, &key, Beside { request, ..beside }, &change, deadline);
        Box::pin(ids.submit(beside, patch)).await?
    } else {
        let by_name = call.headers().contains_key(kv::KIND);
        let named = by_name || !media.is_empty();
        let new = if value.is_empty() && !named {
            None
        } else {
            let kinds = match declared.kind {
                // As a counter is served.
                Kind::String if !by_name && named => vec![Kind::String, Kind::Counter],
                Kind::Json if !by_name && named => vec![Kind::Json, Kind::List],
                kind if named => vec![kind],
                _ => kind::fitting(&value),
            };
            let kinds = kinds
                .into_iter()
                .filter(|kind| !matches!(kind, Kind::Counter | Kind::List) || by_name || kind::check(*kind, &value).is_ok())
                .collect();
            if named {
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
            value: new,
            metadata,
            ttl,
            condition,
        });
        let once = |update, request| app.once(&admission, (update, request), deadline);
        ids.submit(update.said_at(said), once).await?.map_err(refused)?
    };
    call.port.app.acknowledge(ack, done.revision(), deadline).await?;
    drop(share);
    let place = (admission.tenant().name.clone(), key);
    answer_once(call, &principal, place, (&done, Returned::Representation), deadline).await
}

fn unfit(unfit: Unfit) -> Failure {
    let pointed = |code: Code, path: String, detail: &str| {
        let named = if path.is_empty() { "the value" } else { &path };
        Failure::new(code, format!("{named} {detail}; nothing was changed")).pointer(&path)
    };
    let refuse = |path: String, detail: &str| pointed(Code::UnsupportedPatch, path, detail);
    match unfit {
        // RFC 5789, 2.2: the patch is well formed, and conflicts with the state of the record.
        Unfit::Path(path) => pointed(Code::Conflict, path, "is not there, or cannot hold what the patch puts there"),
        Unfit::Test(path) => pointed(Code::Conflict, path, "is not what the patch expects"),
        Unfit::Malformed(path) => refuse(
            path,
            "is not a valid path: it begins with a slash, has at most 128 parts, and does not lie inside the value that is moved",
        ),
        Unfit::Deep => refuse(String::new(), "is patched at most 128 levels deep"),
        Unfit::Large => refuse(
            String::new(),
            "is too large for all that the patch does; send several smaller ones, or PUT the new value",
        ),
        Unfit::Name => refuse(
            String::new(),
            "or the patch has a name with half of a surrogate pair; PUT a corrected value",
        ),
    }
}
