//! The scheme, host and port in a mounted Secret, which change with the cluster's TLS settings.

use std::{path::PathBuf, time::Duration};

use kvfleet_sync::locked::Locked;
use reqwest::{Request, Url};
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct SecretOrigin {
    directory: PathBuf,
    state: Locked<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The last valid endpoint.
    url: Option<Url>,
    read_at: Option<Instant>,
}

impl SecretOrigin {
    pub(super) fn new(directory: PathBuf) -> Self {
        SecretOrigin {
            directory,
            state: Locked::default(),
        }
    }

    /// Directs the request to the current origin. Its path, and so its tenant, stays.
    pub(super) async fn apply(&self, request: &mut Request) {
        if self.state.lock().read_at.is_none_or(|time| time.elapsed() >= POLL_INTERVAL) {
            let read = self.read().await;
            let mut state = self.state.lock();
            state.url = read.or(state.url.take());
            state.read_at = Some(Instant::now());
        }
        let own = request.url();
        let differs = |url: &&Url| (url.scheme(), url.authority()) != (own.scheme(), own.authority());
        if let Some(mut url) = self.state.lock().url.as_ref().filter(differs).cloned() {
            url.set_path(own.path());
            url.set_query(own.query());
            *request.url_mut() = url;
        }
    }

    async fn read(&self) -> Option<Url> {
        // Only the absence of the file selects plain HTTP, never a failure to read it.
        let bytes = match tokio::fs::read(self.directory.join("tlsEndpoint")).await {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => tokio::fs::read(self.directory.join("endpoint")).await,
            result => result,
        };
        let url = Url::parse(kvfleet_units::encoding::decode(&bytes.ok()?).ok()?.trim()).ok()?;
        url.path().starts_with(kvfleet_api::path::TENANTS).then_some(url)
    }
}
