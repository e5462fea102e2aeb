//! The error of a command, and its exit code.

use std::{fmt::Display, io, time::Duration};

use kvfleet_api::{Code, Problem, error::Outcome};
use kvfleet_client::data::{self, raw::Failure};
use serde_json::{Value, json};

pub type Result<T> = std::result::Result<T, Error>;

/// The class of an error. Its value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The reader of stdout has gone. Nothing is reported.
    ClosedPipe = 0,
    Other = 1,
    Usage = 2,
    NotFound = 3,
    ConditionFailed = 4,
    Denied = 5,
    /// A server did not respond, and nothing was done.
    Unavailable = 6,
    /// A write may have taken effect.
    OutcomeUnknown = 7,
    /// The command has run to its end, and its result lacks the parts that the output names.
    Partial = 8,
}

impl ErrorKind {
    /// Classifies the HTTP status of a request that had no effect.
    pub fn of_status(status: u16) -> Self {
        match status {
            400 | 413..=415 | 422 => ErrorKind::Usage,
            401 | 403 | 407 => ErrorKind::Denied,
            404 => ErrorKind::NotFound,
            409 | 410 | 412 => ErrorKind::ConditionFailed,
            408 | 429 | 500.. => ErrorKind::Unavailable,
            _ => ErrorKind::Other,
        }
    }

    /// Returns the `code`, `title` and `status` of a problem document.
    fn describe(self) -> (&'static str, &'static str, u16) {
        match self {
            ErrorKind::ClosedPipe | ErrorKind::Other => ("failed", "The command failed", 500),
            ErrorKind::Usage => ("invalid-usage", "The input is invalid", 400),
            ErrorKind::NotFound => ("not-found", "It does not exist", 404),
            ErrorKind::ConditionFailed => ("condition-failed", "A condition does not hold", 412),
            ErrorKind::Denied => ("denied", "A permission is missing", 403),
            ErrorKind::Unavailable => ("unavailable", "A server is unavailable", 503),
            ErrorKind::OutcomeUnknown => ("outcome-unknown", "The outcome is unknown", 504),
            ErrorKind::Partial => ("partial", "The result is incomplete", 500),
        }
    }
}

/// An error for the user. The message names the cause and the remedy, and may contain text from users or servers.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: ErrorKind,
    pub message: String,
    /// The member's response, if it rejected the request.
    pub problem: Option<Box<Problem>>,
    /// Set if a request to a tenant has failed.
    pub failure: Option<Failure>,
}

impl Error {
    pub fn new(kind: ErrorKind, message: impl Display) -> Self {
        Error {
            kind,
            message: message.to_string(),
            problem: None,
            failure: None,
        }
    }

    pub fn other(message: impl Display) -> Self {
        Error::new(ErrorKind::Other, message)
    }

    pub fn usage(message: impl Display) -> Self {
        Error::new(ErrorKind::Usage, message)
    }

    pub fn not_found(message: impl Display) -> Self {
        Error::new(ErrorKind::NotFound, message)
    }

    /// An error for a state that does not allow the operation.
    pub fn conflict(message: impl Display) -> Self {
        Error::new(ErrorKind::ConditionFailed, message)
    }

    pub fn unavailable(message: impl Display) -> Self {
        Error::new(ErrorKind::Unavailable, message)
    }

    pub fn partial(message: impl Display) -> Self {
        Error::new(ErrorKind::Partial, message)
    }

    /// Converts the error of a write, which may have taken effect. The error of a read converts with `?`.
    pub fn of_write(error: impl Into<Error>) -> Self {
        let mut error: Error = error.into();
        if error.failure.is_some_and(|failure| failure.outcome == Outcome::Unknown) {
            error.kind = ErrorKind::OutcomeUnknown;
            error
                .message
                .push_str("; the write may have taken effect: read before you repeat it");
        }
        error
    }

    /// Converts the error of a request whose response had this `Retry-After`.
    pub fn of_request(error: &data::Error, retry_after: Duration) -> Self {
        let (kind, message) = match error {
            data::Error::Refused(problem) if problem.code == Code::RouteNotFound => (
                ErrorKind::Other,
                format!(
                    "{} (route-not-found); check that the endpoint is the data port of a current release",
                    problem.detail
                ),
            ),
            data::Error::Refused(problem) => (
                ErrorKind::of_status(problem.status),
                format!("{} ({})", in_command_terms(&problem.detail), problem.code_text()),
            ),
            data::Error::Endpoint(_) | data::Error::Tls(_) => (ErrorKind::Usage, chain(error)),
            // A proxy's 404 does not show that a key is absent.
            data::Error::Unexpected { status: 404, .. } => (ErrorKind::Other, chain(error)),
            data::Error::Unexpected { status, .. } => (ErrorKind::of_status(*status), chain(error)),
            data::Error::Read(read) => return Error::of_request(&read.0, retry_after),
            data::Error::TimedOut => (ErrorKind::Unavailable, "the request timed out".to_owned()),
            data::Error::BrokenOff => (ErrorKind::Unavailable, chain(error)),
            data::Error::Transport(error) => describe_transport(error),
        };
        Error {
            kind,
            message,
            failure: Some(Failure::new(error, retry_after)),
            problem: match error {
                data::Error::Refused(problem) => Some(problem.clone()),
                _ => None,
            },
        }
    }

    /// Whether a member rejected the request with this code.
    pub fn has_code(&self, code: Code) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.code == code)
    }

    /// Whether a member reported that the key does not exist. A missing Tenant, grant or Secret has the same kind.
    pub fn is_missing_key(&self) -> bool {
        self.has_code(Code::KeyNotFound)
    }

    /// Whether the record is a collection whose value does not fit a response.
    pub fn is_large_collection(&self) -> bool {
        self.has_code(Code::CollectionTooLarge)
    }

    /// Converts an error of writing to stdout.
    pub fn of_stdout(error: &io::Error) -> Self {
        let is_closed = error.kind() == io::ErrorKind::BrokenPipe;
        let kind = if is_closed { ErrorKind::ClosedPipe } else { ErrorKind::Other };
        Error::new(kind, format!("cannot write the output: {error}"))
    }

    /// Whether a member rejected the token, as opposed to a password or the token's permissions.
    pub fn is_unauthenticated(&self) -> bool {
        let is_about_token = |problem: &Problem| problem.status == 401 && problem.code != Code::LoginFailed;
        self.problem.as_deref().is_some_and(is_about_token)
    }

    /// Prefixes the message with what was being done.
    #[must_use]
    pub fn context(mut self, action: impl Display) -> Self {
        self.message = format!("{action}: {}", self.message);
        self
    }

    /// Returns the member's problem document, or one of the same shape. Its `detail` is the message.
    pub fn document(&self) -> Value {
        let (code, title, status) = self.kind.describe();
        let own = || json!({"type": "about:blank", "title": title, "status": status, "code": code, "retryable": status == 503});
        let mut document = self.problem.as_ref().map_or_else(own, |problem| json!(problem));
        if let Some(fields) = document.as_object_mut() {
            fields.insert("detail".to_owned(), self.message.as_str().into());
        }
        document
    }
}

impl From<data::Error> for Error {
    fn from(error: data::Error) -> Self {
        Error::of_request(&error, Duration::ZERO)
    }
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        data::Error::from(error).into()
    }
}

/// Replaces a member's advice for HTTP clients.
fn in_command_terms(detail: &str) -> String {
    let terms = [
        ("GET /api/v1/whoami shows", "`kubectl kv whoami` shows"),
        ("every key under `prefix`", "every key with this prefix"),
        ("send it with KV-Kind: string", "pass --type string"),
        ("by PUT with KV-Kind: counter", "with `kubectl kv put --type counter`"),
        ("by PUT with KV-Kind: list", "with `kubectl kv put --type list`"),
        ("by PUT with KV-Kind: json", "with `kubectl kv put --type json`"),
        ("by PUT with KV-Kind", "with `kubectl kv put --type`"),
        ("change that user with PATCH", "change that user with `kubectl kv user update`"),
    ];
    terms
        .iter()
        .fold(detail.to_owned(), |text, (http, command)| text.replace(http, command))
}

fn describe_transport(error: &reqwest::Error) -> (ErrorKind, String) {
    let server = error
        .url()
        .and_then(|url| Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?)));
    let server = server.unwrap_or_else(|| "the server".to_owned());
    let cause = root_cause(error);
    if cause.contains("certificate") || cause.contains("CA certificates") {
        let remedy = if cause.to_lowercase().contains("expired") {
            "renew the server's certificate, or correct this machine's clock"
        } else {
            "set --ca-file to the Secret's `ca.crt`, or `data-ca.crt` of `kvnode certs`, and use a host name that the certificate lists"
        };
        (ErrorKind::Other, format!("cannot verify {server}: {cause}; {remedy}"))
    } else if error.is_builder() {
        (ErrorKind::Usage, format!("cannot build the request: {cause}"))
    } else if error.is_connect() {
        (ErrorKind::Unavailable, format!("cannot connect to {server}: {cause}"))
    } else {
        (ErrorKind::Unavailable, format!("the request to {server} failed: {cause}"))
    }
}

/// Returns the message of the innermost source of an error.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    let innermost = std::iter::successors(error.source(), |error| error.source()).last();
    innermost.map_or_else(|| error.to_string(), ToString::to_string)
}

/// Joins the messages of an error and its sources, without those that are already quoted.
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |error| error.source()) {
        let message = source.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: Code, outcome: Option<Outcome>) -> data::Error {
        let mut problem = Problem::new(code, "detail", "trace");
        problem.outcome = outcome;
        data::Error::Refused(Box::new(problem))
    }

    #[test]
    fn write_is_unavailable_only_if_it_had_no_effect() {
        let kind = |outcome| Error::of_write(refused(Code::Internal, outcome)).kind;
        assert_eq!(kind(Some(Outcome::NotApplied)), ErrorKind::Unavailable);
        assert_eq!(kind(Some(Outcome::Unknown)), ErrorKind::OutcomeUnknown);
        assert_eq!(kind(None), ErrorKind::OutcomeUnknown);
        assert_eq!(Error::of_write(data::Error::BrokenOff).kind, ErrorKind::OutcomeUnknown);
        assert_eq!(Error::from(data::Error::BrokenOff).kind, ErrorKind::Unavailable);
    }

    #[test]
    fn not_found_of_a_proxy_is_not_a_missing_key() {
        let body = String::new();
        assert_eq!(Error::from(data::Error::Unexpected { status: 404, body }).kind, ErrorKind::Other);
        assert_eq!(Error::from(refused(Code::KeyNotFound, None)).kind, ErrorKind::NotFound);
    }
}
