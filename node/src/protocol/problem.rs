//! Problem documents as HTTP answers, for the ports that the process itself serves (health, metrics, admin).
//!
//! In: a [`Problem`], or what `raft` says when a command or a read has no answer: the same words on every port. Out: an
//! `application/problem+json` answer with the problem's own status. Absent by design: refusals, which are described where they are met.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
};

use axum::{
    http::{HeaderValue, Method, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::{Code, Problem, error::Outcome};

use crate::raft::{ProposeError, ReadError};

/// Thirty-two hexadecimal digits, as W3C Trace Context names a trace.
pub fn new_trace_id() -> String {
    let mut id = String::with_capacity(32);
    push_random_hex(&mut id);
    push_random_hex(&mut id);
    id
}

/// Adds sixteen hexadecimal digits that no other call adds: a count, hashed with keys that the process drew at random. Asking the system for
/// randomness at each request would be a system call at each request.
pub fn push_random_hex(text: &mut String) {
    let digits = random_id();
    let digit = |shift: u32| char::from_digit((digits >> shift & 0xf) as u32, 16).unwrap_or('0');
    text.extend((0..64).step_by(4).rev().map(digit));
}

/// The same as a number.
pub fn random_id() -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    static NEXT: AtomicU64 = AtomicU64::new(0);
    KEY.hash_one(NEXT.fetch_add(1, Ordering::Relaxed))
}

/// A problem as the error of a handler. Its trace id is added where it is answered.
#[derive(Debug)]
pub struct Failure(pub Box<Problem>);

impl Failure {
    /// A problem of this code.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Failure(Box::new(Problem::new(code, detail, "")))
    }

    /// With the part of the request that is at fault.
    pub fn pointer(mut self, pointer: impl Into<String>) -> Self {
        self.0.pointer = Some(pointer.into());
        self
    }

    /// With the limit that was exceeded.
    pub fn limit(mut self, limit: u64) -> Self {
        self.0.limit = Some(limit);
        self
    }

    /// With what became of the write.
    pub fn outcome(mut self, outcome: Outcome) -> Self {
        self.0.outcome = Some(outcome);
        self
    }
}

/// What a caller hears of a member that cannot go on. Why is for the log: it may name files, or quote what another member sent.
fn internal_detail(reason: &str) -> String {
    tracing::error!(reason, "a request failed with this member");
    "this member has failed, and will be started again; try again: another member usually answers".to_owned()
}

/// A command that has no answer.
impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        let detail = match &error {
            ProposeError::Failed(reason) => internal_detail(reason),
            _ => error.to_string(),
        };
        let (code, outcome) = match error {
            ProposeError::NoLeader { outcome } => (Code::NoLeader, outcome),
            ProposeError::Deadline { outcome } => (Code::DeadlineExceeded, outcome),
            ProposeError::Draining => (Code::Draining, Outcome::NotApplied),
            ProposeError::TooLarge => (Code::ValueTooLarge, Outcome::NotApplied),
            ProposeError::NoSpace => (Code::InsufficientStorage, Outcome::NotApplied),
            ProposeError::NotYetSupported { .. } => (Code::NotYetSupported, Outcome::NotApplied),
            ProposeError::Overloaded => (Code::Overloaded, Outcome::NotApplied),
            ProposeError::RateLimited(_) => (Code::RateLimited, Outcome::NotApplied),
            ProposeError::Failed(_) => (Code::Internal, Outcome::Unknown),
        };
        Failure::new(code, detail).outcome(outcome)
    }
}

/// A read that could not be made.
impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        let code = match &error {
            ReadError::NoLeader | ReadError::NotReady => Code::NoLeader,
            ReadError::Deadline => Code::DeadlineExceeded,
            ReadError::RateLimited(_) => Code::RateLimited,
            ReadError::Draining => Code::Draining,
            ReadError::Failed(_) => Code::Internal,
        };
        let detail = match &error {
            ReadError::Failed(reason) => internal_detail(reason),
            _ => error.to_string(),
        };
        Failure::new(code, detail)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        to_response(*self.0)
    }
}

/// The answer that carries this problem, with a trace id of its own if it has none.
pub fn to_response(mut problem: Problem) -> Response {
    if problem.trace_id.is_empty() {
        problem.trace_id = new_trace_id();
    }
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body = serde_json::to_vec(&problem).unwrap_or_default();
    (
        status,
        [(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"))],
        body,
    )
        .into_response()
}

/// For a path that the port does not have.
pub async fn route_not_found(uri: Uri) -> Failure {
    Failure::new(Code::RouteNotFound, format!("this port has nothing at {}", uri.path()))
}

/// For a method that the path does not have.
pub async fn method_not_allowed(method: Method, uri: Uri) -> Failure {
    let detail = format!("{} does not take {method}; `Allow` names what it takes", uri.path());
    Failure::new(Code::MethodNotAllowed, detail)
}

/// Gives an error that axum itself answered (a body over its limit, a path that is no UTF-8) a problem for a body.
pub async fn ensure_problem_body(response: Response) -> Response {
    let status = response.status();
    let is_problem = response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind == "application/problem+json");
    if is_problem || !(status.is_client_error() || status.is_server_error()) {
        return response;
    }
    let code = match status {
        StatusCode::PAYLOAD_TOO_LARGE => Code::RequestTooLarge,
        status if status.is_server_error() => Code::Internal,
        _ => Code::InvalidParameter,
    };
    let mut problem = Problem::new(code, format!("the request cannot be read: {status}"), "");
    problem.status = status.as_u16();
    to_response(problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Level;

    #[test]
    fn unsupported_feature_reports_both_levels() {
        let Failure(problem) = Failure::from(ProposeError::NotYetSupported {
            needs: Level(3),
            level: Level(2),
        });
        assert_eq!((problem.status, problem.code), (501, Code::NotYetSupported));
        assert_eq!(problem.outcome, Some(Outcome::NotApplied));
        let expected = "needs feature level 3, and the shard is at level 2";
        assert!(problem.detail.contains(expected), "{}", problem.detail);
    }

    /// The reason may name files, or quote what another member sent.
    #[test]
    fn internal_reason_is_hidden_from_clients() {
        let Failure(problem) = Failure::from(ProposeError::Failed("cannot write /data/raft".to_owned()));
        assert_eq!((problem.status, problem.code), (500, Code::Internal));
        assert!(!problem.detail.contains("/data"), "{}", problem.detail);
    }
}
