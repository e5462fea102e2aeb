//! Sends a request of an import, and repeats it while the tenant is unavailable.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_api::header;
use kvfleet_client::data;
use reqwest::{Method, RequestBuilder, header::CONTENT_TYPE};
use serde::de::DeserializeOwned;

use crate::{
    connect::{Attempts, Effect, TenantConnection, random_id, send},
    error::{Error, Result},
};

/// A POST with a JSON body.
pub struct Request {
    effect: Effect,
    resource: &'static str,
    query: Vec<(&'static str, String)>,
    body: Bytes,
    idempotency_key: Option<String>,
}

impl Request {
    /// A request with [`Effect::Idempotent`] gets a new idempotency key.
    pub fn new(effect: Effect, resource: &'static str, body: String) -> Result<Self> {
        Ok(Request {
            effect,
            resource,
            query: Vec::new(),
            body: body.into(),
            idempotency_key: (effect == Effect::Idempotent).then(random_id).transpose()?,
        })
    }

    pub fn with_parameter(mut self, name: &'static str, value: &str) -> Self {
        self.query.push((name, value.to_owned()));
        self
    }

    /// Retries for `timeout`, or until Ctrl-C. Fails with an unknown outcome if any attempt may have been applied.
    pub async fn send<T: DeserializeOwned>(&self, connection: &TenantConnection, timeout: Duration) -> Result<T> {
        let attempts = Attempts::new(self.effect, timeout).interruptible();
        // The retries may outlast `--request-timeout`, so each attempt gets all of it.
        let attempt = |request: RequestBuilder| self.attempt(request.timeout(connection.request_timeout()));
        connection.retry(attempts, Method::POST, self.resource, attempt).await
    }

    async fn attempt<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T> {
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
        serde_json::from_slice(json).map_err(|error| {
            let body = error.to_string();
            Error::from(data::Error::Unexpected { status, body })
        })
    }
}
