//! Decides whether a failed request is sent again, and what its caller may conclude if it is not. The decision uses no clock and no I/O.

use std::time::Duration;

use kvfleet_api::{Code, error::Outcome};
use kvfleet_sync::backoff::doubled;
use reqwest::{Response, header::RETRY_AFTER};

use super::{
    backoff::{MAX_DELAY, MIN_DELAY},
    error::Error,
};

/// The refusals that depend on the stored records. A member sends them only after it has looked up the idempotency key, so it would have
/// replayed an earlier attempt that was applied. Any other refusal may precede the lookup: a limit was lowered between the attempts, an
/// expiry time has passed, or the token has expired.
const VERDICTS: [Code; 10] = [
    Code::KeyExists,
    Code::KeyNotFound,
    Code::PreconditionFailed,
    Code::StaleTimestamp,
    Code::KindMismatch,
    Code::UnsupportedMediaType,
    Code::OutOfBounds,
    Code::Conflict,
    Code::KeyCountExceeded,
    Code::StorageQuotaExceeded,
];

/// The effect of a request that reaches the server twice, which decides whether it is safe to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A duplicate has no effect, and the caller need not know whether the request arrived.
    Read,
    /// A duplicate could be applied again, or undo another client's write in between.
    Write,
    /// A duplicate may be applied again, and writes the same data.
    Repeatable,
    /// A duplicate has no effect, because the server stores the response under the request's idempotency key.
    Idempotent,
}

/// The classification of one failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Whether the same request may succeed later.
    pub is_temporary: bool,
    /// Whether this attempt took effect, if it was a write.
    pub outcome: Outcome,
    /// Whether a member has found no earlier attempt under the request's idempotency key.
    pub is_verdict: bool,
    /// The server's `Retry-After`, or zero.
    pub retry_after: Duration,
}

impl Failure {
    /// A temporary failure before the request was sent.
    pub const UNSENT: Failure = Failure {
        is_temporary: true,
        outcome: Outcome::NotApplied,
        is_verdict: false,
        retry_after: Duration::ZERO,
    };

    /// Classifies an error. An error does not keep the [`retry_after`] of its response.
    pub fn new(error: &Error, retry_after: Duration) -> Self {
        let is_malformed = matches!(error, Error::Transport(error) if error.is_builder());
        Failure {
            is_temporary: (error.is_retryable() || error.is_transient()) && !is_malformed,
            outcome: error.outcome(),
            is_verdict: matches!(error, Error::Refused(problem) if VERDICTS.contains(&problem.code)),
            retry_after,
        }
    }
}

/// Returns the `Retry-After` of a response, or zero unless that is a number of seconds.
pub fn retry_after(response: &Response) -> Duration {
    let seconds = response
        .headers()
        .get(RETRY_AFTER)
        .and_then(|value| value.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(0))
}

/// The next step after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Send the request again after this delay.
    Wait(Duration),
    /// Report the last error. No attempt has taken effect, although one without a response may still be on its way.
    Fail,
    /// Report the last error whose outcome is unknown. That attempt may have taken effect, whatever the later ones returned.
    Unknown,
}

/// The failed attempts of one request.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    effect: Effect,
    delay: Duration,
    may_be_applied: bool,
}

impl Retry {
    /// Returns the state before the first attempt.
    pub fn new(effect: Effect) -> Self {
        Retry {
            effect,
            delay: MIN_DELAY,
            may_be_applied: false,
        }
    }

    /// Records a failed attempt. The next one must start within `remaining`.
    pub fn after(&mut self, failure: Failure, remaining: Duration) -> Decision {
        self.may_be_applied |= self.effect != Effect::Read && failure.outcome == Outcome::Unknown;

        let is_safe = self.effect != Effect::Write || !self.may_be_applied;
        let delay = self.delay.max(failure.retry_after);
        if failure.is_temporary && is_safe && delay < remaining {
            self.delay = doubled(delay, 1, MAX_DELAY);
            return Decision::Wait(delay);
        }

        let is_settled = self.effect == Effect::Idempotent && failure.is_verdict;
        if self.may_be_applied && !is_settled {
            Decision::Unknown
        } else {
            Decision::Fail
        }
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::Problem;

    use super::{
        Decision::{Fail, Unknown, Wait},
        Effect::{Idempotent, Read, Repeatable, Write},
        *,
    };

    const REMAINING: Duration = Duration::from_secs(10);

    fn refused(code: Code, retry_after_seconds: u64) -> Failure {
        let mut problem = Problem::new(code, "detail", "trace");
        problem.outcome = Some(Outcome::NotApplied);
        Failure::new(&Error::Refused(Box::new(problem)), Duration::from_secs(retry_after_seconds))
    }

    fn from_proxy(status: u16) -> Failure {
        let body = String::new();
        Failure::new(&Error::Unexpected { status, body }, Duration::ZERO)
    }

    #[test]
    fn decision_follows_from_the_effect_and_the_failures() {
        let wait = |ms| Wait(Duration::from_millis(ms));
        let lost = Failure::new(&Error::BrokenOff, Duration::ZERO);
        let no_leader = refused(Code::NoLeader, 0);
        let exists = refused(Code::KeyExists, 0);
        let too_late = refused(Code::RateLimited, REMAINING.as_secs());
        for (effect, failures, expected) in [
            (Read, &[lost][..], wait(50)),
            (Read, &[lost, no_leader, from_proxy(502)], wait(200)),
            (Read, &[lost; 7], wait(1_000)),
            (Read, &[refused(Code::DeadlineExceeded, 0)], wait(50)),
            (Read, &[refused(Code::RateLimited, 3)], wait(3_000)),
            (Read, &[refused(Code::RateLimited, 3), lost], wait(1_000)),
            (Read, &[lost, too_late], Fail),
            (Read, &[from_proxy(404)], Fail),
            (Write, &[no_leader], wait(50)),
            (Write, &[from_proxy(429)], wait(50)),
            (Write, &[too_late], Fail),
            (Write, &[exists], Fail),
            (Write, &[no_leader, lost], Unknown),
            (Write, &[from_proxy(502)], Unknown),
            (Repeatable, &[lost], wait(50)),
            (Repeatable, &[exists], Fail),
            (Repeatable, &[lost, exists], Unknown),
            (Idempotent, &[lost], wait(50)),
            (Idempotent, &[no_leader, too_late], Fail),
            (Idempotent, &[lost, no_leader, too_late], Unknown),
            (Idempotent, &[lost, exists], Fail),
            (Idempotent, &[lost, refused(Code::StorageQuotaExceeded, 0)], Fail),
            (Idempotent, &[lost, refused(Code::TokenExpired, 0)], Unknown),
            (Idempotent, &[lost, refused(Code::InvalidTtl, 0)], Unknown),
            (Idempotent, &[lost, refused(Code::ValueTooLarge, 0)], Unknown),
            (Idempotent, &[lost, from_proxy(409)], Unknown),
        ] {
            let mut retry = Retry::new(effect);
            let decisions: Vec<_> = failures.iter().map(|failure| retry.after(*failure, REMAINING)).collect();
            assert_eq!(decisions.last(), Some(&expected), "{effect:?} {failures:?}");
        }
    }
}
