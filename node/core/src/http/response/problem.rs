//! Renders a failure of the data port as a problem document, with the headers that HTTP requires for some codes.

use axum::{
    http::{HeaderName, HeaderValue, header},
    response::Response,
};
use kvfleet_api::{Code, Problem, call::allow};

use crate::{
    http::request::{condition, context::RequestContext},
    limits::accounts::ATTEMPT_INTERVAL,
    protocol::problem,
};

/// The usual advice, to read again, would loop forever behind a proxy that weakens every tag.
const WEAK_TAG_DETAIL: &str = "If-Match: a weak entity tag never matches, and a compressing proxy may have weakened it; send the tag without W/, \
                        or on a write the revision in KV-If-Revision";

pub(in crate::http) fn render(ctx: &mut RequestContext, mut problem: Problem, path: &'static str) -> Response {
    problem.trace_id = ctx.trace.id().to_owned();
    let code = problem.code;
    if code == Code::PreconditionFailed && condition::has_only_weak_tags(ctx.headers()) {
        problem.detail = WEAK_TAG_DETAIL.to_owned();
        problem.pointer = Some("If-Match".to_owned());
    }
    let unknown_coding = code == Code::UnsupportedMediaType && problem.pointer.as_deref() == Some("Content-Encoding");
    let current = problem.current_revision;
    let mut response = problem::to_response(problem);
    let mut add = |name: HeaderName, value| drop(response.headers_mut().insert(name, value));
    add(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    match code {
        Code::TokenMissing => add(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"kvfleet\"")),
        Code::TokenInvalid | Code::TokenExpired | Code::LoginFailed => {
            let value = HeaderValue::from_static("Bearer realm=\"kvfleet\", error=\"invalid_token\"");
            add(header::WWW_AUTHENTICATE, value);
        }
        Code::ScopeMissing => {
            let value = HeaderValue::from_static("Bearer realm=\"kvfleet\", error=\"insufficient_scope\"");
            add(header::WWW_AUTHENTICATE, value);
        }
        // RFC 9110, 15.5.16.
        Code::UnsupportedMediaType if unknown_coding => add(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip, zstd")),
        Code::MethodNotAllowed => add(
            header::ALLOW,
            HeaderValue::try_from(allow(path)).unwrap_or(HeaderValue::from_static("")),
        ),
        // Overloaded: the requests that hold the resource need about a second for a large body. Too stale: within a second the member
        // receives a dozen heartbeats, if it can reach the leader at all.
        Code::Overloaded | Code::TooStale => add(header::RETRY_AFTER, HeaderValue::from_static("1")),
        // The limit on records replaces this value with its own. A login may have been limited after wrong passwords.
        Code::RateLimited if path == kvfleet_api::path::LOGIN => add(header::RETRY_AFTER, ATTEMPT_INTERVAL.as_secs().into()),
        Code::RateLimited => add(header::RETRY_AFTER, HeaderValue::from_static("1")),
        // A feed subscriber must reconnect to reach another member behind the same Service.
        Code::NoLeader if path == kvfleet_api::path::CHANGES => add(header::CONNECTION, HeaderValue::from_static("close")),
        Code::PreconditionFailed | Code::DeadlineExceeded => ctx.revision = current.filter(|current| *current != 0).or(ctx.revision),
        _ => {}
    }
    response
}
