//! The bearer token that a client shares with its clones, reloaded from a file after a rotation.

use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, PoisonError, RwLock},
};

pub(super) struct Token {
    current: RwLock<Arc<str>>,
    file: Option<PathBuf>,
}

impl Token {
    pub(super) fn new(token: &str, file: Option<PathBuf>) -> Self {
        Token {
            current: RwLock::new(token.trim().into()),
            file,
        }
    }

    pub(super) fn current(&self) -> Arc<str> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Reloads the file, and returns its token if that differs from the rejected one.
    pub(super) async fn reload(&self, rejected: &str) -> Option<Arc<str>> {
        let bytes = tokio::fs::read(self.file.as_ref()?).await.ok()?;
        let text = kvfleet_units::encoding::decode(&bytes).ok()?;
        let token: Arc<str> = text.trim().into();
        if token.is_empty() || *token == *rejected {
            return None;
        }
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&token);
        Some(token)
    }
}

/// Omits the token, so that it stays out of logs.
impl fmt::Debug for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Token").field("file", &self.file).finish_non_exhaustive()
    }
}
