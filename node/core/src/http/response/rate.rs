//! Charges a request's bytes to its tenant's rate limit, and sets `RateLimit`, `RateLimit-Policy` (draft-ietf-httpapi-ratelimit-headers-10)
//! and `Retry-After`. Reads get these headers only with a 429, because every header has a cost.

use std::time::Duration;

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    response::Response,
};
use itoa::Buffer;

use crate::{http::request::context::RequestContext, limits::rate::RateStatus, protocol::header_value};

/// Charges the bytes of the request and the response, and sets the rate limit headers on writes and on a 429. `sent_bytes` is the size
/// before compression.
pub(in crate::http) fn charge(ctx: &RequestContext, response: &mut Response, sent_bytes: u64) {
    let status = response.status();
    let Some(tenant) = ctx.tenant else { return };
    // An unauthorized request costs the tenant nothing, and reveals nothing about it.
    if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return;
    }
    let is_limited = status == StatusCode::TOO_MANY_REQUESTS;
    // The request may have failed before its token was checked for revocation.
    if status.as_u16() >= 400
        && !is_limited
        && !ctx
            .local_principal()
            .is_some_and(|principal| ctx.port.app.is_token_current(principal))
    {
        return;
    }
    if !is_limited {
        ctx.port.app.charge_bytes(tenant, ctx.rate_scope(), ctx.body.received(), sent_bytes);
    }
    let wrote = status.as_u16() < 400 && !matches!(ctx.head.method, Method::GET | Method::HEAD);
    if !(is_limited || wrote) {
        return;
    }
    let rate_status = ctx.port.app.rate_status(tenant, ctx.rate_scope());
    if let Some(rate_status) = &rate_status {
        set_headers(rate_status, response.headers_mut());
    }
    if is_limited {
        let wait = rate_status.map_or(Duration::ZERO, |rate_status| rate_status.retry_after());
        response.headers_mut().insert(header::RETRY_AFTER, ceil_seconds(wait).max(1).into());
    }
}

fn set_headers(rate_status: &RateStatus, headers: &mut HeaderMap) {
    let RateStatus { limit, requests, bytes } = rate_status;
    // The quota is the burst, and the window is the time to refill it. The quota is at least one second's worth, because a smaller burst
    // does not bound the requests per second.
    let quota = limit.burst.max(limit.requests_per_second);
    let window = quota.div_ceil(limit.requests_per_second.max(1));
    let mut policy = item(r#""requests";q="#, quota, ";w=", window);
    let mut remaining = item(r#""requests";r="#, requests.remaining, ";t=", ceil_seconds(requests.reset_in));
    if let (Some(rate), Some(bytes)) = (limit.bytes_per_second, bytes) {
        policy = append(&policy, &item(r#""bytes";q="#, rate, ";w=", 1), r#";qu="content-bytes""#);
        remaining = append(
            &remaining,
            &item(r#""bytes";r="#, bytes.remaining, ";t=", ceil_seconds(bytes.reset_in)),
            "",
        );
    }
    headers.insert(const { HeaderName::from_static("ratelimit-policy") }, policy);
    headers.insert(const { HeaderName::from_static("ratelimit") }, remaining);
}

/// Formats a list item with an amount and a time, each after its label.
fn item(amount_label: &str, amount: u64, time_label: &str, seconds: u64) -> HeaderValue {
    header_value::concat(&[
        amount_label,
        Buffer::new().format(amount),
        time_label,
        Buffer::new().format(seconds),
    ])
}

fn append(list: &HeaderValue, item: &HeaderValue, parameters: &str) -> HeaderValue {
    let [list, item] = [list, item].map(|value| value.to_str().unwrap_or_default());
    header_value::concat(&[list, ", ", item, parameters])
}

/// Rounds up, so that a client that waits this long is not early.
fn ceil_seconds(duration: Duration) -> u64 {
    duration.as_secs() + u64::from(duration.subsec_nanos() > 0)
}
