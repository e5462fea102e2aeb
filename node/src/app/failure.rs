//! Refusals and failures as problems, in one place so that the same reason has the same words wherever it is met. In: what `state`,
//! `raft` or `storage` said. Out: a problem without a trace id, which the port adds.

use std::time::Duration;

use kvfleet_api::{Code, error::Outcome};

use crate::{
    limits::rate::RateExceeded,
    protocol::problem::Failure,
    raft::NotFullyApplied,
    state::{Refusal, Response},
    storage::StoreError,
};

fn with_limit(code: Code, limit: u64, detail: impl Into<String>) -> Failure {
    Failure::new(code, detail).limit(limit)
}

/// The body was, or would be, longer than the tenant allows.
pub(crate) fn value_too_large(limit: u64) -> Failure {
    with_limit(Code::ValueTooLarge, limit, format!("the value may have at most {limit} bytes"))
}

/// A batch or a transaction has more of something than the tenant's limit.
pub(crate) fn batch_too_large(unit: &str, limit: u64) -> Failure {
    with_limit(
        Code::BatchTooLarge,
        limit,
        format!("one call may have at most {limit} {unit}; make several"),
    )
}

/// What was to be made is there already.
pub(crate) fn key_exists(current: u64) -> Failure {
    let detail = format!("there is such a record already, of revision {current}; PUT writes whatever is there");
    let Failure(mut problem) = Failure::new(Code::KeyExists, detail);
    problem.current_revision = Some(current);
    Failure(problem)
}

pub(crate) fn precondition_failed(current: u64) -> Failure {
    let detail = match current {
        0 => "the condition does not hold: the record is absent".to_owned(),
        _ => format!("the condition does not hold: the record has revision {current}; read it again and decide again"),
    };
    let Failure(mut problem) = Failure::new(Code::PreconditionFailed, detail);
    problem.current_revision = Some(current);
    Failure(problem)
}

/// The tenant's requests come faster than they may.
pub(crate) fn rate_limited(exceeded: RateExceeded) -> Failure {
    Failure::new(Code::RateLimited, exceeded.to_string())
}

pub(crate) fn key_not_found() -> Failure {
    Failure::new(Code::KeyNotFound, "there is no such key, or it has expired")
}

/// A tenant at its quota may have expired records, and they have not been found or swept within the bounds of one request.
pub(crate) fn sweep_incomplete() -> Failure {
    Failure::new(
        Code::Overloaded,
        "the tenant is at its quota, and so many records have expired at once that its own have not been found among them yet; try again",
    )
}

/// What failed before the write itself was proposed, or after it was refused.
pub(super) fn not_applied(failure: Failure) -> Failure {
    failure.outcome(Outcome::NotApplied)
}

/// The state machine's word on a record.
pub(crate) fn refusal(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::TenantUnknown => Failure::new(
            Code::TokenInvalid,
            "the token is no longer accepted: its tenant has gone; read the token from the Secret again",
        ),
        Refusal::TenantSuspended => Failure::new(
            Code::TenantSuspended,
            "the tenant is suspended; its owner sets spec.access of the Tenant to end that",
        ),
        Refusal::TenantReadOnly => Failure::new(
            Code::TenantReadOnly,
            "the tenant takes no writes; its owner sets spec.access of the Tenant to ReadWrite to end that",
        ),
        Refusal::KeyTooLong { limit } => {
            let detail = format!("the key is too long: at most {limit} characters, and never over 2048 bytes of UTF-8");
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
            let detail = format!("the tenant has its {limit} keys already; delete some or raise spec.quota.keys");
            with_limit(Code::KeyCountExceeded, limit, detail)
        }
        Refusal::TtlAboveMaximum { limit_ms } => {
            let detail = format!("a record may live at most {limit_ms} ms here, and must expire where the tenant has a ttl.max");
            with_limit(Code::InvalidTtl, limit_ms, detail)
        }
        Refusal::TtlTooShort => {
            let detail = "a record lives at least one second, so its end must lie a second ahead; with 0 it never expires";
            with_limit(Code::InvalidTtl, 1_000, detail)
        }
        Refusal::PreconditionFailed { current } => precondition_failed(current),
        Refusal::KeyNotFound => key_not_found(),
        Refusal::KindMismatch { found } => {
            let detail = format!(
                "the record is of kind {}, and this call needs another kind; name the kind when you create it, or replace it by PUT with KV-Kind",
                found.as_str()
            );
            Failure::new(Code::KindMismatch, detail)
        }
        Refusal::OutOfBounds { value } => {
            let detail = format!("the counter has {value}, and would leave the bounds that it was given, or those of 64 bits");
            Failure::new(Code::OutOfBounds, detail)
        }
        Refusal::ListTooLong { limit } => {
            let detail = format!("a list may have at most {limit} elements here; take some off, or begin another");
            with_limit(Code::ValueTooLarge, limit, detail)
        }
        Refusal::NotAList => Failure::new(Code::InvalidBody, "a list is a JSON array of strings, with at most 100000 elements"),
        Refusal::WriteTooCostly { limit } => {
            let detail = format!(
                "one call takes at most 10000 elements off lists, with 16 MiB of text, and writes at most 32 MiB; this one exceeds {limit}: make several"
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
            let detail = "a different request with this key was applied; to get its answer, send it again unchanged. Use a new key only for a new \
                          request: a retry with a new key would apply it twice";
            Failure::new(Code::IdempotencyMismatch, detail).pointer("Idempotency-Key")
        }
        Refusal::TooManyRequestIds { limit } => {
            let detail = format!(
                "{limit} bytes of this tenant's requests and their answers are remembered, and no more are; try again when the oldest are forgotten, or \
                 send without Idempotency-Key"
            );
            not_applied(with_limit(Code::Overloaded, limit, detail))
        }
        Refusal::ResponseTooLarge { limit } => {
            let detail = format!(
                "the answer would be longer than the {limit} bytes that are remembered with an Idempotency-Key; ask for less at once"
            );
            with_limit(Code::BatchTooLarge, limit, detail)
        }
        Refusal::StaleTimestamp { stored_ms } => {
            let detail = format!(
                "a later write or deletion is there, of timestamp {stored_ms}, and the last writer wins; a write without a timestamp always comes later"
            );
            let Failure(mut problem) = Failure::new(Code::StaleTimestamp, detail).pointer("timestamp");
            problem.current_timestamp = Some(stored_ms);
            Failure(problem)
        }
        Refusal::TimestampInFuture { now_ms } => {
            let detail = format!(
                "the timestamp is more than 5 s ahead of the cluster's clock, which says {now_ms} (Unix milliseconds): check the unit, then the client's clock"
            );
            Failure::new(Code::TimestampInFuture, detail).pointer("timestamp")
        }
        Refusal::TooManyTombstones { limit } => {
            let detail = format!(
                "the tenant has {limit} bytes of tombstones, and the oldest are being removed; try again, or delete fewer records at once"
            );
            not_applied(with_limit(Code::Overloaded, limit, detail))
        }
        // Only commands of the admin port are refused like this.
        Refusal::TenantNameTaken { .. } | Refusal::StaleGeneration { .. } | Refusal::UidMismatch | Refusal::LevelSkipped { .. } => {
            unexpected("a refusal of a tenant's configuration")
        }
    }
}

/// An answer that does not belong to the command.
pub(super) fn unexpected_response(response: &Response) -> Failure {
    let found = match response {
        Response::None => "nothing",
        Response::Refused(_) => "a refusal",
        Response::Written { .. } | Response::NotWritten { .. } | Response::Otherwise { .. } => "the answer of another write",
        Response::Swept { .. } => "the answer of a sweep",
        Response::Tenant(_) | Response::TenantDeleted { .. } => "a tenant",
        Response::Settings(_) => "settings",
        Response::TokenSpent { .. } => "a join token",
        Response::Level(_) => "a feature level",
        Response::RangeDeleted(_) => "the answer of a range delete",
    };
    unexpected(found)
}

pub(crate) fn unexpected(found: &str) -> Failure {
    let detail = format!("the state machine answered with {found}; please report this");
    Failure::new(Code::Internal, detail).outcome(Outcome::Unknown)
}

/// A majority has the write, and not every voter. What was asked for was not reached, and what was reached is named.
pub(super) fn ack_all_timeout(revision: u64, error: NotFullyApplied) -> Failure {
    let detail = format!("the write stands: a majority has it, as revision {revision}; but {error}, and ack=all waits for every one");
    let Failure(mut problem) = Failure::new(Code::DeadlineExceeded, detail).outcome(Outcome::Unknown);
    problem.current_revision = Some(revision);
    Failure(problem)
}

/// The write was made, and then something failed that the caller wanted to know.
pub(super) fn outcome_unknown(failure: Failure) -> Failure {
    failure.outcome(Outcome::Unknown)
}

/// What this member has applied may be older than the reader takes.
pub(super) fn too_stale(bound: Duration, age: Option<Duration>) -> Failure {
    let bound = bound.as_millis();
    let found = match age {
        Some(age) => format!("what this member has may be {} ms old", age.as_millis()),
        None => "this member does not know how old what it has is".to_owned(),
    };
    Failure::new(
        Code::TooStale,
        format!("{found}, and max_staleness is {bound} ms; try again, try another member, or allow more"),
    )
}

/// Changes are asked for that are no longer kept.
pub(super) fn compacted(oldest: u64, what: &str) -> Failure {
    let detail = format!(
        "{what} are not all kept here any more; those after revision {oldest} are. Read the records again (initial=true does it in one call), and go \
         on from there"
    );
    let Failure(mut problem) = Failure::new(Code::RevisionCompacted, detail);
    problem.oldest_revision = Some(oldest);
    Failure(problem)
}

/// This member has not applied the revision that the reader wants to see.
pub(super) fn revision_not_reached(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied} and not min_revision {revision} before the deadline; try again or try another member"
        ),
    )
}

/// The reader wants to see what is far from here.
pub(super) fn revision_too_far_ahead(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied}, and min_revision {revision} is too far ahead to wait for: check the number (a revision of \
             another cluster, perhaps), or try another member"
        ),
    )
}

/// This member has not come to a range delete.
pub(super) fn range_delete_not_applied(revision: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied}, and the range delete has {revision}: try again or try another member, or check the address"
        ),
    )
}

/// Rows that could not be read.
pub(super) fn store_error(error: &StoreError) -> Failure {
    match error {
        StoreError::Closed => Failure::new(Code::Draining, "the member is shutting down; try another one"),
        StoreError::Reopening => Failure::new(Code::NoLeader, error.to_string()),
        _ => {
            // What the disk said is for the cluster's operators; a tenant can only try again.
            tracing::error!(%error, "a read of the store failed");
            Failure::new(Code::Internal, "the member cannot read its store; try again")
        }
    }
}
