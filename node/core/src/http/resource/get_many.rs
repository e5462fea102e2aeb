//! `GET /keys?key=a&key=b` and `POST /batch/get`: reads several records by key from one snapshot.
//!
//! The response has all of them, unless the caller sets `max_bytes`. It then lists the keys that did not fit.

use std::sync::Arc;

use axum::response::Response;
use kvfleet_api::{
    Code,
    tenant::bounds::{BATCH_BYTES, BATCH_OPERATIONS},
};
use serde::Deserialize;

use super::scan::{MAX_PAGE_BYTES, default_max_bytes, parse_max_bytes};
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
    max_bytes: Option<u64>,
    /// The revision of the response that this request continues.
    revision: Option<u64>,
    options: ReadOptions,
}

pub(in crate::http) async fn from_query(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let keys = key::parse_all(&mut query)?;
    let max_bytes = parse_max_bytes(&mut query)?;
    let revision = query.number("revision")?;
    let options = ctx.read_options(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    let request = GetManyRequest {
        keys,
        body_share: None,
        max_bytes,
        revision,
        options,
    };
    get(ctx, &principal, &tenant, request).await
}

pub(in crate::http) async fn from_body(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let max_bytes = parse_max_bytes(&mut query)?;
    let revision = query.number("revision")?;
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
        revision,
        options,
    };
    get(ctx, &principal, &tenant, request).await
}

async fn get(ctx: &mut RequestContext, principal: &Principal, tenant: &str, request: GetManyRequest) -> Result<Response, Failure> {
    let GetManyRequest {
        keys,
        body_share,
        max_bytes,
        revision,
        options,
    } = request;
    if keys.len() > BATCH_OPERATIONS {
        return Err(too_many());
    }
    let deadline = ctx.deadline()?;
    // The keys themselves, plus the unread ones in the response, where JSON may escape one byte as six.
    let overhead = PAGE_OVERHEAD + keys.iter().map(|key| 32 + 7 * key.len() as u64).sum::<u64>();
    let keys: Arc<[String]> = keys.into();
    let app = &ctx.port.app;
    let read = |max_bytes: u64, held: Option<Share>, options: ReadOptions| {
        let page_options = PageOptions {
            max_bytes,
            measure: SizeMeasure::Json,
            overhead,
            detail: Detail::Full,
        };
        let request = KeysRequest {
            keys: Arc::clone(&keys),
            memory: max_bytes + overhead,
            held,
            revision,
        };
        let new_page = move |now_ms, share| PageWriter::new(page_options, now_ms, share);
        app.get_many(principal, tenant, request, options, deadline, new_page)
    };

    // A read reserves the memory of its limit, and most fit into the default.
    let mut listing = read(max_bytes.unwrap_or_else(|| default_max_bytes(ctx)), body_share, options).await?;
    if max_bytes.is_none() && listing.next.is_some() {
        drop(listing);
        let count_as = CountAs::Part;
        listing = read(MAX_PAGE_BYTES, None, ReadOptions { count_as, ..options }).await?;
        if listing.next.is_some() {
            return Err(too_large());
        }
    }

    let PageResult { page, next, info } = listing;
    ctx.record_read(&info);
    let unread = next.and_then(|read_count| keys.get(read_count..));
    Ok(page.into_response(&unread.map_or(Continuation::None, Continuation::Keys), info.revision))
}

fn too_many() -> Failure {
    batch_too_large("keys", BATCH_OPERATIONS as u64)
}

fn too_large() -> Failure {
    let detail = format!(
        "the records exceed the {MAX_PAGE_BYTES} bytes of one response; read fewer keys, or set max_bytes and then read the keys in `left`"
    );
    Failure::new(Code::BatchTooLarge, detail).limit(MAX_PAGE_BYTES)
}
