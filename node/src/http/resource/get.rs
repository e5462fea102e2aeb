//! `GET` and `HEAD` of a record. `handle` drops the body of a HEAD and keeps its length.

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::{header as kv, record::Consistency};
use tokio::time::Instant;

use crate::{
    app::{Counts, Principal, Reading, key_not_found, precondition_failed},
    http::{
        reply::{
            body,
            headers::{VARY_BY_FORMAT, etag, show_expiry},
            item::{self, Part},
        },
        request::{
            call::Call,
            condition::{OfRead, Verdict},
            headers, key, kind, metadata, refuse,
        },
    },
    limits::fair_share::Share,
    protocol::{accept, problem::Failure},
    state::Record,
};

pub(in crate::http) async fn get(call: &mut Call, tenant: String, in_path: Option<String>) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let key = key::of(in_path.as_deref(), &mut query)?;
    let reading = call.reading(&mut query)?;
    let view = View::parse(query.take("view")?.as_deref())?;
    query.finish()?;
    headers::check(call.headers(), &[], &[header::IF_MATCH, header::IF_NONE_MATCH])?;
    let conditions = OfRead::parse(call.headers())?;
    let deadline = call.deadline()?;

    let sent = &call.head.headers;
    let answer_bytes = |record: &Record, now_ms: u64| match conditions.judge(record.revision) {
        Verdict::Send if view.is_envelope(sent, record) => item::length(&key, record, now_ms, Part::Whole),
        Verdict::Send => record.value.len() as u64,
        Verdict::Failed | Verdict::Unchanged => 0,
    };
    let finding = call.port.app.get(&principal, (&tenant, &key), reading, deadline, answer_bytes);
    let found = finding.await?;
    call.saw(&found.seen);
    let now_ms = found.seen.now_ms;
    let record = match found.record {
        Some(record) => record,
        None if conditions.needs_record() => return Err(precondition_failed(0)),
        None => return Err(key_not_found()),
    };
    let envelope = view.is_envelope(call.headers(), &record);
    let mut response = match conditions.judge(record.revision) {
        Verdict::Failed => return Err(precondition_failed(record.revision)),
        Verdict::Unchanged => StatusCode::NOT_MODIFIED.into_response(),
        // A small one is written at once: handing it to another thread would cost more.
        Verdict::Send if envelope && found.share.is_some() => {
            let record = record.clone();
            let write = move || item::of(&key, &record, now_ms);
            let json = Box::pin(call.port.app.aside(&found.admission, deadline, write)).await?;
            body::typed(kind::ITEM, body::of(json, found.share))
        }
        Verdict::Send if envelope => body::typed(kind::ITEM, body::of(item::of(&key, &record, now_ms), found.share)),
        Verdict::Send => value(&record, found.share),
    };
    let headers = response.headers_mut();
    headers.reserve(HEADERS.saturating_sub(headers.len()));
    headers.insert(header::VARY, const { HeaderValue::from_static(VARY_BY_FORMAT) });
    headers.insert(header::ETAG, etag(record.revision));
    headers.insert(
        const { HeaderName::from_static(kv::KIND) },
        HeaderValue::from_static(record.kind.as_str()),
    );
    show_expiry(record.expires_at_ms, headers);
    Ok(response)
}

/// The envelope of a record that was just written, as of that write or a later one.
pub(super) async fn item_after(
    call: &mut Call,
    principal: &Principal,
    (tenant, key): (String, String),
    revision: u64,
    deadline: Instant,
) -> Result<Response, Failure> {
    let reading = Reading {
        consistency: Consistency::Any,
        min_revision: Some(revision),
        counts: Counts::Part,
    };
    let length = |record: &Record, now_ms: u64| item::length(&key, record, now_ms, Part::Whole);
    let found = call.port.app.get(principal, (&tenant, &key), reading, deadline, length).await?;
    call.tenant = Some(found.seen.tenant);
    // It may have gone again already.
    let record = found.record.ok_or_else(key_not_found)?;
    let json = item::of(&key, &record, found.seen.now_ms);
    let mut response = body::typed("application/json", body::of(json, found.share));
    let headers = response.headers_mut();
    headers.insert(header::ETAG, etag(record.revision));
    headers.insert(HeaderName::from_static(kv::REVISION), revision.into());
    show_expiry(record.expires_at_ms, headers);
    Ok(response)
}

/// A map that has to grow is filled again.
const HEADERS: usize = 12;

/// Forbids scripts and subresources, and gives the value an origin of its own. Swagger UI, which holds a token, shares this origin.
static SANDBOX: HeaderValue = HeaderValue::from_static("default-src 'none'; sandbox");

/// The value itself, as it was sent.
fn value(record: &Record, share: Option<Share>) -> Response {
    let mut response = Response::new(body::of(record.value.clone(), share));
    let headers = response.headers_mut();
    headers.reserve(HEADERS);
    let sent = record.content_type.as_deref().and_then(|sent| HeaderValue::try_from(sent).ok());
    let content_type = sent.unwrap_or_else(|| HeaderValue::from_static(kind::default_type(record.kind)));
    headers.insert(header::CONTENT_TYPE, content_type);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    if !record.content_type.as_deref().is_none_or(is_inert) {
        headers.insert(header::CONTENT_SECURITY_POLICY, SANDBOX.clone());
    }
    metadata::show(&record.metadata, headers);
    response
}

/// Tests for the common media types that `nosniff` alone makes safe. Of a comma-separated list, browsers would use the last type.
fn is_inert(content_type: &str) -> bool {
    let media = content_type.split(';').next().unwrap_or_default();
    matches!(media, "application/octet-stream" | "application/json" | "text/plain") && !content_type.contains(',')
}

/// The representation that the parameter `view` selects.
#[derive(Clone, Copy)]
enum View {
    Value,
    Item,
    /// `Accept` decides.
    Negotiated,
}

impl View {
    fn parse(view: Option<&str>) -> Result<Self, Failure> {
        match view {
            Some("item") => Ok(View::Item),
            Some("value") => Ok(View::Value),
            Some(_) => Err(refuse::parameter("view", "it is value or item")),
            None => Ok(View::Negotiated),
        }
    }

    fn is_envelope(self, headers: &HeaderMap, record: &Record) -> bool {
        match self {
            View::Value => false,
            View::Item => true,
            View::Negotiated => {
                let stored = record.content_type.as_deref().unwrap_or(kind::default_type(record.kind));
                accept::prefers(headers, kind::ITEM, stored)
            }
        }
    }
}
