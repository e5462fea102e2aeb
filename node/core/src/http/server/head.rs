//! Rejects request heads that violate RFC 9112 or exceed a size limit.

use std::{sync::Arc, time::Duration};

use axum::{
    http::{HeaderMap, HeaderValue, Request, StatusCode, Version, header, request::Parts},
    response::Response,
};
use kvfleet_api::Code;

use crate::net::connections::ConnectionActivity;
use crate::protocol::{
    problem::{self, Failure},
    trace_id,
};

/// Time limit for a request head and for an idle connection: hyper has one timer for both. It exceeds the usual 60 s idle timeout of load
/// balancers, so that they close first and the server does not race with a request.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(75);

/// The limit at which hyper itself stops reading a head: far above the limits that the handler checks.
pub(super) const MAX_HEAD_BYTES: usize = 128 << 10;

/// Limit on path and query. Percent-encoding may triple a key. The longest key fits, and so does a scan with four keys of 2,048 bytes.
const MAX_TARGET_BYTES: usize = 32 << 10;

/// Limit on all headers together: metadata (8 KiB), a token (16 KiB), and the headers that proxies add.
const MAX_HEADER_BYTES: usize = 32 << 10;

/// hyper's default limit on header lines. A higher one would cost two heap allocations per request.
const MAX_HEADERS: usize = 100;

/// Checks the rules that hyper leaves to its caller: `Host` (section 3.2) and `Transfer-Encoding` (section 6.1).
pub(super) fn check<B>(request: &Request<B>) -> Result<(), Failure> {
    let mut hosts = request.headers().get_all(header::HOST).into_iter();
    let is_valid = match (hosts.next(), hosts.next()) {
        (Some(host), None) => host.to_str().is_ok_and(is_host),
        (None, _) => request.version() == Version::HTTP_10,
        (Some(_), Some(_)) => false,
    };
    if !is_valid {
        let detail = "Host: send it exactly once, as a host name with an optional port";
        return Err(Failure::new(Code::InvalidParameter, detail).pointer("Host"));
    }
    // hyper removes the last coding, `chunked`. Any other would be stored as a part of the value.
    let mut codings = request.headers().get_all(header::TRANSFER_ENCODING).into_iter();
    if codings.any(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        let detail = "Transfer-Encoding: only chunked is supported; to compress a body, use Content-Encoding";
        let mut failure = Failure::new(Code::NotYetSupported, detail).pointer("Transfer-Encoding");
        failure.0.retryable = false;
        return Err(failure);
    }
    Ok(())
}

/// Builds the response to a request that has failed [`check`].
pub(super) fn error_response(mut failure: Failure) -> Response {
    let parent = HeaderValue::try_from(start_trace(&mut failure));
    let mut response = problem::to_response(*failure.0);
    if let Ok(parent) = parent {
        response.headers_mut().insert("traceparent", parent);
    }
    response
}

/// Gives the problem a trace id, and returns the `traceparent` for it.
fn start_trace(Failure(problem): &mut Failure) -> String {
    problem.trace_id = trace_id::new_trace_id();
    format!("00-{}-{:016x}-00", problem.trace_id, trace_id::random_id())
}

/// Checks the size limits of the data port, which are far below hyper's.
pub(crate) fn check_size(head: &Parts) -> Result<(), Failure> {
    if head
        .uri
        .path_and_query()
        .is_some_and(|target| target.as_str().len() > MAX_TARGET_BYTES)
    {
        return Err(too_large("the path with its query", MAX_TARGET_BYTES, 414));
    }
    let bytes: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4).sum();
    if bytes > MAX_HEADER_BYTES {
        return Err(too_large("all headers together", MAX_HEADER_BYTES, 431));
    }
    // hyper checks this only for HTTP/1.
    if head.version == Version::HTTP_2 && head.headers.len() > MAX_HEADERS {
        return Err(too_many_headers());
    }
    Ok(())
}

/// Tests for `uri-host [ ":" port ]` (RFC 9110, 7.2), which may be empty.
fn is_host(text: &str) -> bool {
    // A colon inside brackets is part of an IPv6 address.
    let (host, port) = match text.rsplit_once(':') {
        Some(parts) if !text.ends_with(']') => parts,
        _ => (text, ""),
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]%~!$&'()*+,;=".contains(&byte);
    host.bytes().all(is_allowed) && port.bytes().all(|byte| byte.is_ascii_digit())
}

/// Tests whether the `Connection` header lists `wanted`, such as `keep-alive`.
pub(super) fn has_connection_option(headers: &HeaderMap, wanted: &str) -> bool {
    let lines = headers
        .get_all(header::CONNECTION)
        .into_iter()
        .filter_map(|line| line.to_str().ok());
    let mut options = lines.flat_map(|line| line.split(','));
    options.any(|option| option.trim().eq_ignore_ascii_case(wanted))
}

/// Builds the complete response to a head that hyper has rejected with `status`. `unparsed` is hyper's read buffer.
pub(super) fn raw_error_response(status: StatusCode, unparsed: &[u8]) -> Vec<u8> {
    let mut failure = diagnose(status, unparsed);
    let parent = start_trace(&mut failure);
    let body = serde_json::to_string(&failure.0).unwrap_or_default();
    let lines = [
        format!("HTTP/1.1 {}", StatusCode::from_u16(failure.0.status).unwrap_or(status)),
        ["content-type", "application/problem+json"].join(": "),
        format!("content-length: {}", body.len()),
        format!("traceparent: {parent}"),
        "connection: close".to_owned(),
        String::new(),
        if unparsed.starts_with(b"HEAD ") { String::new() } else { body },
    ];
    lines.join("\r\n").into()
}

fn diagnose(status: StatusCode, unparsed: &[u8]) -> Failure {
    if status == StatusCode::BAD_REQUEST {
        let detail = "the request is not valid HTTP/1.1; percent-encode the path and the query, and check header names and Content-Length";
        return Failure::new(Code::InvalidParameter, detail);
    }
    let mut lines = unparsed
        .split(|byte| *byte == b'\n')
        .take_while(|line| !line.trim_ascii().is_empty());
    if lines.next().is_some_and(|request_line| request_line.len() > MAX_TARGET_BYTES) {
        return too_large("the path with its query", MAX_TARGET_BYTES, 414);
    }
    if lines.count() <= MAX_HEADERS {
        return too_large("all headers together", MAX_HEADER_BYTES, 431);
    }
    too_many_headers()
}

fn too_many_headers() -> Failure {
    let detail = format!("a request may have at most {MAX_HEADERS} headers; send many metadata entries as one JSON object in KV-Metadata");
    let mut failure = Failure::new(Code::RequestTooLarge, detail).limit(MAX_HEADERS as u64);
    failure.0.status = 431;
    failure
}

/// The failure for an oversized head. It has one code but two statuses: 414 for the target, 431 for the headers.
fn too_large(subject: &str, limit: usize, status: u16) -> Failure {
    let detail = format!("{subject} may have at most {limit} bytes");
    let Failure(mut problem) = Failure::new(Code::RequestTooLarge, detail).limit(limit as u64);
    problem.status = status;
    Failure(problem)
}

/// Lets the handler assign the connection to a tenant, unless it has one.
pub(super) fn offer_connection<B>(request: &mut Request<B>, activity: &Arc<ConnectionActivity>) {
    if activity.tenant().is_none() {
        request.extensions_mut().insert(Arc::clone(activity));
    }
}
