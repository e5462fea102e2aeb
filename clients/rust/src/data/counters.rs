//! Counters: whole numbers of 64 bits that are added to where they are.

use std::time::Duration;

use kvfleet_api::{batch::OperationResult, record::Ack};
use reqwest::Method;
use serde::Serialize;

use super::{
    client::{Client, Effect},
    error::Error,
    records::{format_millis, with_ack, with_condition, with_timestamp},
};

/// How a counter is added to; the default has no bounds.
#[derive(Clone, Copy, Debug, Default)]
pub struct AddOptions {
    /// Refuse a sum below this.
    pub min: Option<i64>,
    /// Refuse a sum above this.
    pub max: Option<i64>,
    /// How long the counter lives from now on; none = as before, and for a new one the tenant's default. Zero = no expiry.
    pub ttl: Option<Duration>,
    /// Add only if the counter has this revision; 0 = only if it is absent.
    pub if_revision: Option<u64>,
    /// When it happened, Unix milliseconds: refused if something later is there.
    pub timestamp: Option<u64>,
    /// When it is acknowledged.
    pub ack: Ack,
}

/// A counter after an addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterValue {
    /// What it has now.
    pub value: i64,
    /// Its revision.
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
    /// Adds to a counter, which starts at 0 where there is none. It is added once, also by a client that repeats its calls.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `kind-mismatch` where there is another record.
    pub async fn add(&self, key: &str, amount: i64) -> Result<CounterValue, Error> {
        self.add_with(key, amount, &AddOptions::default()).await
    }

    /// The same as the options say.
    ///
    /// # Errors
    /// As [`Client::add`], and `out-of-bounds`.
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
