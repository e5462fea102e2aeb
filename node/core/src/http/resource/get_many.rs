//! `GET /keys?key=a&key=b` and `POST /batch/get`: reads several records by key from one snapshot.

use std::sync::Arc;

use axum::response::Response;
use kvfleet_api::tenant::bounds::{BATCH_BYTES, BATCH_OPERATIONS};
use serde::Deserialize;

use super::scan::parse_max_bytes;
use crate::{
    app::{Action, CountAs, Keys, KeysRequest, PageResult, Principal, ReadOptions, Verb, batch_too_large},
    http::{
        request::{
            body::BufferedBody,
            context::RequestContext,
            headers, key, kind,
            operations::{BoundedList, check_key},
        },
        response::page::{Continuation, PAGE_OVERHEAD, PageOptions, PageWriter, SizeMeasure},
    },
    limits::fair_share::Share,
    protocol::{item::Detail, json, problem::Failure},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeysBody {
    keys: BoundedList<String>,
}

struct GetManyRequest {
    keys: Vec<String>,
    /// The tenant memory that a large request body holds.
    body_share: Option<Share>,
    /// Limit on the records' bytes.
    max_bytes: u64,
    options: ReadOptions,
}

pub(in crate::http) async fn from_query(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let keys = key::parse_all(&mut query)?;
    let max_bytes = parse_max_bytes(ctx, &mut query)?;
    let options = ctx.read_options(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    let request = GetManyRequest {
        keys,
        body_share: None,
        max_bytes,
        options,
    };
    get(ctx, &principal, &tenant, request).await
}

pub(in crate::http) async fn from_body(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let max_bytes = parse_max_bytes(ctx, &mut query)?;
    let options = ReadOptions {
        // The request is charged at admission, before its body is read.
        count_as: CountAs::Part,
        ..ctx.read_options(&mut query)?
    };
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    kind::check_json(ctx.headers())?;
    let action = Action::new(&tenant, Verb::List, Keys::InBody, 0);
    let admission = ctx.port.app.admit(&principal, action, ctx.deadline()?).await?;
    let memory = ctx.port.app.memory(&admission);
    let BufferedBody { value, share } = ctx
        .body
        .read(BATCH_BYTES, Some(memory), || batch_too_large("bytes", BATCH_BYTES))
        .await?;
    let value = json::to_utf8(value)?;
    let KeysBody { keys } = json::parse(&value)?;
    // From here on, the body's share covers the keys and the response.
    drop(value);
    let keys = keys.into_vec(BATCH_OPERATIONS as u64).map_err(|_| too_many())?;
    for (index, key) in keys.iter().enumerate() {
        check_key(key, &format!("/keys/{index}"))?;
    }
    let request = GetManyRequest {
        keys,
        body_share: share,
        max_bytes,
        options,
    };
    get(ctx, &principal, &tenant, request).await
}

async fn get(ctx: &mut RequestContext, principal: &Principal, tenant: &str, request: GetManyRequest) -> Result<Response, Failure> {
    let GetManyRequest {
        keys,
        body_share,
        max_bytes,
        options,
    } = request;
    if keys.len() > BATCH_OPERATIONS {
        return Err(too_many());
    }
    let deadline = ctx.deadline()?;
    let page_options = PageOptions {
        max_bytes,
        measure: SizeMeasure::Json,
        // The keys themselves, plus the unread ones in the response, where JSON may escape one byte as six.
        overhead: PAGE_OVERHEAD + keys.iter().map(|key| 32 + 7 * key.len() as u64).sum::<u64>(),
        detail: Detail::Full,
    };
    let keys: Arc<[String]> = keys.into();
    let request = KeysRequest {
        keys: Arc::clone(&keys),
        memory: page_options.max_bytes + page_options.overhead,
        held: body_share,
    };
    let new_page = move |now_ms, share| PageWriter::new(page_options, now_ms, share);
    let listing = ctx
        .port
        .app
        .get_many(principal, tenant, request, options, deadline, new_page)
        .await?;
    let PageResult { page, next, info } = listing;
    ctx.record_read(&info);
    let unread = next.and_then(|read_count| keys.get(read_count..));
    Ok(page.into_response(&unread.map_or(Continuation::None, Continuation::Keys), info.revision))
}

fn too_many() -> Failure {
    batch_too_large("keys", BATCH_OPERATIONS as u64)
}
