//! Requests to a tenant that are repeated while it is unavailable, for callers that need the response as the member sent it.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_client::data::{
    self,
    raw::{Backoff, send},
};
use reqwest::{Method, RequestBuilder, Response};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use super::tenant::TenantConnection;
use crate::error::{Error, ErrorKind, Result};

/// The last attempt may outlast the deadline, so that its outcome is known.
const MIN_ATTEMPT: Duration = Duration::from_secs(1);
/// A retry after the cluster has dropped the idempotency key would be applied again. The default retention is 10 minutes.
const MAX_IDEMPOTENT_RETRY_TIME: Duration = Duration::from_secs(60);

/// The effect of a request, which decides when it is repeated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Read,
    /// Repeated only if it certainly had no effect.
    Write,
    /// A write with an idempotency key. Once an attempt may have taken effect, the result is either a response or an unknown outcome.
    Idempotent,
}

/// Waits before the next attempt. Returns `error` if it is not transient, or if too little time remains for an attempt.
pub async fn wait_to_retry(backoff: &mut Backoff, error: Error) -> Result<()> {
    // A full disk or a missing feature level outlasts any timeout.
    let is_lasting = error.problem.as_ref().is_some_and(|problem| matches!(problem.status, 501 | 507));
    let may_retry = error.kind == ErrorKind::Unavailable && !is_lasting && backoff.delay() * 2 < backoff.remaining();
    if may_retry && backoff.wait().await { Ok(()) } else { Err(error) }
}

impl TenantConnection {
    /// Returns the body of a GET, within `--request-timeout`.
    pub async fn read(&self, resource: &str, query: &(impl Serialize + ?Sized)) -> Result<Bytes> {
        let attempt = async |request: RequestBuilder| Ok::<_, data::Error>(send(request.query(query)).await?.bytes().await?);
        self.retry(Effect::Read, Method::GET, resource, attempt).await
    }

    /// Like [`TenantConnection::read`], for a JSON document.
    pub async fn read_json<T: DeserializeOwned>(&self, resource: &str, query: &(impl Serialize + ?Sized)) -> Result<T> {
        parse_response(&self.read(resource, query).await?)
    }

    /// Sends a write within `--request-timeout`. It is repeated only if it certainly had no effect.
    pub async fn write(&self, method: Method, resource: &str, build: impl Fn(RequestBuilder) -> RequestBuilder) -> Result<Response> {
        let attempt = |request| send(build(request));
        self.retry(Effect::Write, method, resource, attempt).await
    }

    /// Repeats `attempt` within `--request-timeout`, each time with a current token.
    pub async fn retry<T, F>(&self, effect: Effect, method: Method, resource: &str, attempt: impl Fn(RequestBuilder) -> F) -> Result<T>
    where
        F: Future<Output = std::result::Result<T, data::Error>>,
    {
        let mut backoff = Backoff::new(match effect {
            Effect::Idempotent => self.timeout().min(MAX_IDEMPOTENT_RETRY_TIME),
            Effect::Read | Effect::Write => self.timeout(),
        });
        let convert = if effect == Effect::Read { Error::from } else { Error::of_write };
        let first = Instant::now();
        let limit = || self.request_timeout().saturating_sub(first.elapsed()).max(MIN_ATTEMPT);
        let mut uncertain = None;
        loop {
            let start = Instant::now();
            let result = match self.request(method.clone(), resource).await {
                Ok(request) => attempt(request.timeout(limit())).await.map_err(convert),
                Err(error) => Err(error),
            };
            let Err(mut error) = result else { return result };
            // A write that the deadline cuts short has an unknown outcome, so a slow rejection is not repeated near it.
            if effect == Effect::Write && start.elapsed() * 2 > backoff.remaining() {
                return Err(error);
            }
            if effect == Effect::Idempotent && error.kind == ErrorKind::OutcomeUnknown {
                uncertain = Some(error.clone());
                error.kind = ErrorKind::Unavailable;
            }
            if let Err(last) = wait_to_retry(&mut backoff, error).await {
                return Err(uncertain.unwrap_or(last));
            }
        }
    }
}

/// Parses the JSON of a successful response.
pub fn parse_response<'a, T: serde::Deserialize<'a>>(json: &'a [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| Error::other(format!("the response is not from kvfleet ({error}); check the endpoint")))
}
