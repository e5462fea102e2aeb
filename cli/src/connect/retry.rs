//! Requests to a tenant that are repeated while it is unavailable, for callers that need the response as the member sent it.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_client::data;
use reqwest::{Method, RequestBuilder, Response};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use super::{
    options::NO_TIMEOUT,
    tenant::{TenantConnection, send},
};
use crate::error::{Error, ErrorKind, Result};

const MIN_BACKOFF: Duration = Duration::from_millis(50);
/// The last attempt may outlast the deadline, so that its outcome is known.
const MIN_ATTEMPT: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Exponential backoff until a deadline.
pub struct Backoff {
    deadline: Instant,
    delay: Duration,
}

impl Backoff {
    pub fn new(timeout: Duration) -> Self {
        Backoff {
            deadline: Instant::now() + timeout,
            delay: MIN_BACKOFF,
        }
    }

    fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Waits before the next attempt. Returns `error` if it is not transient, or if too little time remains for an attempt.
    pub async fn wait(&mut self, error: Error) -> Result<()> {
        // A full disk or a missing feature level outlasts any timeout.
        let is_lasting = error.problem.as_ref().is_some_and(|problem| matches!(problem.status, 501 | 507));
        if error.kind != ErrorKind::Unavailable || is_lasting || self.delay * 2 >= self.remaining() {
            return Err(error);
        }
        tokio::time::sleep(self.delay).await;
        self.delay = (self.delay * 2).min(MAX_BACKOFF);
        Ok(())
    }
}

impl TenantConnection {
    /// Returns the body of a GET, within `--request-timeout`.
    pub async fn read(&self, resource: &str, query: &(impl Serialize + ?Sized)) -> Result<Bytes> {
        let attempt = async |request: RequestBuilder| Ok::<_, data::Error>(send(request.query(query)).await?.bytes().await?);
        self.retry(Method::GET, resource, attempt, Error::from).await
    }

    /// Like [`TenantConnection::read`], for a JSON document.
    pub async fn read_json<T: DeserializeOwned>(&self, resource: &str, query: &(impl Serialize + ?Sized)) -> Result<T> {
        parse_response(&self.read(resource, query).await?)
    }

    /// Sends a write within `--request-timeout`. It is repeated only if it certainly had no effect.
    pub async fn write(&self, method: Method, resource: &str, build: impl Fn(RequestBuilder) -> RequestBuilder) -> Result<Response> {
        let attempt = |request| send(build(request));
        self.retry(method, resource, attempt, Error::of_write).await
    }

    async fn retry<T, F>(
        &self,
        method: Method,
        resource: &str,
        attempt: impl Fn(RequestBuilder) -> F,
        convert: fn(data::Error) -> Error,
    ) -> Result<T>
    where
        F: Future<Output = std::result::Result<T, data::Error>>,
    {
        let mut backoff = Backoff::new(self.timeout());
        loop {
            let start = Instant::now();
            let limit = || match self.request_timeout() {
                NO_TIMEOUT => NO_TIMEOUT,
                _ => backoff.remaining().max(MIN_ATTEMPT),
            };
            let result = match self.request(method.clone(), resource).await {
                Ok(request) => attempt(request.timeout(limit())).await.map_err(convert),
                Err(error) => Err(error),
            };
            match result {
                // A write that the deadline cuts short has an unknown outcome, so a slow rejection is not repeated near it.
                Err(error) if method != Method::GET && start.elapsed() * 2 > backoff.remaining() => return Err(error),
                Err(error) => backoff.wait(error).await?,
                done => return done,
            }
        }
    }
}

/// Parses the JSON of a successful response.
pub fn parse_response<'a, T: serde::Deserialize<'a>>(json: &'a [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| Error::other(format!("the response is not from kvfleet ({error}); check the endpoint")))
}
