//! The errors of requests to members.

use std::net::SocketAddr;

use kvfleet_api::{Code, Problem};

use crate::error::{Error, Reason};

pub type RequestResult<T> = Result<T, RequestError>;

/// A failed request, with the member's problem document if it sent one.
#[derive(Clone, Debug)]
pub struct RequestError {
    pub error: Error,
    pub problem: Option<Box<Problem>>,
}

impl RequestError {
    /// Returns the pointer of a 409 `conflict`.
    pub fn conflict(&self) -> Option<&str> {
        let problem = self.problem.as_ref().filter(|problem| problem.code == Code::Conflict)?;
        problem.pointer.as_deref()
    }

    pub fn is_not_found(&self) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.status == 404)
    }

    /// Whether another member, or a later attempt, may serve the request.
    pub fn is_retryable(&self) -> bool {
        matches!(self.error.reason, Reason::ClusterUnavailable | Reason::LevelTooLow)
    }

    pub(super) fn unavailable(message: String) -> Self {
        Error::new(Reason::ClusterUnavailable, message).into()
    }

    pub(super) fn rejected(address: SocketAddr, problem: Problem) -> Self {
        let (reason, remedy) = match problem.code {
            Code::NotYetSupported => (Reason::LevelTooLow, "; upgrade all members, and stop holding the level"),
            Code::InsufficientStorage => (Reason::InsufficientSpace, "; enlarge the members' volumes, or delete data"),
            Code::ScopeMissing => (Reason::InvalidArgument, "; check --certs"),
            _ if problem.retryable => (Reason::ClusterUnavailable, "; check the state of the shard's members"),
            _ => (Reason::Internal, ""),
        };
        let detail = &problem.detail;
        let code = problem.code_text();
        RequestError {
            error: Error::new(
                reason,
                format!("the member at {address} rejected a request: {detail} ({code}){remedy}"),
            ),
            problem: Some(Box::new(problem)),
        }
    }
}

impl From<Error> for RequestError {
    fn from(error: Error) -> Self {
        RequestError { error, problem: None }
    }
}

impl From<RequestError> for Error {
    fn from(failed: RequestError) -> Self {
        failed.error
    }
}
