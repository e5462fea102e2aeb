//! Counters: 64-bit integers that the server adds to atomically.

use std::time::Duration;

use kvfleet_api::{batch::OperationResult, record::Ack};
use reqwest::Method;
use serde::Serialize;

use super::{
    client::Client,
    error::Error,
    options::{format_millis, with_ack, with_condition, with_timestamp},
    retry::Effect,
};

/// Options for adding to a counter. The default has no bounds.
#[derive(Clone, Copy, Debug, Default)]
pub struct AddOptions {
    /// Reject a result below this.
    pub min: Option<i64>,
    /// Reject a result above this.
    pub max: Option<i64>,
    /// The counter's new TTL. Zero means no expiry. `None` keeps the expiry, or uses the tenant's default for a new counter.
    pub ttl: Option<Duration>,
    /// Add only if the counter has this revision. 0 means only if it is absent.
    pub if_revision: Option<u64>,
    /// The client's time of the write in Unix milliseconds. The write is rejected if the key has a later timestamp.
    pub timestamp: Option<u64>,
    /// The acknowledgement level.
    pub ack: Ack,
}

/// A counter after an addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterValue {
    /// The new value.
    pub value: i64,
    /// The counter's revision.
    pub revision: u64,
}

#[derive(Serialize)]
struct AddRequest {
    add: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    min: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
}

impl Client {
    /// Adds to a counter. A missing counter starts at 0. The amount is added only once, even if the client retries.
    ///
    /// # Errors
    /// [`Error::Refused`] with `kind-mismatch` if the record is not a counter.
    pub async fn add(&self, key: &str, amount: i64) -> Result<CounterValue, Error> {
        self.add_with(key, amount, &AddOptions::default()).await
    }

    /// Like [`Client::add`], with options. Can also fail with `out-of-bounds`.
    pub async fn add_with(&self, key: &str, amount: i64, options: &AddOptions) -> Result<CounterValue, Error> {
        let body = AddRequest {
            add: amount,
            min: options.min,
            max: options.max,
            ttl: options.ttl.map(format_millis),
        };
        let request = with_timestamp(
            with_condition(self.key_request(Method::POST, "counters", key), options.if_revision),
            options.timestamp,
        );
        let response = self.send(Effect::Idempotent, with_ack(request.json(&body), options.ack)).await?;
        let status = response.status().as_u16();
        let result: OperationResult = response.json().await?;
        let value = result.value.as_deref().and_then(|digits| digits.parse().ok());
        match (value, result.revision) {
            (Some(value), Some(revision)) => Ok(CounterValue { value, revision }),
            _ => Err(Error::Unexpected {
                status,
                body: format!("{result:?}"),
            }),
        }
    }
}
