//! Error codes, and the problem document (RFC 9457) that is the body of every 4xx and 5xx response.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

use crate::{path, tolerant};

macro_rules! codes {
    ($($(#[$doc:meta])* $variant:ident = $text:literal, $status:literal, $title:literal, $retryable:literal;)*) => {
        /// A stable error code: the last path segment of a problem's `type`.
        ///
        /// A code that this version does not know is read as [`Code::Internal`], and [`Problem::code_text`] returns its text.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum Code { $($(#[$doc])* #[serde(rename = $text)] $variant,)* }

        impl Code {
            /// All codes, in catalog order.
            pub const ALL: &'static [Code] = &[$(Code::$variant,)*];

            /// The text of the code.
            pub const fn as_str(self) -> &'static str { match self { $(Code::$variant => $text,)* } }

            /// Returns the variant with this text.
            pub fn parse(text: &str) -> Option<Code> { match text { $($text => Some(Code::$variant),)* _ => None } }

            /// The HTTP status of the code.
            pub const fn status(self) -> u16 { match self { $(Code::$variant => $status,)* } }

            /// A short title that is the same for every occurrence.
            pub const fn title(self) -> &'static str { match self { $(Code::$variant => $title,)* } }

            /// Whether the same request may succeed later without a change.
            pub const fn retryable(self) -> bool { match self { $(Code::$variant => $retryable,)* } }
        }
    };
}

codes! {
    /// The key is empty, too long, not UTF-8, or contains NUL.
    InvalidKey = "invalid-key", 400, "The key is not acceptable", false;
    /// `ttl` or `expires_at` is invalid.
    InvalidTtl = "invalid-ttl", 400, "The time to live is not acceptable", false;
    /// A scan cursor is malformed or belongs to another query.
    InvalidCursor = "invalid-cursor", 400, "The cursor is not acceptable", false;
    /// The body is invalid for its kind or for the endpoint.
    InvalidBody = "invalid-body", 400, "The body is not acceptable", false;
    /// A query parameter or header is unknown or has an invalid value.
    InvalidParameter = "invalid-parameter", 400, "A parameter is not acceptable", false;
    /// The timestamp is too far ahead of the shard's clock.
    TimestampInFuture = "timestamp-in-future", 400, "The timestamp lies in the future", false;
    /// No token was sent.
    TokenMissing = "token-missing", 401, "A token is required", false;
    /// The token is malformed, forged, revoked, or belongs to another cluster.
    TokenInvalid = "token-invalid", 401, "The token is not accepted", false;
    /// The token has expired.
    TokenExpired = "token-expired", 401, "The token has expired", false;
    /// The tenant, the user or the password is wrong. The three cases are indistinguishable.
    LoginFailed = "login-failed", 401, "The login has failed", false;
    /// The token is not for this tenant, or the tenant does not exist. The two cases are indistinguishable.
    TenantForbidden = "tenant-forbidden", 403, "The token gives no access to this tenant", false;
    /// The token lacks the scope that the request needs.
    ScopeMissing = "scope-missing", 403, "The token lacks a scope", false;
    /// The write would exceed the tenant's storage quota.
    StorageQuotaExceeded = "storage-quota-exceeded", 403, "The storage quota is exhausted", false;
    /// The write would exceed the tenant's key quota.
    KeyCountExceeded = "key-count-exceeded", 403, "The key quota is exhausted", false;
    /// The tenant is suspended, so every request is rejected.
    TenantSuspended = "tenant-suspended", 403, "The tenant is suspended", false;
    /// The tenant is read-only, so every write is rejected.
    TenantReadOnly = "tenant-read-only", 403, "The tenant is read-only", false;
    /// The tenant has reached its limit of tokens or users.
    TooManyCredentials = "too-many-credentials", 403, "The tenant has too many credentials", false;
    /// The request used plain HTTP, but the cluster requires TLS.
    TlsRequired = "tls-required", 403, "TLS is required", false;
    /// The key does not exist or has expired.
    KeyNotFound = "key-not-found", 404, "The key does not exist", false;
    /// The tenant has no user with this name.
    UserNotFound = "user-not-found", 404, "The user does not exist", false;
    /// No such path.
    RouteNotFound = "route-not-found", 404, "There is nothing at this path", false;
    /// The path does not support the method.
    MethodNotAllowed = "method-not-allowed", 405, "The method is not allowed here", false;
    /// The request body did not arrive in time.
    RequestTimeout = "request-timeout", 408, "The request did not arrive in time", true;
    /// A record with this key already exists.
    KeyExists = "key-exists", 409, "The key exists already", false;
    /// The tenant already has a user with this name.
    UserExists = "user-exists", 409, "The user exists already", false;
    /// The write's timestamp is older than the stored one.
    StaleTimestamp = "stale-timestamp", 409, "A later write is there already", false;
    /// The record's kind does not support the operation.
    KindMismatch = "kind-mismatch", 409, "The record is of another kind", false;
    /// The collection has more than 8 MiB, so its value cannot be read or patched in one request.
    CollectionTooLarge = "collection-too-large", 409, "The collection is too large", false;
    /// The counter would exceed the bounds given in the request.
    OutOfBounds = "out-of-bounds", 409, "The counter would leave its bounds", false;
    /// A JSON patch or an admin request conflicts with the stored state.
    Conflict = "conflict", 409, "The call conflicts with the current state", false;
    /// The tenant's name belongs to another Tenant object.
    TenantNameTaken = "tenant-name-taken", 409, "The tenant's name is taken", false;
    /// The history no longer contains the changes at which the feed should start.
    RevisionCompacted = "revision-compacted", 410, "The changes are no longer kept", false;
    /// A condition of the request does not hold.
    PreconditionFailed = "precondition-failed", 412, "A precondition does not hold", false;
    /// The value is longer than the tenant's limit.
    ValueTooLarge = "value-too-large", 413, "The value is too large", false;
    /// A batch has more bytes or operations than the tenant's limit.
    BatchTooLarge = "batch-too-large", 413, "The batch is too large", false;
    /// The path or a header exceeds the server's size limit.
    RequestTooLarge = "request-too-large", 414, "The request line or a header is too large", false;
    /// The endpoint does not support the media type.
    UnsupportedMediaType = "unsupported-media-type", 415, "The media type is not supported", false;
    /// The patch is malformed, or exceeds a limit on depth or work.
    UnsupportedPatch = "unsupported-patch", 415, "The patch is not supported", false;
    /// Another request has the same `Idempotency-Key`.
    IdempotencyMismatch = "idempotency-mismatch", 422, "The idempotency key belongs to another request", false;
    /// The tenant has exceeded its rate limit.
    RateLimited = "rate-limited", 429, "The tenant sends more than its rate limit", true;
    /// The tenant has reached its limit of open change feeds on this member.
    TooManyFeeds = "too-many-feeds", 429, "The tenant has too many requests for changes open", true;
    /// An internal server error.
    Internal = "internal", 500, "The server failed", true;
    /// The request needs a higher feature level, because some members of the shard may not support it yet.
    NotYetSupported = "not-yet-supported", 501, "The shard does not support this yet", true;
    /// The shard has no leader at the moment.
    NoLeader = "no-leader", 503, "The shard has no leader", true;
    /// The member is shutting down.
    Draining = "draining", 503, "The member is shutting down", true;
    /// The member's data cannot be trusted, so it no longer participates in its group.
    Quarantined = "quarantined", 503, "The member is quarantined", true;
    /// The member is overloaded.
    Overloaded = "overloaded", 503, "The member is overloaded", true;
    /// The member's data is older than the read allows.
    TooStale = "too-stale", 503, "The member's data is too old", true;
    /// The deadline passed. `outcome` indicates whether the write may have been applied.
    DeadlineExceeded = "deadline-exceeded", 504, "The deadline has passed", true;
    /// The disk is full.
    InsufficientStorage = "insufficient-storage", 507, "The disk is full", true;
}

/// Whether a write that failed or timed out took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The write did not take effect, and never will.
    NotApplied,
    /// The write may or may not take effect.
    Unknown,
}

/// `application/problem+json`, the body of every 4xx and 5xx on every port.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "RawProblem")]
pub struct Problem {
    /// `/api/v1/docs/errors/<code>`, a page that the data port serves.
    pub kind: String,
    /// The code's title.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// The stable code; [`Code::Internal`] if a received code has no variant. `status` and `retryable` are always the server's.
    pub code: Code,
    /// A human-readable description of the error and its remedy.
    pub detail: String,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// Identifies the request in the member's log.
    pub trace_id: String,
    /// With 412, the record's revision, or 0 if it is absent. With 504 for a write with `ack=all`, the write's revision if it is committed.
    pub current_revision: Option<u64>,
    /// With `stale-timestamp`, the stored timestamp in Unix milliseconds.
    pub current_timestamp: Option<u64>,
    /// With 410, the oldest revision after which all changes are retained.
    pub oldest_revision: Option<u64>,
    /// The limit that was exceeded, in its own unit (bytes, characters, keys, milliseconds).
    pub limit: Option<u64>,
    /// The invalid part of the request: a JSON pointer into the body, or the name of a parameter or header.
    pub pointer: Option<String>,
    /// With 503 or 504 for a write, whether it took effect.
    pub outcome: Option<Outcome>,
}

impl Problem {
    /// Creates a problem with this code and without optional fields.
    pub fn new(code: Code, detail: impl Into<String>, trace_id: impl Into<String>) -> Self {
        Problem {
            kind: path::of(path::ERROR, code.as_str()),
            title: code.title().to_owned(),
            status: code.status(),
            code,
            detail: detail.into(),
            retryable: code.retryable(),
            trace_id: trace_id.into(),
            current_revision: None,
            current_timestamp: None,
            oldest_revision: None,
            limit: None,
            pointer: None,
            outcome: None,
        }
    }

    /// Returns the code as it is sent, also if it has no variant in [`Code`].
    pub fn code_text(&self) -> &str {
        let from_type = self.kind.strip_prefix(path::ERROR.trim_end_matches("{code}"));
        from_type.filter(|text| Code::parse(text).is_none()).unwrap_or(self.code.as_str())
    }
}

impl Serialize for Problem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("type", &self.kind)?;
        map.serialize_entry("title", &self.title)?;
        map.serialize_entry("status", &self.status)?;
        map.serialize_entry("code", self.code_text())?;
        map.serialize_entry("detail", &self.detail)?;
        map.serialize_entry("retryable", &self.retryable)?;
        map.serialize_entry("trace_id", &self.trace_id)?;
        for (name, number) in [
            ("current_revision", self.current_revision),
            ("current_timestamp", self.current_timestamp),
            ("oldest_revision", self.oldest_revision),
            ("limit", self.limit),
        ] {
            if let Some(number) = number {
                map.serialize_entry(name, &number)?;
            }
        }
        if let Some(pointer) = &self.pointer {
            map.serialize_entry("pointer", pointer)?;
        }
        if let Some(outcome) = &self.outcome {
            map.serialize_entry("outcome", outcome)?;
        }
        map.end()
    }
}

/// A [`Problem`] whose code may be unknown.
#[derive(Deserialize)]
struct RawProblem {
    #[serde(rename = "type")]
    kind: String,
    title: String,
    status: u16,
    code: String,
    detail: String,
    retryable: bool,
    trace_id: String,
    current_revision: Option<u64>,
    current_timestamp: Option<u64>,
    oldest_revision: Option<u64>,
    limit: Option<u64>,
    pointer: Option<String>,
    #[serde(default, deserialize_with = "tolerant::deserialize")]
    outcome: Option<Outcome>,
}

impl From<RawProblem> for Problem {
    fn from(raw: RawProblem) -> Self {
        let (code, kind) = match Code::parse(&raw.code) {
            Some(code) => (code, raw.kind),
            None => (Code::Internal, path::of(path::ERROR, &raw.code)),
        };
        Problem {
            kind,
            title: raw.title,
            status: raw.status,
            code,
            detail: raw.detail,
            retryable: raw.retryable,
            trace_id: raw.trace_id,
            current_revision: raw.current_revision,
            current_timestamp: raw.current_timestamp,
            oldest_revision: raw.oldest_revision,
            limit: raw.limit,
            pointer: raw.pointer,
            outcome: raw.outcome,
        }
    }
}
