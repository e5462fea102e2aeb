//! Strict header parsing. A header that requests something the endpoint does not support is rejected.

use axum::http::{HeaderMap, HeaderName, Method, header};
use kvfleet_api::header as kv;

use super::reject;
use crate::protocol::problem::Failure;

/// Rejects the standard headers that a write cannot ignore without losing data.
///
/// No response has `Last-Modified` or a range, so date conditions and `If-Range` are otherwise ignored (RFC 9110, 13.1.3 to 13.1.5).
pub(in crate::http) fn check_write(method: &Method, headers: &HeaderMap) -> Result<(), Failure> {
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    if headers.contains_key(header::IF_UNMODIFIED_SINCE) && !headers.contains_key(header::IF_MATCH) {
        return Err(reject::parameter(
            "if-unmodified-since",
            "date conditions are not supported; use If-Match",
        ));
    }
    if headers.contains_key(header::CONTENT_RANGE) {
        return Err(reject::parameter(
            "content-range",
            "partial writes are not supported; send the whole value",
        ));
    }
    Ok(())
}

/// Rejects the headers that this endpoint does not support. `supported` lists its `KV-` headers and, if it takes one, `Idempotency-Key`.
pub(in crate::http) fn check(headers: &HeaderMap, supported: &[&str], conditions: &[HeaderName]) -> Result<(), Failure> {
    for name in [&header::IF_MATCH, &header::IF_NONE_MATCH] {
        if headers.contains_key(name) && !conditions.contains(name) {
            return Err(reject::parameter(name.as_str(), "this endpoint does not support this condition"));
        }
    }
    if headers.contains_key(const { HeaderName::from_static(kv::IDEMPOTENCY_KEY) }) && !supported.contains(&kv::IDEMPOTENCY_KEY) {
        return Err(reject::parameter(
            "Idempotency-Key",
            "applies only to writes of records other than an import; omit it",
        ));
    }
    for name in headers.keys().map(HeaderName::as_str).filter(|name| name.starts_with("kv-")) {
        let is_supported = name == kv::TIMEOUT
            || (name == kv::SEQUENCE && supported.contains(&kv::IDEMPOTENCY_KEY))
            || supported
                .iter()
                .any(|supported| *supported == name || (*supported == kv::META_PREFIX && name.starts_with(kv::META_PREFIX)));
        if !is_supported {
            return Err(reject::parameter(name, "this endpoint has no such header"));
        }
    }
    Ok(())
}

/// Returns the text of a header that may occur only once.
pub(in crate::http) fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Failure> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(reject::parameter(name.as_str(), "the header may be sent only once"));
    }
    let text = value
        .to_str()
        .map_err(|_| reject::parameter(name.as_str(), "the header must be printable ASCII"))?;
    Ok(Some(text.trim()))
}
