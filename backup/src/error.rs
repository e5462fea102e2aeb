//! The error type of the crate. Its reason decides the exit code, and becomes the reason of a condition.

use kvfleet_api::backup::Failure;
pub use kvfleet_api::backup::FailureReason as Reason;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error whose message names the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub reason: Reason,
    pub message: String,
    /// The name of the object that cannot be read.
    pub object: Option<String>,
}

impl Error {
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        let message = message.into();
        let object = None;
        Error { reason, message, object }
    }

    #[must_use]
    pub fn about(self, object: &str) -> Self {
        let object = Some(object.to_owned());
        Error { object, ..self }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Error::new(Reason::InvalidArgument, message)
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Error::new(Reason::Internal, message)
    }

    /// Reports a corrupt or missing object. `problem` continues a sentence that begins with the object's name.
    pub fn damaged(object: &str, problem: impl std::fmt::Display) -> Self {
        let message = format!("the object {object} {problem}; recover it from a copy of the repository, or choose another time");
        Error::new(Reason::Damaged, message).about(object)
    }

    pub fn into_failure(self, tenant: Option<&str>) -> Failure {
        Failure {
            tenant: tenant.map(str::to_owned),
            reason: self.reason,
            message: self.message,
        }
    }
}

/// Joins the messages of an error and its sources, without those that an earlier one already quotes.
pub fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
