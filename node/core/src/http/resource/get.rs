//! `GET` and `HEAD` of a record. For a HEAD, `handle` drops the body and keeps its length.

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::header as kv;
use tokio::time::Instant;

use crate::{
    app::{Principal, key_not_found, precondition_failed, require_value},
    http::{
        request::{
            condition::{ReadConditions, ReadVerdict},
            context::RequestContext,
            headers, key, kind, metadata, reject,
        },
        response::{
            body,
            headers::{VARY_BY_FORMAT, etag, set_expiry},
            spare_headers,
        },
    },
    limits::fair_share::Share,
    protocol::{
        accept, header_value,
        item::{self, Detail},
        problem::Failure,
    },
    state::{Omission, Record},
};

pub(in crate::http) async fn get(ctx: &mut RequestContext, tenant: &str, path_key: Option<&str>) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let key = key::parse_borrowed(path_key, &mut query)?;
    let options = ctx.read_options(&mut query)?;
    let view = Representation::parse(query.take("view")?.as_deref())?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[header::IF_MATCH, header::IF_NONE_MATCH])?;
    let conditions = ReadConditions::parse(ctx.headers())?;
    let deadline = ctx.deadline()?;

    let request_headers = &ctx.head.headers;
    let response_bytes = |record: &Record, now_ms: u64| match conditions.evaluate(record.revision) {
        ReadVerdict::Send if view.is_envelope(request_headers, record) => item::encoded_len(&key, record, now_ms, Detail::Full),
        ReadVerdict::Send => record.value.len() as u64,
        ReadVerdict::Failed | ReadVerdict::NotModified => 0,
    };
    let lookup = ctx.port.app.get(&principal, tenant, &key, options, deadline, response_bytes);
    let found = lookup.await?;
    ctx.record_read(&found.info);
    let now_ms = found.info.now_ms;
    let record = match found.record {
        Some(record) => record,
        None if conditions.needs_record() => return Err(precondition_failed(0)),
        None => return Err(key_not_found()),
    };
    let envelope = view.is_envelope(ctx.headers(), &record);
    let verdict = conditions.evaluate(record.revision);
    let is_large_head = record.omission() == Some(Omission::TooLarge) && ctx.head.method == Method::HEAD;
    if matches!(verdict, ReadVerdict::Send) && !is_large_head {
        require_value(&key, &record)?;
    }
    let mut response = match verdict {
        ReadVerdict::Failed => return Err(precondition_failed(record.revision)),
        ReadVerdict::NotModified => StatusCode::NOT_MODIFIED.into_response(),
        ReadVerdict::Send if is_large_head => {
            let mut response = value_response(&record, None);
            response.headers_mut().insert(header::CONTENT_LENGTH, record.value_length().into());
            response
        }
        // Only a large envelope is encoded on another thread. For a small one, the handoff would cost more than the work.
        ReadVerdict::Send if envelope && found.share.is_some() => {
            let key = key.to_string();
            let record = record.clone();
            let write = move || item::encode(&key, &record, now_ms);
            let json = Box::pin(ctx.port.app.run_blocking(&found.admission, deadline, write)).await?;
            body::with_type(kind::ITEM_TYPE, body::from_bytes(json, found.share))
        }
        ReadVerdict::Send if envelope => {
            body::with_type(kind::ITEM_TYPE, body::from_bytes(item::encode(&key, &record, now_ms), found.share))
        }
        ReadVerdict::Send => value_response(&record, found.share),
    };
    let headers = response.headers_mut();
    headers.reserve(HEADER_CAPACITY.saturating_sub(headers.len()));
    headers.insert(header::VARY, const { HeaderValue::from_static(VARY_BY_FORMAT) });
    headers.insert(header::ETAG, etag(record.revision));
    headers.insert(
        const { HeaderName::from_static(kv::KIND) },
        HeaderValue::from_static(record.kind.as_str()),
    );
    set_expiry(record.expires_at_ms, headers);
    Ok(response)
}

/// Returns the envelope of a record as the write with this revision left it.
pub(super) async fn read_back(
    ctx: &mut RequestContext,
    principal: &Principal,
    tenant: &str,
    key: &str,
    revision: u64,
    deadline: Instant,
) -> Result<Response, Failure> {
    let length = |record: &Record, now_ms: u64| item::encoded_len(key, record, now_ms, Detail::Full);
    let found = ctx.port.app.get_written(principal, tenant, key, revision, deadline, length).await?;
    ctx.tenant = Some(found.info.tenant);
    let record = found.record.ok_or_else(key_not_found)?;
    if record.omission() == Some(Omission::Damaged) {
        require_value(key, &record)?;
    }
    let json = item::encode(key, &record, found.info.now_ms);
    let mut response = body::with_type("application/json", body::from_bytes(json, found.share));
    let headers = response.headers_mut();
    headers.insert(header::ETAG, etag(record.revision));
    headers.insert(HeaderName::from_static(kv::REVISION), revision.into());
    set_expiry(record.expires_at_ms, headers);
    Ok(response)
}

/// Reserved up front, because growing a header map rehashes it.
const HEADER_CAPACITY: usize = 12;

/// Forbids scripts and subresources, and gives the value an origin of its own. Swagger UI, which holds a token, shares this origin.
static SANDBOX: HeaderValue = HeaderValue::from_static("default-src 'none'; sandbox");

/// Builds the response with the raw value, as it was written.
fn value_response(record: &Record, share: Option<Share>) -> Response {
    let mut response = Response::new(body::from_bytes(record.value.clone(), share));
    let headers = response.headers_mut();
    *headers = spare_headers::take();
    headers.reserve(HEADER_CAPACITY);
    let stored = record
        .content_type
        .as_deref()
        .and_then(|stored| header_value::try_concat(&[stored]));
    let content_type = stored.unwrap_or_else(|| HeaderValue::from_static(kind::default_type(record.kind)));
    headers.insert(header::CONTENT_TYPE, content_type);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    if !record.content_type.as_deref().is_none_or(is_inert) {
        headers.insert(header::CONTENT_SECURITY_POLICY, SANDBOX.clone());
    }
    metadata::to_headers(&record.metadata, headers);
    response
}

/// Tests for the common media types that `nosniff` alone makes safe. Of a comma-separated list, browsers would use the last type.
fn is_inert(content_type: &str) -> bool {
    let media = content_type.split(';').next().unwrap_or_default();
    matches!(media, "application/octet-stream" | "application/json" | "text/plain") && !content_type.contains(',')
}

/// The representation that the parameter `view` selects.
#[derive(Clone, Copy)]
enum Representation {
    Value,
    Item,
    /// `Accept` decides.
    Negotiated,
}

impl Representation {
    fn parse(view: Option<&str>) -> Result<Self, Failure> {
        match view {
            Some("item") => Ok(Representation::Item),
            Some("value") => Ok(Representation::Value),
            Some(_) => Err(reject::parameter("view", "it is value or item")),
            None => Ok(Representation::Negotiated),
        }
    }

    fn is_envelope(self, headers: &HeaderMap, record: &Record) -> bool {
        match self {
            Representation::Value => false,
            Representation::Item => true,
            Representation::Negotiated => {
                let stored = record.content_type.as_deref().unwrap_or(kind::default_type(record.kind));
                accept::prefers(headers, kind::ITEM_TYPE, stored)
            }
        }
    }
}
