//! Sends a write with an `Idempotency-Key`, and retries it with the same key.

use std::time::Duration;

use bytes::Bytes;
use clap::builder::NonEmptyStringValueParser;
use kvfleet_api::{header, record::Kind};
use reqwest::{Method, RequestBuilder};
use serde_json::{Map, Value};

use super::conversion;
use crate::{
    connect::{Attempts, Effect, TenantConnection, random_id, send},
    error::{ErrorKind, Result},
    records::{
        flags::{ExpiryFlags, WriteFlags},
        get::name_key,
        put::revision_of,
    },
};

/// A retry after the cluster has dropped the idempotency key would be applied again. The default retention is 10 minutes.
const MAX_RETRY_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub struct Idempotency {
    /// Apply the change only once, even if the command is repeated with this ID. Default: a random one
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    idempotency_key: Option<String>,
}

/// The key and the flags of a change of one record.
#[derive(Debug, clap::Args)]
pub struct RecordUpdate {
    /// The key. Put `--` before an argument that starts with `-` and is not a number
    #[arg(allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    pub key: String,
    #[command(flatten)]
    write: WriteFlags,
    #[command(flatten)]
    idempotency: Idempotency,
}

pub struct UpdateResponse {
    pub revision: Option<u64>,
    /// Empty if a patched record could not be read back.
    pub body: Bytes,
}

fn parse_id(text: &str) -> std::result::Result<String, &'static str> {
    let is_valid = (1..=255).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte));
    is_valid
        .then(|| text.to_owned())
        .ok_or("use 1 to 255 ASCII characters, without spaces, double quotes and backslashes")
}

impl Idempotency {
    /// If the outcome is unknown, the error names the key with which the command can be repeated.
    pub async fn send(
        &self,
        tenant: &TenantConnection,
        method: Method,
        resource: &str,
        build: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<UpdateResponse> {
        let id = self.idempotency_key.clone().map_or_else(random_id, Ok)?;
        let attempt = |request| exchange(build(request).header(header::IDEMPOTENCY_KEY, format!("\"{id}\"")));
        // With `Idempotent`, a refused retry would count as no effect, although a lost attempt may still be applied.
        let attempts = Attempts::new(Effect::Repeatable, tenant.timeout().min(MAX_RETRY_TIME));
        let result = tenant.retry(attempts, method, resource, attempt).await;
        result.map_err(|mut error| {
            if error.kind == ErrorKind::OutcomeUnknown {
                error.message = format!("{error}, or repeat the command now with --idempotency-key {id}");
            }
            error
        })
    }
}

async fn exchange(request: RequestBuilder) -> Result<UpdateResponse> {
    let response = send(request).await?;
    Ok(UpdateResponse {
        revision: revision_of(&response),
        body: response.bytes().await?,
    })
}

impl RecordUpdate {
    pub async fn patch(&self, tenant: &TenantConnection, build: impl Fn(RequestBuilder) -> RequestBuilder) -> Result<UpdateResponse> {
        let build = |request| build(self.write.apply(request, &self.key));
        let response = self.idempotency.send(tenant, Method::PATCH, "keys", build).await;
        response.map_err(|error| name_key(error, &self.key))
    }

    /// Posts the expiry and those `fields` that are not null to a counter or a list, and returns the response's body.
    pub async fn post(&self, tenant: &TenantConnection, kind: Kind, fields: &[(&str, Value)], expiry: &ExpiryFlags) -> Result<Bytes> {
        let fields = fields
            .iter()
            .cloned()
            .chain(expiry.parameters().map(|(name, text)| (name, text.into())));
        let body: Map<_, _> = fields
            .filter(|(_, value)| !value.is_null())
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        let build = |request| self.write.apply(request, &self.key).json(&body);
        let resource = if kind == Kind::Counter { "counters" } else { "lists" };
        let response = self.idempotency.send(tenant, Method::POST, resource, build).await;
        match response {
            Ok(response) => Ok(response.body),
            Err(error) => Err(conversion::explain(name_key(error, &self.key), tenant, &self.key, kind).await),
        }
    }
}
