//! Response headers that several handlers share: a record's revision and expiry, `Vary`, and diagnostic details.

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    response::Response,
};
use kvfleet_api::{header as kv, path};

use crate::{
    http::request::context::RequestContext,
    protocol::{header_value, time},
    state::PutResult,
};

/// `Vary` of a response that has several formats. Any other successful read varies only by its content coding.
pub(in crate::http) const VARY_BY_FORMAT: &str = "accept, accept-encoding";

/// Limit on the headers of a response, without `Date`, `Content-Length` and `Connection`. Python's `http.client` reads 99 in all and hyper
/// 100, and a proxy usually adds one.
const MAX_HEADERS: usize = 95;

/// Adds `Vary` to a successful read whose handler has not set it. The handler of a single record always sets it.
pub(in crate::http) fn set_vary(method: &Method, route: &str, response: &mut Response) {
    if route != path::KEY && response.status() == StatusCode::OK && matches!(*method, Method::GET | Method::HEAD) {
        let names = if route == path::CHANGES {
            VARY_BY_FORMAT
        } else {
            "accept-encoding"
        };
        response
            .headers_mut()
            .entry(header::VARY)
            .or_insert_with(|| HeaderValue::from_static(names));
    }
}

/// Replaces all `KV-Meta-*` headers by their count if common clients could not read the response. A subset could pass for the whole.
pub(in crate::http) fn limit_metadata(headers: &mut HeaderMap) {
    if headers.len() <= MAX_HEADERS {
        return;
    }
    // A relayed response has them already.
    let framing = [header::DATE, header::CONTENT_LENGTH];
    if headers.keys().filter(|name| !framing.contains(name)).count() <= MAX_HEADERS {
        return;
    }
    let metadata = headers.keys().filter(|name| name.as_str().starts_with(kv::META_PREFIX));
    let metadata: Vec<HeaderName> = metadata.cloned().collect();
    for name in &metadata {
        headers.remove(name);
    }
    headers.insert(const { HeaderName::from_static(kv::METADATA_OMITTED) }, metadata.len().into());
}

/// A record's strong entity tag, which is its revision.
pub(in crate::http) fn etag(revision: u64) -> HeaderValue {
    header_value::concat(&["\"", itoa::Buffer::new().format(revision), "\""])
}

/// Sets `KV-Expires` if the record expires.
pub(in crate::http) fn set_expiry(expires_at_ms: Option<u64>, headers: &mut HeaderMap) {
    if let Some(Ok(expiry)) = expires_at_ms.map(|expiry| HeaderValue::try_from(time::format(expiry))) {
        headers.insert(const { HeaderName::from_static(kv::EXPIRES) }, expiry);
    }
}

/// Sets the entity tag, revision and expiry of a written record.
pub(in crate::http) fn set_written(written: &PutResult, headers: &mut HeaderMap) {
    headers.insert(header::ETAG, etag(written.revision));
    headers.insert(
        const { HeaderName::from_static(kv::REVISION) },
        header_value::number(written.revision),
    );
    set_expiry(written.expires_at_ms, headers);
}

/// Adds diagnostic headers to errors, to local reads, and to the response to `Prefer: kv-details`.
pub(in crate::http) fn set_details(ctx: &RequestContext, response: &mut Response) {
    let failed = response.status().as_u16() >= 400;
    if !(failed || ctx.local_read.is_some() || prefers_details(ctx.headers())) {
        return;
    }
    let headers = response.headers_mut();
    if let Some(name) = &ctx.port.name {
        headers.insert(const { HeaderName::from_static(kv::NODE) }, name.clone());
    }
    headers.insert(const { HeaderName::from_static("traceparent") }, ctx.trace.traceparent());
    if let Some(revision) = ctx.revision {
        headers
            .entry(const { HeaderName::from_static(kv::REVISION) })
            .or_insert_with(|| header_value::number(revision));
    }
    if let Some(Some(age)) = ctx.local_read {
        // Rounded up, because it is an upper bound.
        let age = u64::try_from(age.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX);
        headers.insert(const { HeaderName::from_static(kv::STALENESS_MS) }, header_value::number(age));
    }
}

/// Tests for `Prefer: kv-details`. Unknown preferences are ignored (RFC 7240).
fn prefers_details(headers: &HeaderMap) -> bool {
    let values = headers
        .get_all(const { HeaderName::from_static("prefer") })
        .iter()
        .filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| value.split(','))
        .any(|preference| preference.trim().eq_ignore_ascii_case("kv-details"))
}
