//! `GET /api/v1/docs/errors/{code}`: the meaning and remedy of an error code. Needs no token.

use axum::{
    http::{HeaderValue, header},
    response::Response,
};
use kvfleet_api::Code;

use crate::{
    http::{request::context::RequestContext, response::body},
    protocol::problem::Failure,
};

macro_rules! pages {
    ($($code:ident $file:literal),* $(,)?) => {
        /// The page of a code. A code without one does not compile.
        const fn page(code: Code) -> &'static str {
            match code {
                $(Code::$code => include_str!(concat!("../../../errors/", $file, ".md")),)*
            }
        }
    };
}

pages! {
    InvalidKey "invalid-key",
    InvalidTtl "invalid-ttl",
    InvalidCursor "invalid-cursor",
    InvalidBody "invalid-body",
    InvalidParameter "invalid-parameter",
    TokenMissing "token-missing",
    TokenInvalid "token-invalid",
    TokenExpired "token-expired",
    TenantForbidden "tenant-forbidden",
    ScopeMissing "scope-missing",
    StorageQuotaExceeded "storage-quota-exceeded",
    KeyCountExceeded "key-count-exceeded",
    TenantSuspended "tenant-suspended",
    TenantReadOnly "tenant-read-only",
    KeyNotFound "key-not-found",
    RouteNotFound "route-not-found",
    MethodNotAllowed "method-not-allowed",
    RequestTimeout "request-timeout",
    Conflict "conflict",
    TenantNameTaken "tenant-name-taken",
    PreconditionFailed "precondition-failed",
    ValueTooLarge "value-too-large",
    RequestTooLarge "request-too-large",
    UnsupportedMediaType "unsupported-media-type",
    Internal "internal",
    NoLeader "no-leader",
    Draining "draining",
    Quarantined "quarantined",
    Overloaded "overloaded",
    TooStale "too-stale",
    DeadlineExceeded "deadline-exceeded",
    InsufficientStorage "insufficient-storage",
    NotYetSupported "not-yet-supported",
    KeyExists "key-exists",
    KindMismatch "kind-mismatch",
    OutOfBounds "out-of-bounds",
    BatchTooLarge "batch-too-large",
    UnsupportedPatch "unsupported-patch",
    RateLimited "rate-limited",
    RevisionCompacted "revision-compacted",
    IdempotencyMismatch "idempotency-mismatch",
    StaleTimestamp "stale-timestamp",
    TimestampInFuture "timestamp-in-future",
    TooManyFeeds "too-many-feeds",
    TooManyCredentials "too-many-credentials",
    UserExists "user-exists",
    UserNotFound "user-not-found",
    LoginFailed "login-failed",
    CollectionTooLarge "collection-too-large",
    TlsRequired "tls-required",
}

pub(in crate::http) fn read(ctx: &RequestContext, code: &str) -> Result<Response, Failure> {
    ctx.query()?.finish()?;
    let Some(&found) = Code::ALL.iter().find(|found| found.as_str() == code) else {
        let detail = format!("there is no error code `{code}`; the code is the last segment of a problem's `type`");
        return Err(Failure::new(Code::RouteNotFound, detail));
    };
    let mut response = body::with_type("text/markdown; charset=utf-8", page(found).into());
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("public, max-age=3600"));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_a_matching_page() {
        for &code in Code::ALL {
            let page = page(code);
            let status = code.status();
            let first = page.lines().next().unwrap_or_default();
            assert_eq!(first, format!("# {}", code.as_str()), "the title");
            assert!(page.contains(&format!("Status {status}")), "{first}: the status");
            assert!(
                page.contains("## Causes") && page.contains("## What to do"),
                "{first}: the causes and the remedy"
            );
        }
    }
}
