//! Renders a [`Problem`] as an `application/problem+json` response.
//!
//! It also maps the errors of `raft` and `storage` to problems, so that every port uses the same wording. Refusals of the state machine are mapped where
//! they occur.

use axum::{
    http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::{Code, Problem, error::Outcome};

use super::{sink::Sink, trace_id::new_trace_id};
use crate::{
    raft::{ProposeError, ReadError},
    storage::StoreError,
};

/// The error type of handlers. The trace id is added when the response is built.
#[derive(Debug)]
pub struct Failure(pub Box<Problem>);

impl From<Failure> for Box<Problem> {
    fn from(Failure(problem): Failure) -> Self {
        problem
    }
}

impl Failure {
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Failure(Box::new(Problem::new(code, detail, "")))
    }

    /// Sets the part of the request that is at fault.
    pub fn pointer(mut self, pointer: impl Into<String>) -> Self {
        self.0.pointer = Some(pointer.into());
        self
    }

    /// Sets the limit that was exceeded.
    pub fn limit(mut self, limit: u64) -> Self {
        self.0.limit = Some(limit);
        self
    }

    /// Sets whether the write may have been applied.
    pub fn outcome(mut self, outcome: Outcome) -> Self {
        self.0.outcome = Some(outcome);
        self
    }
}

/// Logs why the member failed, and returns a generic detail. The reason may name files or quote another member, so clients never see it.
fn internal_detail(reason: &str) -> String {
    tracing::error!(reason, "request failed because this member has failed");
    "this member has failed and will be restarted; retry, preferably on another member".to_owned()
}

/// Distinguishes [`ProposeError::AccessChanged`] from other causes of `overloaded`.
pub(crate) const ACCESS_CHANGED_POINTER: &str = "Authorization";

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
            ProposeError::AccessChanged => {
                let failure = Failure::new(Code::Overloaded, detail).pointer(ACCESS_CHANGED_POINTER);
                return failure.outcome(Outcome::NotApplied);
            }
            ProposeError::RateLimited(_) => (Code::RateLimited, Outcome::NotApplied),
            ProposeError::Failed(_) => (Code::Internal, Outcome::Unknown),
        };
        Failure::new(code, detail).outcome(outcome)
    }
}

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

/// Converts an error of a store read.
impl From<&StoreError> for Failure {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::Closed => Failure::new(Code::Draining, "the member is shutting down; try another one"),
            StoreError::NotCached => Failure::new(Code::Overloaded, error.to_string()),
            StoreError::Reopening => Failure::new(Code::NoLeader, error.to_string()),
            _ => {
                // Log the cause for administrators. A tenant can only retry.
                tracing::error!(%error, "a read of the store failed");
                Failure::new(Code::Internal, "the member cannot read its store; try again")
            }
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Failure::from(&error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        to_response(*self.0)
    }
}

/// Builds the response for a problem, and generates a trace id if it has none.
pub fn to_response(mut problem: Problem) -> Response {
    if problem.trace_id.is_empty() {
        problem.trace_id = new_trace_id();
    }
    // Both capacities suffice for a typical refusal, so that it needs no reallocation.
    let mut body = Vec::with_capacity(512);
    let mut headers = HeaderMap::with_capacity(12);
    body.put_json(&problem);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
    let mut response = Response::new(body.into());
    *response.status_mut() = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    *response.headers_mut() = headers;
    response
}

/// Fallback handler for an unknown path.
pub async fn route_not_found(uri: Uri) -> Failure {
    Failure::new(Code::RouteNotFound, format!("this port has nothing at {}", uri.path()))
}

/// Fallback handler for an unsupported method.
pub async fn method_not_allowed(method: Method, uri: Uri) -> Failure {
    let detail = format!(
        "{} does not support {method}; the `Allow` header lists the supported methods",
        uri.path()
    );
    Failure::new(Code::MethodNotAllowed, detail)
}

/// Gives axum's own error responses (oversized body, path that is not UTF-8) a problem document as their body.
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
