//! The endpoint in a mounted Secret, whose scheme, host and port change with the cluster's TLS settings.

use std::{path::PathBuf, time::Duration};

use kvfleet_sync::locked::Locked;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct SecretOrigin {
    directory: PathBuf,
    read_at: Locked<Option<Instant>>,
}

impl SecretOrigin {
    pub(super) fn new(directory: PathBuf) -> Self {
        SecretOrigin {
            directory,
            read_at: Locked::default(),
        }
    }

    /// Returns the list of endpoints if a read is due and succeeds.
    pub(super) async fn poll(&self) -> Option<String> {
        if self.read_at.lock().is_some_and(|time| time.elapsed() < POLL_INTERVAL) {
            return None;
        }

        // Only the absence of the file selects plain HTTP, never a failure to read it.
        let bytes = match tokio::fs::read(self.directory.join("tlsEndpoint")).await {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => tokio::fs::read(self.directory.join("endpoint")).await,
            result => result,
        };
        *self.read_at.lock() = Some(Instant::now());
        kvfleet_units::encoding::decode(&bytes.ok()?).ok()
    }
}
