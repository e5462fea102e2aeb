//! Converts errors of `state`, `raft` and `storage` into problem documents, so that each cause has one wording. The port adds the trace id.

use std::time::Duration;

use kvfleet_api::{Code, Problem, error::Outcome};

use crate::{
    auth::AuthError,
    limits::rate::RateExceeded,
    protocol::problem::{ACCESS_CHANGED_POINTER, Failure},
    raft::NotFullyApplied,
    state::{Kind, Refusal, Response},
};

fn with_limit(code: Code, limit: u64, detail: impl Into<String>) -> Failure {
    Failure::new(code, detail).limit(limit)
}

/// The value exceeds, or would exceed, the tenant's size limit.
pub fn value_too_large(limit: u64) -> Failure {
    with_limit(Code::ValueTooLarge, limit, format!("the value may have at most {limit} bytes"))
}

/// The record is not of the kind that an addition, a push, a pop or a patch needs.
pub fn needs_kind(found: Kind, needed: Kind) -> Failure {
    let form = match needed {
        Kind::Counter => "a whole number",
        Kind::List => "a JSON array of strings",
        Kind::Json => "JSON",
        Kind::String => "text",
        Kind::Bytes => "binary",
    };
    let found = found.as_str();
    let needed = needed.as_str();

    let detail = format!(
        "the record is of kind {found}, and this request needs the kind {needed}; if its value is {form}, write it again by PUT with \
         KV-Kind: {needed}"
    );
    Failure::new(Code::KindMismatch, detail)
}

/// The body of a `PATCH` is a new value of another kind than the record. For a JSON record, the caller often meant a merge patch.
pub fn new_value_of_other_kind(found: Kind) -> Failure {
    let merge = if found == Kind::Json {
        "to change some fields, send Content-Type: application/merge-patch+json; "
    } else {
        ""
    };
    let found = found.as_str();

    let detail = format!(
        "the record is of kind {found}, and the new value is of another kind; {merge}to replace the value, send KV-Kind: {found}; to \
         change the kind, use PUT"
    );
    Failure::new(Code::KindMismatch, detail)
}

/// A batch or a transaction exceeds one of the tenant's limits.
pub fn batch_too_large(unit: &str, limit: u64) -> Failure {
    with_limit(
        Code::BatchTooLarge,
        limit,
        format!("one request may have at most {limit} {unit}; split it into several"),
    )
}

pub fn key_exists(current: u64) -> Failure {
    let detail = format!("the record already exists, at revision {current}; use PUT to overwrite it");
    let Failure(mut problem) = Failure::new(Code::KeyExists, detail);
    problem.current_revision = Some(current);
    Failure(problem)
}

pub fn precondition_failed(current: u64) -> Failure {
    let detail = match current {
        0 => "the condition does not hold: the record is absent".to_owned(),
        _ => format!("the condition does not hold: the record has revision {current}; read it again and decide again"),
    };
    let Failure(mut problem) = Failure::new(Code::PreconditionFailed, detail);
    problem.current_revision = Some(current);
    Failure(problem)
}

pub(crate) fn rate_limited(exceeded: RateExceeded) -> Failure {
    Failure::new(Code::RateLimited, exceeded.to_string())
}

pub fn key_not_found() -> Failure {
    Failure::new(Code::KeyNotFound, "there is no such key, or it has expired")
}

/// The tenant is at its quota and may have expired records, but this request could not find or sweep them within its limits.
pub fn sweep_incomplete() -> Failure {
    Failure::new(
        Code::Overloaded,
        "the tenant is at its quota, and too many records have expired at once to find and remove the tenant's own in time; try again",
    )
}

/// Marks a failure that occurred before the write was proposed, or after it was rejected.
pub(super) fn not_applied(failure: Failure) -> Failure {
    failure.outcome(Outcome::NotApplied)
}

/// Distinguishes [`moving`] from other causes of `overloaded`.
const MOVING_POINTER: &str = "tenant";

/// A move has frozen the tenant or taken it away.
pub fn moving() -> Failure {
    let detail = "the tenant is moving to another shard, or has just been removed from this one; try again";
    not_applied(Failure::new(Code::Overloaded, detail).pointer(MOVING_POINTER))
}

/// Whether a request has failed with [`moving`] before it had any effect, so that it can be routed again.
pub fn is_moving(problem: &Problem) -> bool {
    problem.code == Code::Overloaded && problem.pointer.as_deref() == Some(MOVING_POINTER) && problem.outcome != Some(Outcome::Unknown)
}

/// Whether the leader has refused a write because its admission is outdated. Nothing was applied.
pub fn is_access_changed(problem: &Problem) -> bool {
    problem.code == Code::Overloaded && problem.pointer.as_deref() == Some(ACCESS_CHANGED_POINTER)
}

/// Converts the state machine's refusal of a command on records.
pub fn refusal(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::TenantUnknown => Failure::new(
            Code::TokenInvalid,
            "the token is no longer accepted: its tenant was removed; read the token from the Secret again",
        ),
        Refusal::TenantRestored => not_applied(Failure::new(
            Code::Overloaded,
            "a restore replaced the tenant's records during this request; try again",
        )),
        Refusal::TenantMoving => moving(),
        Refusal::TenantSuspended => Failure::new(
            Code::TenantSuspended,
            "the tenant is suspended by its Tenant or by its cluster: see the Tenant's status, or its entry in --tenants",
        ),
        Refusal::TenantReadOnly => Failure::new(
            Code::TenantReadOnly,
            "the tenant is read-only by spec.access of its Tenant, or by an override or maintenance.readOnly of its cluster",
        ),
        Refusal::KeyTooLong { limit } => {
            let bytes = kvfleet_api::tenant::bounds::key_bytes(limit);
            let detail = format!("the key is too long: at most {limit} characters, and never over {bytes} bytes of UTF-8");
            with_limit(Code::InvalidKey, limit.into(), detail)
        }
        Refusal::ValueTooLarge { limit } => value_too_large(limit),
        Refusal::MetadataTooLarge { limit } => {
            let detail = format!("names and values of all KV-Meta- headers may have at most {limit} bytes together");
            with_limit(Code::InvalidParameter, limit, detail).pointer("KV-Meta-")
        }
        Refusal::StorageQuotaExceeded { limit, used, required, .. } => {
            let detail = format!(
                "the write would bring the tenant from {used} to {required} bytes, above its quota of {limit}; delete something or raise spec.quota.storage"
            );
            with_limit(Code::StorageQuotaExceeded, limit, detail)
        }
        Refusal::KeyCountExceeded { limit, .. } => {
            let detail = format!("the tenant has reached its quota of {limit} keys; delete some or raise spec.quota.keys");
            with_limit(Code::KeyCountExceeded, limit, detail)
        }
        Refusal::TtlAboveMaximum { limit_ms } => {
            let detail = format!("the TTL may be at most {limit_ms} ms, and a record must expire if the tenant has a ttl.max");
            with_limit(Code::InvalidTtl, limit_ms, detail)
        }
        Refusal::TtlTooShort => {
            let detail = "the TTL must be at least one second, and an expiry time at least one second ahead; 0 means no expiry";
            with_limit(Code::InvalidTtl, 1_000, detail)
        }
        Refusal::PreconditionFailed { current } => precondition_failed(current),
        Refusal::KeyNotFound => key_not_found(),
        Refusal::KindMismatch { found } => {
            let detail = format!(
                "the record is of kind {}, and this request needs another kind: counter for add, list for push and pop, and the kind of \
                 the new value for update; to change the kind, write the value again by PUT with KV-Kind",
                found.as_str()
            );
            Failure::new(Code::KindMismatch, detail)
        }
        Refusal::OutOfBounds { value } => {
            let detail = format!("the counter is {value}, and the result would be outside the given bounds or the 64-bit range");
            Failure::new(Code::OutOfBounds, detail)
        }
        Refusal::ListTooLong { limit } => {
            let detail = format!("a list may have at most {limit} elements; remove some, or start another list");
            with_limit(Code::ValueTooLarge, limit, detail)
        }
        Refusal::NotAList => Failure::new(Code::InvalidBody, "a list is a JSON array of strings, with at most 100000 elements"),
        Refusal::WriteTooCostly { limit } => {
            let detail = format!(
                "one request may remove at most 10000 list elements, with 16 MiB of text, and write at most 32 MiB; this one exceeds \
                 {limit}: split it into several"
            );
            with_limit(Code::BatchTooLarge, limit, detail)
        }
        Refusal::TooManyOperations { limit } => {
            let detail = format!("one write has at most {limit} operations and checks");
            with_limit(Code::InvalidParameter, limit, detail)
        }
        Refusal::TooManyRangeDeletes { limit } => {
            let detail = format!("{limit} range deletes of this tenant are not finished; try again when one of them is");
            not_applied(with_limit(Code::Overloaded, limit, detail))
        }
        Refusal::RequestIdReused => {
            let detail = "a different request with this key was applied; to get its response, send it again unchanged. Use a new key only for a \
                 new request: a retry with a new key would apply it twice";
            Failure::new(Code::IdempotencyMismatch, detail).pointer("Idempotency-Key")
        }
        Refusal::SequenceOutdated { latest } => {
            let detail =
                format!("the request {latest} of this key was applied, so an earlier one is not; give a new request a higher sequence");
            Failure::new(Code::IdempotencyMismatch, detail).pointer("KV-Sequence")
        }
        Refusal::ResponseDropped => {
            let detail = "an earlier attempt of this request was applied, but its response was too large to store";
            outcome_unknown(Failure::new(Code::IdempotencyMismatch, detail).pointer("KV-Sequence"))
        }
        Refusal::TooManyRequestIds { limit } => {
            let detail = format!(
                "the tenant's stored idempotent requests and responses have reached the limit of {limit} bytes; try again when the \
                 oldest have expired. From feature level 11, requests with KV-Sequence need this space only once for each key"
            );
            not_applied(with_limit(Code::Overloaded, limit, detail))
        }
        Refusal::ResponseTooLarge { limit } => {
            let detail =
                format!("the response would exceed the {limit} bytes that can be stored for an Idempotency-Key; request less at once");
            with_limit(Code::BatchTooLarge, limit, detail)
        }
        Refusal::StaleTimestamp { stored_ms } => {
            let detail = format!(
                "a later write or deletion exists, with timestamp {stored_ms}, and the last writer wins; a write without a timestamp \
                 always counts as later"
            );
            let Failure(mut problem) = Failure::new(Code::StaleTimestamp, detail).pointer("timestamp");
            problem.current_timestamp = Some(stored_ms);
            Failure(problem)
        }
        Refusal::TimestampInFuture { now_ms } => {
            let detail = format!(
                "the timestamp is more than 5 s ahead of the cluster's clock, which reads {now_ms} (Unix milliseconds): check the unit, \
                 then the client's clock"
            );
            Failure::new(Code::TimestampInFuture, detail).pointer("timestamp")
        }
        Refusal::TooManyTombstones { limit } => {
            let detail = format!(
                "the tenant has {limit} bytes of tombstones, and the oldest are being removed; try again, or delete fewer records at once"
            );
            not_applied(with_limit(Code::Overloaded, limit, detail))
        }
        Refusal::TenantLocked => not_applied(Failure::new(
            Code::Overloaded,
            "the request has waited too long for a large Redis command, transaction or script; try again",
        )),
        Refusal::DamagedCollection => {
            let detail =
                "the stored collection is damaged: a page is missing or malformed; delete the key, or restore the tenant from a backup";
            let Failure(mut problem) = not_applied(Failure::new(Code::Internal, detail));
            problem.retryable = false;
            Failure(problem)
        }
        Refusal::TooManyPages { limit } => {
            let detail = format!("one write may change at most {limit} pages of large collections; change fewer elements at once");
            with_limit(Code::BatchTooLarge, limit, detail)
        }
        Refusal::EntryFull => unexpected("a refusal that the leader handles"),
        Refusal::Account(_) => unexpected("a refusal of an account command"),
        Refusal::Transfer(_) => unexpected("a refusal of a transfer"),
        // Only admin commands get these refusals.
        Refusal::TenantNameTaken { .. } | Refusal::StaleGeneration { .. } | Refusal::UidMismatch | Refusal::LevelSkipped { .. } => {
            unexpected("a refusal of a tenant's configuration")
        }
    }
}

/// The token is missing, invalid or expired.
pub fn unauthenticated(error: AuthError) -> Failure {
    let code = match error {
        AuthError::Missing => Code::TokenMissing,
        AuthError::Invalid(_) | AuthError::UnknownIssuerKey => Code::TokenInvalid,
        AuthError::Expired => Code::TokenExpired,
        // The pointer tells a client that the parameter may help.
        AuthError::WrongPassword => return Failure::new(Code::TokenInvalid, error.to_string()).pointer("tenant"),
    };
    Failure::new(code, error.to_string())
}

/// The response does not match the command.
pub(super) fn unexpected_response(response: &Response) -> Failure {
    let found = match response {
        Response::None => "nothing",
        Response::Refused(_) => "a refusal",
        Response::Written { .. } | Response::NotWritten { .. } | Response::Otherwise { .. } => "the response of another write",
        Response::Swept { .. } => "the response of a sweep",
        Response::Tenant(_) | Response::TenantWithAccess { .. } | Response::TenantDeleted { .. } => "a tenant",
        Response::Settings(_) => "settings",
        Response::TokenSpent { .. } => "a join token",
        Response::Account(_) => "the response of an account command",
        Response::Transfers { .. } => "transfers",
        Response::Move(_) => "a move",
        Response::Level(_) => "a feature level",
        Response::RangeDeleted(_) => "the response of a range delete",
    };
    unexpected(found)
}

pub fn unexpected(found: &str) -> Failure {
    let detail = format!("the state machine responded with {found}; please report this");
    Failure::new(Code::Internal, detail).outcome(Outcome::Unknown)
}

/// A write with `ack=all` is committed, but not every voter has applied it. The problem includes the write's revision.
pub(super) fn ack_all_timeout(revision: u64, error: NotFullyApplied) -> Failure {
    let detail =
        format!("the write is committed: a majority has it, as revision {revision}; but {error}, and ack=all waits for every voter");
    let Failure(mut problem) = Failure::new(Code::DeadlineExceeded, detail).outcome(Outcome::Unknown);
    problem.current_revision = Some(revision);
    Failure(problem)
}

/// Marks a failure that occurred while confirming a committed write.
pub(super) fn outcome_unknown(failure: Failure) -> Failure {
    failure.outcome(Outcome::Unknown)
}

/// This member's state may be older than the reader accepts.
pub(super) fn too_stale(bound: Duration, age: Option<Duration>) -> Failure {
    let bound = bound.as_millis();
    let found = match age {
        Some(age) => format!("this member's data may be {} ms old", age.as_millis()),
        None => "this member does not know the age of its data".to_owned(),
    };
    Failure::new(
        Code::TooStale,
        format!("{found}, and max_staleness is {bound} ms; try again, try another member, or allow more"),
    )
}

/// The requested changes are no longer in the history.
pub(super) fn compacted(oldest: u64, what: &str) -> Failure {
    let detail = format!(
        "{what} are no longer complete here; the history starts after revision {oldest}. Read the records again (initial=true does it \
         in one request), and continue from there"
    );
    let Failure(mut problem) = Failure::new(Code::RevisionCompacted, detail);
    problem.oldest_revision = Some(oldest);
    Failure(problem)
}

/// A feed's tenant has left the shard, which keeps the history.
pub fn history_left_behind() -> Failure {
    let detail = "the tenant has moved to another shard, without its history. Read the records again (initial=true does it in one \
                  request), and continue from there";
    Failure::new(Code::RevisionCompacted, detail)
}

/// This member did not apply the reader's `min_revision` in time.
pub(super) fn revision_not_reached(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied} and did not reach min_revision {revision} before the deadline; try again or try \
             another member"
        ),
    )
}

/// The reader's `min_revision` is too far ahead to wait for.
pub(super) fn revision_too_far_ahead(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied}, and min_revision {revision} is too far ahead to wait for: check the number (a revision of \
             another cluster, perhaps), or try another member"
        ),
    )
}

/// This member has not yet applied the range delete with this revision.
pub(super) fn range_delete_not_applied(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied}, and the range delete has {revision}: try again or try another member, or check the address"
        ),
    )
}
