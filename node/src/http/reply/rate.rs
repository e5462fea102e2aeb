//! What an answer tells of the tenant's rate: `RateLimit` and `RateLimit-Policy` (draft-ietf-httpapi-ratelimit-headers-10), and after a refusal
//! `Retry-After`. In: what is left. Out: headers. On the answer to a read only when it is refused: each header costs.

use std::{fmt::Write, time::Duration};

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    response::Response,
};

use crate::{
    http::request::call::{Call, claims},
    limits::rate::{Left, Standing},
};

/// Counts the bytes of the request and of its answer (`sent`: before they are compressed), and tells of the rate where that is due.
pub(in crate::http) fn settle(call: &Call, response: &mut Response, sent: u64) {
    let status = response.status();
    let Some(tenant) = call.tenant else { return };
    // Who is not let in costs no tenant anything, and learns nothing of it.
    if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return;
    }
    let refused = status == StatusCode::TOO_MANY_REQUESTS;
    // What was refused may have been refused before it was known whether the token is in force.
    if status.as_u16() >= 400 && !refused && !claims(&call.port.auth, call.headers()).is_ok_and(|claims| call.port.app.is_in_force(claims))
    {
        return;
    }
    if !refused {
        call.port.app.spend(tenant, call.way(), call.upload.received(), sent);
    }
    let wrote = status.as_u16() < 400 && !matches!(call.head.method, Method::GET | Method::HEAD);
    if !(refused || wrote) {
        return;
    }
    let standing = call.port.app.standing(tenant, call.way());
    if let Some(standing) = &standing {
        show(standing, response.headers_mut());
    }
    if refused {
        let wait = standing.map_or(Duration::ZERO, |standing| standing.wait());
        response.headers_mut().insert(header::RETRY_AFTER, seconds(wait).max(1).into());
    }
}

fn show(standing: &Standing, headers: &mut HeaderMap) {
    let Standing { limit, requests, bytes } = standing;
    // As much as may come at once, and how long that takes to come back; a burst that is shorter than a second bounds no second.
    let quota = limit.burst.max(limit.requests_per_second);
    let window = quota.div_ceil(limit.requests_per_second.max(1));
    let mut policy = format!("\"requests\";q={quota};w={window}");
    let mut left = format!("\"requests\";{}", parameters(*requests));
    if let (Some(rate), Some(bytes)) = (limit.bytes_per_second, bytes) {
        // Writing to a string cannot fail.
        let _ = write!(policy, ", \"bytes\";q={rate};w=1;qu=\"content-bytes\"");
        let _ = write!(left, ", \"bytes\";{}", parameters(*bytes));
    }
    let mut add = |name, value: String| {
        if let Ok(value) = HeaderValue::try_from(value) {
            headers.insert(name, value);
        }
    };
    add(const { HeaderName::from_static("ratelimit-policy") }, policy);
    add(const { HeaderName::from_static("ratelimit") }, left);
}

fn parameters(Left { now, more_in }: Left) -> String {
    format!("r={now};t={}", seconds(more_in))
}

/// Rounded up: who comes then is not early.
fn seconds(duration: Duration) -> u64 {
    duration.as_secs() + u64::from(duration.subsec_nanos() > 0)
}
