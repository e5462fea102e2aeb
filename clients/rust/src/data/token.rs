//! The source of the bearer token that a client shares with its clones.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use kvfleet_sync::locked::Locked;
use tokio::time::Instant;

use super::{error::Error, session::Session};

/// Minimum time between two reads of a token file, unless the server rejects the token.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum TokenSource {
    /// An empty token sends no `Authorization` header.
    Fixed(Arc<str>),
    File(TokenFile),
    Session(Arc<Session>),
}

impl TokenSource {
    pub(super) fn fixed(token: &str) -> Self {
        TokenSource::Fixed(token.trim().into())
    }

    /// Returns the latest known token.
    pub(super) fn current(&self) -> Arc<str> {
        match self {
            TokenSource::Fixed(token) => Arc::clone(token),
            TokenSource::File(file) => Arc::clone(&file.state.lock().token),
            TokenSource::Session(session) => session.access_token(),
        }
    }

    /// Returns the token for a request, after renewing it if that is due.
    pub(super) async fn for_request(&self) -> Result<Arc<str>, Error> {
        match self {
            TokenSource::File(file) if file.take_poll() => file.reload().await,
            TokenSource::Session(session) => session.refresh_if_due().await?,
            TokenSource::Fixed(_) | TokenSource::File(_) => {}
        }
        Ok(self.current())
    }

    /// Returns a token that differs from `stale`, if the source has one.
    pub(super) async fn renew(&self, stale: &str) -> Result<Option<Arc<str>>, Error> {
        match self {
            TokenSource::Fixed(_) => {}
            TokenSource::File(file) => file.reload().await,
            TokenSource::Session(session) => session.refresh(stale).await?,
        }
        Ok(Some(self.current()).filter(|token| **token != *stale))
    }
}

/// Omits the token, so that it stays out of logs.
impl fmt::Debug for TokenSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TokenSource::Fixed(_) => formatter.write_str("Fixed"),
            TokenSource::File(file) => formatter.debug_tuple("File").field(&file.path).finish(),
            TokenSource::Session(_) => formatter.write_str("Session"),
        }
    }
}

pub(super) struct TokenFile {
    path: PathBuf,
    state: Locked<FileState>,
}

struct FileState {
    token: Arc<str>,
    /// `None` if the file is read only after a 401.
    next_poll: Option<Instant>,
}

impl TokenFile {
    pub(super) fn new(token: &str, path: PathBuf) -> Self {
        let token = token.trim().into();
        TokenFile {
            path,
            state: Locked::new(FileState { token, next_poll: None }),
        }
    }

    /// Also reads the file before requests, so that a rotated token is used before the old one expires.
    pub(super) fn polled(self) -> Self {
        self.state.lock().next_poll = Some(Instant::now() + POLL_INTERVAL);
        self
    }

    /// Returns whether a poll is due, and if so schedules the next one.
    fn take_poll(&self) -> bool {
        let mut state = self.state.lock();
        let now = Instant::now();
        let is_due = state.next_poll.is_some_and(|due| due <= now);
        if is_due {
            state.next_poll = Some(now + POLL_INTERVAL);
        }
        is_due
    }

    /// Keeps the last token if the file is missing, empty or not text, as it may be while it is replaced.
    async fn reload(&self) {
        if let Ok(bytes) = tokio::fs::read(&self.path).await
            && let Ok(text) = kvfleet_units::encoding::decode(&bytes)
            && !text.trim().is_empty()
        {
            self.state.lock().token = text.trim().into();
        }
    }
}
