//! Headers, read strictly. In: those of a request. Out: the text of one; a refusal of each that asks for what the call does not do.

use axum::http::{HeaderMap, HeaderName, Method, header};
use kvfleet_api::header as kv;

use super::reject;
use crate::protocol::problem::Failure;

/// Refuses the standard headers that a write cannot ignore without losing data.
///
/// No response has `Last-Modified` or a range, so date conditions and `If-Range` are otherwise ignored (RFC 9110, 13.1.3 to 13.1.5).
pub(in crate::http) fn check_write(method: &Method, headers: &HeaderMap) -> Result<(), Failure> {
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    if headers.contains_key(header::IF_UNMODIFIED_SINCE) && !headers.contains_key(header::IF_MATCH) {
        return Err(reject::parameter("if-unmodified-since", "records have no such time; use If-Match"));
    }
    if headers.contains_key(header::CONTENT_RANGE) {
        return Err(reject::parameter("content-range", "a value is written whole"));
    }
    Ok(())
}

/// Refuses every header that asks for something this call does not do. `known` are the `KV-` headers that it obeys, and
/// `Idempotency-Key` if it does.
pub(in crate::http) fn check(headers: &HeaderMap, supported: &[&str], conditions: &[HeaderName]) -> Result<(), Failure> {
    for name in [&header::IF_MATCH, &header::IF_NONE_MATCH] {
        if headers.contains_key(name) && !conditions.contains(name) {
            return Err(reject::parameter(name.as_str(), "this call takes no such condition"));
        }
    }
    if headers.contains_key(const { HeaderName::from_static(kv::IDEMPOTENCY_KEY) }) && !supported.contains(&kv::IDEMPOTENCY_KEY) {
        return Err(reject::parameter(
            "Idempotency-Key",
            "it is for calls that write by POST or PATCH, but for an import; leave it out: this call may be repeated without, with a condition such as \
             If-Match where others write too",
        ));
    }
    for name in headers.keys().map(HeaderName::as_str).filter(|name| name.starts_with("kv-")) {
        let is_supported = name == kv::TIMEOUT
            || supported
                .iter()
                .any(|supported| *supported == name || (*supported == kv::META_PREFIX && name.starts_with(kv::META_PREFIX)));
        if !is_supported {
            return Err(reject::parameter(name, "this call knows no such header"));
        }
    }
    Ok(())
}

/// The text of a header that may come once.
pub(in crate::http) fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Failure> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(reject::parameter(name.as_str(), "the header may be sent once"));
    }
    let text = value
        .to_str()
        .map_err(|_| reject::parameter(name.as_str(), "the header must be printable ASCII"))?;
    Ok(Some(text.trim()))
}
