//! The error type of the data client, and what each error implies for retries and for the outcome of a write.

use std::{error::Error as StdError, fmt, io, iter};

use kvfleet_api::{Code, Problem, error::Outcome};
use reqwest::{RequestBuilder, Response};

use crate::tls::TlsError;

/// Appended to an error message if the outcome of a write is unknown.
const OUTCOME_HINT: &str = "; a write may have taken effect: read before you repeat it";
const UNTRUSTED_HINT: &str = ": its certificate cannot be verified; check the endpoint, and the CA in ca.crt or KVFLEET_CA";
const PROXY_LIMIT_HINT: &str = "a proxy refused the size of the body; raise its limit (nginx: client_max_body_size), or send less at once";

/// Error of a request to the data port.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The endpoint is not a tenant URL, or has another scheme or tenant than the first one of its list.
    #[error("endpoint `{0}` is not a URL like http://prod.storage.svc:8080/api/v1/tenants/acme; all need the same scheme and tenant")]
    Endpoint(String),
    /// The server rejected the request.
    #[error("{} ({}){}", .0.detail, .0.code_text(), outcome_hint(.0))]
    Refused(Box<Problem>),
    /// The response does not conform to the kvfleet API. It may come from a proxy.
    #[error("unexpected response {status}: {body}")]
    Unexpected {
        /// The HTTP status.
        status: u16,
        /// The beginning of the body.
        body: String,
    },
    /// A streamed response ended early.
    #[error("the response was interrupted before its end")]
    BrokenOff,
    /// The connection was silent for too long.
    #[error("the server did not respond in time{OUTCOME_HINT}")]
    TimedOut,
    /// A read failed without a refusal by the server. Nothing was written.
    #[error(transparent)]
    Read(ReadError),
    /// TLS cannot be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The connection failed; a write may or may not have taken effect, unless the connection was never made.
    #[error("the request to the server failed{}", transport_hint(.0))]
    Transport(#[from] reqwest::Error),
}

/// The error of a read, without the warning about the outcome of a write.
#[derive(Debug)]
pub struct ReadError(pub Box<Error>);

impl fmt::Display for ReadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0.to_string().trim_end_matches(OUTCOME_HINT))
    }
}

impl std::error::Error for ReadError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}

impl Error {
    /// Whether the same request may succeed if it is retried. A retried write may take effect twice, unless [`Error::outcome`] is
    /// [`Outcome::NotApplied`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Error::Endpoint(_) | Error::Tls(_) => false,
            Error::Refused(problem) => problem.retryable,
            Error::Unexpected { status, .. } => *status >= 500,
            Error::Transport(_) | Error::BrokenOff | Error::TimedOut => true,
            Error::Read(ReadError(error)) => error.is_retryable(),
        }
    }

    /// Returns whether a write that failed with this error took effect.
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::Endpoint(_) | Error::Tls(_) | Error::Read(_) => Outcome::NotApplied,
            Error::Refused(problem) if problem.status < 500 => Outcome::NotApplied,
            Error::Refused(problem) => problem.outcome.unwrap_or(Outcome::Unknown),
            Error::Unexpected { status: 300..500, .. } => Outcome::NotApplied,
            Error::Unexpected { .. } => Outcome::Unknown,
            Error::Transport(error) if never_sent(error) => Outcome::NotApplied,
            Error::Transport(_) | Error::BrokenOff | Error::TimedOut => Outcome::Unknown,
        }
    }

    /// Converts the error of a request that changes nothing, so that its outcome is not unknown.
    pub(super) fn of_read(mut self) -> Self {
        if self.outcome() == Outcome::NotApplied {
            return self;
        }
        let Error::Refused(problem) = &mut self else {
            return Error::Read(ReadError(Box::new(self)));
        };
        problem.outcome = Some(Outcome::NotApplied);
        self
    }

    pub(super) fn is_untrusted(&self) -> bool {
        matches!(self, Error::Transport(error) if is_untrusted(error))
    }

    pub(super) fn has_code(&self, code: Code) -> bool {
        matches!(self, Error::Refused(problem) if problem.code == code)
    }

    /// Whether the server rejected the request's token, as opposed to a password in its body.
    pub(super) fn is_token_rejected(&self) -> bool {
        match self {
            Error::Refused(problem) => problem.status == 401 && problem.code != Code::LoginFailed,
            // The response to a HEAD request has no problem document.
            Error::Unexpected { status, .. } => *status == 401,
            _ => false,
        }
    }

    /// Whether a read that failed with this error may succeed soon.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Error::Endpoint(_) | Error::Tls(_) => false,
            Error::Refused(problem) => matches!(problem.status, 429 | 503 | 504),
            Error::Unexpected { status, .. } => matches!(status, 429 | 502..=504),
            Error::Transport(error) => !error.is_builder(),
            Error::BrokenOff | Error::TimedOut => true,
            Error::Read(ReadError(error)) => error.is_transient(),
        }
    }
}

/// Returns the TLS error that has caused `error`.
pub fn tls_error<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a rustls::Error> {
    // The source of an `io::Error` is not the error that it wraps, but that error's source.
    let mut causes = iter::successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        Some(wrapper) => Some(wrapper.get_ref()?),
        None => error.source(),
    });
    causes.find_map(|cause| cause.downcast_ref())
}

fn is_untrusted(error: &reqwest::Error) -> bool {
    matches!(tls_error(error), Some(rustls::Error::InvalidCertificate(_)))
}

fn transport_hint(error: &reqwest::Error) -> &'static str {
    if is_untrusted(error) {
        UNTRUSTED_HINT
    } else if never_sent(error) {
        ""
    } else {
        OUTCOME_HINT
    }
}

/// Sends a request once, and converts an error status into an error.
pub async fn send(request: RequestBuilder) -> Result<Response, Error> {
    require_success(request.send().await?).await
}

/// Like [`require_success`], and explains the 413 of a proxy.
pub(super) async fn check_status(response: Response) -> Result<Response, Error> {
    require_success(response).await.map_err(|error| match error {
        Error::Unexpected { status: 413, .. } => unexpected(413, PROXY_LIMIT_HINT.as_bytes()),
        error => error,
    })
}

/// Returns a successful response unchanged, and converts any other into an error.
pub async fn require_success(response: Response) -> Result<Response, Error> {
    if response.status().is_success() {
        return Ok(response);
    }
    let status = response.status().as_u16();
    let body = response.bytes().await?;
    Err(match serde_json::from_slice::<Problem>(&body) {
        Ok(problem) => Error::Refused(Box::new(problem)),
        Err(_) => unexpected(status, &body),
    })
}

/// Quotes the beginning of a body that does not conform to the API.
pub(super) fn unexpected(status: u16, body: &[u8]) -> Error {
    let body = String::from_utf8_lossy(body).chars().take(200).collect();
    Error::Unexpected { status, body }
}

fn never_sent(error: &reqwest::Error) -> bool {
    error.is_connect() || error.is_builder()
}

/// Returns no hint if the write had no effect, or if it is committed and only waits for lagging members.
fn outcome_hint(problem: &Problem) -> &'static str {
    match (problem.outcome, problem.current_revision) {
        (Some(Outcome::Unknown), None) => OUTCOME_HINT,
        _ => "",
    }
}
