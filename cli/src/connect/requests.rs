//! Reads and writes of a tenant, which are retried within `--request-timeout`.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_client::data::raw::Effect;
use reqwest::{Method, RequestBuilder, Response};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use super::{
    retry::{Attempts, fetch, parse_response, send},
    tenant::TenantConnection,
};
use crate::error::{Error, Result};

/// The last attempt may outlast the deadline, so that its outcome is known.
const MIN_ATTEMPT: Duration = Duration::from_secs(1);

impl TenantConnection {
    /// Returns the body of a GET.
    pub async fn read(&self, resource: &str, query: &(impl Serialize + ?Sized)) -> Result<Bytes> {
        let attempts = Attempts::new(Effect::Read, self.timeout());
        self.retry(attempts, Method::GET, resource, |request| fetch(request.query(query)))
            .await
    }

    /// Like [`TenantConnection::read`], for a JSON document.
    pub async fn read_json<T: DeserializeOwned>(&self, resource: &str, query: &(impl Serialize + ?Sized)) -> Result<T> {
        parse_response(&self.read(resource, query).await?)
    }

    /// Sends a write. It is repeated only if it certainly had no effect.
    pub async fn write(&self, method: Method, resource: &str, build: impl Fn(RequestBuilder) -> RequestBuilder) -> Result<Response> {
        let attempts = Attempts::new(Effect::Write, self.timeout());
        self.retry(attempts, method, resource, |request| send(build(request))).await
    }

    /// Repeats `attempt`, each time with a current token and the rest of `--request-timeout`.
    pub async fn retry<T, F>(&self, attempts: Attempts, method: Method, resource: &str, attempt: impl Fn(RequestBuilder) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let first = Instant::now();
        let attempt = || async {
            let request = self.request(method.clone(), resource).await;
            // The outcome of a failed refresh is not that of this request, which was not sent.
            let request = request.map_err(|error| Error { failure: None, ..error })?;
            let limit = self.request_timeout().saturating_sub(first.elapsed()).max(MIN_ATTEMPT);
            attempt(request.timeout(limit)).await
        };
        attempts.run(attempt).await
    }
}
