//! Sends a request of an import, and repeats it while the tenant is unavailable.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use kvfleet_api::{Code, error::Outcome, header};
use kvfleet_client::data::{self, raw::Backoff};
use reqwest::{Method, RequestBuilder, header::CONTENT_TYPE};
use ring::rand::SystemRandom;
use serde::de::DeserializeOwned;

use crate::{
    connect::{TenantConnection, send},
    error::{Error, ErrorKind},
};

/// Sleeps before the next attempt. Returns false if no time is left for one, or on Ctrl-C.
pub async fn wait(backoff: &mut Backoff) -> bool {
    tokio::select! {
        biased;
        may_retry = backoff.wait() => may_retry,
        _ = tokio::signal::ctrl_c() => false,
    }
}

pub fn random_id() -> Result<String, Error> {
    let random = ring::rand::generate::<[u8; 16]>(&SystemRandom::new()).map_err(|_| Error::other("the system has no random source"))?;
    Ok(URL_SAFE_NO_PAD.encode(random.expose()))
}

/// A POST with a JSON body.
pub struct Request {
    resource: &'static str,
    query: Vec<(&'static str, String)>,
    body: Bytes,
    idempotency_key: Option<String>,
}

impl Request {
    /// Creates a request that has the same effect if it is applied twice.
    pub fn repeatable(resource: &'static str, body: String) -> Self {
        Request {
            resource,
            query: Vec::new(),
            body: body.into(),
            idempotency_key: None,
        }
    }

    /// Creates a request that is applied once, and whose retries get the first response.
    pub fn once(resource: &'static str, body: String) -> Result<Self, Error> {
        Ok(Request {
            idempotency_key: Some(random_id()?),
            ..Request::repeatable(resource, body)
        })
    }

    pub fn with_parameter(mut self, name: &'static str, value: &str) -> Self {
        self.query.push((name, value.to_owned()));
        self
    }

    /// Fails with [`ErrorKind::OutcomeUnknown`] if any attempt may have been applied.
    pub async fn send<T: DeserializeOwned>(&self, connection: &TenantConnection, backoff: &mut Backoff) -> Result<T, Error> {
        let mut may_be_applied = false;
        loop {
            // Built for each attempt, to get a current token.
            let (is_retryable, mut error) = match connection.request(Method::POST, self.resource).await {
                Err(error) => (error.kind == ErrorKind::Unavailable, error),
                Ok(request) => match self.attempt(request).await {
                    Ok(response) => return Ok(response),
                    Err(error) if is_verdict(&error) => return Err(error.into()),
                    Err(error) => {
                        may_be_applied |= error.outcome() == Outcome::Unknown;
                        (error.is_retryable(), error.into())
                    }
                },
            };
            if !is_retryable || !wait(backoff).await {
                if may_be_applied {
                    error.kind = ErrorKind::OutcomeUnknown;
                }
                return Err(error);
            }
        }
    }

    async fn attempt<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, data::Error> {
        let mut request = request
            .query(&self.query)
            .header(CONTENT_TYPE, "application/json")
            .body(self.body.clone());
        if let Some(key) = &self.idempotency_key {
            request = request.header(header::IDEMPOTENCY_KEY, key);
        }
        let response = send(request).await?;
        let status = response.status().as_u16();
        let body = response.bytes().await?;
        // A create has no response body.
        let json: &[u8] = if body.is_empty() { b"null" } else { &body };
        serde_json::from_slice(json).map_err(|error| data::Error::Unexpected {
            status,
            body: error.to_string(),
        })
    }
}

/// Whether the member rejected the write after it had looked up the idempotency key, which shows that no earlier attempt was applied.
fn is_verdict(error: &data::Error) -> bool {
    use Code::{KeyCountExceeded, KeyExists, StaleTimestamp, StorageQuotaExceeded};
    matches!(error, data::Error::Refused(problem) if [KeyExists, StaleTimestamp, KeyCountExceeded, StorageQuotaExceeded].contains(&problem.code))
}
