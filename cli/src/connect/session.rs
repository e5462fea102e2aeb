//! The stored session of `login`, in `$XDG_STATE_HOME/kvfleet/sessions`.
//!
//! A refresh token works once, so processes refresh under a file lock. The access token also has a file of its own, from which a client
//! with a long stream reloads it.

use std::{
    env,
    fmt::Write as _,
    fs::{self, File},
    io::{self, Write as _},
    path::PathBuf,
    time::{Duration, SystemTime},
};

use kvfleet_api::account::{Secret, SessionTokens};
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct StoredSession {
    version: u32,
    access_token: Secret,
    refresh_token: Secret,
    /// Unix seconds.
    refresh_at: u64,
}

/// The files of the session with one tenant. They may not exist.
#[derive(Clone)]
pub(super) struct SessionFiles {
    directory: PathBuf,
    name: String,
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

impl SessionFiles {
    /// `target` identifies the server and the tenant, so that a token is sent to no other. Returns `None` without a home directory.
    pub(super) fn of(target: &str) -> Option<Self> {
        let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let state = state.or_else(|| Some(env::home_dir()?.join(".local/state")))?;
        let mut name = String::new();
        for byte in ring::digest::digest(&ring::digest::SHA256, target.as_bytes())
            .as_ref()
            .iter()
            .take(16)
        {
            let _ = write!(name, "{byte:02x}");
        }
        let directory = state.join("kvfleet/sessions");
        Some(SessionFiles { directory, name })
    }

    fn path(&self, extension: &str) -> PathBuf {
        self.directory.join(&self.name).with_extension(extension)
    }

    fn failed(&self, error: impl std::fmt::Display) -> Error {
        let path = self.path("json");
        Error::other(format!("cannot use the session file {}: {error}; log in again", path.display()))
    }

    pub(super) fn exists(&self) -> bool {
        self.path("json").exists()
    }

    pub(super) fn token_file(&self) -> PathBuf {
        self.path("token")
    }

    fn load(&self) -> Result<StoredSession> {
        let bytes = fs::read(self.path("json")).map_err(|error| self.failed(error))?;
        let session = serde_json::from_slice::<StoredSession>(&bytes).ok();
        let session = session.filter(|session| session.version == VERSION);
        session.ok_or_else(|| self.failed("it is damaged, or from a later release"))
    }

    /// The lock is held until the file is dropped.
    async fn lock(&self) -> Result<File> {
        let mut directories = fs::DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut directories, 0o700);
        let created = directories.recursive(true).create(&self.directory);
        let file = created.and_then(|()| File::create(self.path("lock")));
        let file = file.map_err(|error| self.failed(error))?;
        for _ in 0..1_500 {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(fs::TryLockError::WouldBlock) => tokio::time::sleep(Duration::from_millis(20)).await,
                Err(fs::TryLockError::Error(error)) => return Err(self.failed(error)),
            }
        }
        Err(Error::unavailable(
            "another process has locked the session for 30s; end it, or try again",
        ))
    }

    /// Replaces a file atomically. A temporary file has mode 0600.
    fn write(&self, extension: &str, bytes: &[u8]) -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(&self.directory)?;
        file.write_all(bytes)?;
        crate::atomic_file::persist(file, &self.path(extension))
    }

    fn store(&self, tokens: SessionTokens) -> Result<Secret> {
        let session = StoredSession {
            version: VERSION,
            refresh_at: now().saturating_add(tokens.expires_in / 3 * 2),
            access_token: tokens.access_token,
            refresh_token: tokens.refresh_token,
        };
        let json = serde_json::to_vec(&session).map_err(|error| self.failed(error))?;
        let written = self.write("json", &json);
        let written = written.and_then(|()| self.write("token", session.access_token.expose().as_bytes()));
        written.map_err(|error| self.failed(error))?;
        Ok(session.access_token)
    }

    /// Stores a session, and returns the refresh token of the previous one, if that was readable.
    pub(super) async fn replace(&self, tokens: SessionTokens) -> Result<Option<Secret>> {
        let _lock = self.lock().await?;
        let previous = self.load().ok();
        self.store(tokens)?;
        Ok(previous.map(|session| session.refresh_token))
    }

    /// Deletes the session, and returns its refresh token, if that was readable. The empty lock file stays, because others may wait on it.
    pub(super) async fn remove(&self) -> Result<Option<Secret>> {
        let _lock = self.lock().await?;
        let previous = self.load().ok();
        for extension in ["json", "token"] {
            match fs::remove_file(self.path(extension)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(self.failed(error)),
                _ => {}
            }
        }
        Ok(previous.map(|session| session.refresh_token))
    }

    /// Returns the access token. In the last third of its lifetime, `refresh` first exchanges the refresh token.
    pub(super) async fn access_token<F>(&self, refresh: impl FnOnce(Secret) -> F) -> Result<Secret>
    where
        F: Future<Output = Result<SessionTokens>>,
    {
        let session = self.load()?;
        if now() < session.refresh_at {
            return Ok(session.access_token);
        }
        let _lock = self.lock().await?;
        // Another process may have refreshed in the meantime.
        let session = self.load()?;
        if now() < session.refresh_at {
            return Ok(session.access_token);
        }
        match refresh(session.refresh_token).await {
            Ok(tokens) => self.store(tokens),
            // The files stay, so that the next command does not silently use the Secret's wider rights.
            Err(error) => Err(error.context("cannot refresh the session")),
        }
    }
}
