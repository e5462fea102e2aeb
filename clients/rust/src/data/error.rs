//! Why a call gave no answer, and what that says of a write.

use kvfleet_api::{Problem, error::Outcome};

use crate::tls::TlsError;

/// What a person must know before they repeat a write.
const OUTCOME_HINT: &str = "; a write may have taken effect: read before you repeat it";

/// Why a call gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The endpoint is not a URL of a tenant.
    #[error("endpoint `{0}` is not a URL like http://prod.storage.svc:8080/api/v1/tenants/acme")]
    Endpoint(String),
    /// The server refused.
    #[error("{} ({}){}", .0.detail, .0.code_text(), outcome_hint(.0))]
    Refused(Box<Problem>),
    /// An answer that is no kvfleet answer: a proxy's, perhaps.
    #[error("unexpected answer {status}: {body}")]
    Unexpected {
        /// The status.
        status: u16,
        /// The beginning of the body.
        body: String,
    },
    /// An answer that comes in parts ended before its last one, or did not go on.
    #[error("the answer broke off before its end")]
    BrokenOff,
    /// TLS cannot be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The connection failed; a write may or may not have taken effect, unless the connection was never made.
    #[error("the request to the server failed{}", if never_sent(.0) { "" } else { OUTCOME_HINT })]
    Transport(#[from] reqwest::Error),
}

impl Error {
    /// Whether the same call may succeed when it is made again. A write may then have taken effect twice, unless [`Error::outcome`] is
    /// [`Outcome::NotApplied`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Error::Endpoint(_) | Error::Tls(_) => false,
            Error::Refused(problem) => problem.retryable,
            Error::Unexpected { status, .. } => *status >= 500,
            Error::Transport(_) | Error::BrokenOff => true,
        }
    }

    /// Whether a write that failed in this way took effect.
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::Endpoint(_) | Error::Tls(_) => Outcome::NotApplied,
            Error::Refused(problem) if problem.status < 500 => Outcome::NotApplied,
            Error::Refused(problem) => problem.outcome.unwrap_or(Outcome::Unknown),
            Error::Unexpected { status: 300..500, .. } => Outcome::NotApplied,
            Error::Unexpected { .. } => Outcome::Unknown,
            Error::Transport(error) if never_sent(error) => Outcome::NotApplied,
            Error::Transport(_) | Error::BrokenOff => Outcome::Unknown,
        }
    }

    /// Whether the server has judged the change itself, and not only refused to look at it.
    pub(super) fn is_definitive(&self) -> bool {
        matches!(self, Error::Refused(problem) if !problem.retryable && !matches!(problem.status, 401 | 403))
    }

    /// Whether a read that failed in this way may find an answer soon.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Error::Endpoint(_) | Error::Tls(_) => false,
            Error::Refused(problem) => matches!(problem.status, 429 | 503),
            Error::Unexpected { status, .. } => matches!(status, 429 | 502..=504),
            Error::Transport(error) => !error.is_builder(),
            Error::BrokenOff => true,
        }
    }
}

fn never_sent(error: &reqwest::Error) -> bool {
    error.is_connect() || error.is_builder()
}

/// Without it, the write had no effect, or stands and waits for members that are late.
fn outcome_hint(problem: &Problem) -> &'static str {
    match (problem.outcome, problem.current_revision) {
        (Some(Outcome::Unknown), None) => OUTCOME_HINT,
        _ => "",
    }
}
