//! The requests that write, read and remove the record of a lock.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{Code, error::Outcome};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::data::error::Error;
use crate::data::options::{GetOptions, PutOptions, with_condition};
use crate::data::outage::Outage;
use crate::data::scan::Record;
use crate::data::watch::KeyWatch;
use crate::data::{
    client::{Client, random_key},
    retry::Effect,
};

/// The server's default request timeout plus a margin for the round trip.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

/// The record of one acquisition, which its random id identifies.
#[derive(Debug)]
pub(super) struct LockRecord {
    client: Client,
    pub(super) key: String,
    pub(super) ttl: Duration,
    id: String,
    body: String,
}

/// The record that a read found at the lock's key. It may have any format.
#[derive(Debug, Deserialize)]
pub(super) struct StoredRecord {
    pub(super) revision: u64,
    /// The time until it expires, rounded up.
    pub(super) ttl_seconds: Option<u64>,
    #[serde(default)]
    value: Value,
}

#[derive(Deserialize)]
struct ReadResponse {
    items: Vec<StoredRecord>,
}

impl LockRecord {
    pub(super) fn new(client: &Client, key: &str, holder: &str, ttl: Duration) -> Arc<Self> {
        let id = random_key();
        Arc::new(LockRecord {
            client: client.without_retries(),
            key: key.to_owned(),
            ttl,
            body: json!({"holder": holder, "id": id}).to_string(),
            id,
        })
    }

    /// Writes the record if the key has `revision`, where 0 means absent. Returns the new revision. The server rejects a TTL that it does
    /// not grant in full.
    pub(super) async fn write(&self, revision: u64) -> Result<u64, Error> {
        let options = PutOptions {
            ttl: Some(self.ttl),
            content_type: Some("application/json".to_owned()),
            if_revision: Some(revision),
            ..PutOptions::default()
        };
        let written = bounded(self.client.put(&self.key, self.body.clone(), &options)).await?;
        Ok(written.revision)
    }

    /// Reads the key linearizably.
    pub(super) async fn read(&self) -> Result<Option<StoredRecord>, Error> {
        // The options make the read linearizable, whatever the tenant's default is.
        let request = self.client.request(Method::POST, "batch/get").query(&GetOptions::default().query());
        let request = request.json(&json!({"keys": [self.key]}));
        let read = async { Ok(self.client.send(Effect::Read, request).await?.json::<ReadResponse>().await?) };
        Ok(bounded(read).await?.items.pop())
    }

    pub(super) fn watch(&self) -> KeyWatch {
        self.client.watch(&self.key)
    }

    /// Deletes the record if it is ours. Retries for one TTL, after which it has expired anyway.
    pub(super) async fn remove(&self) -> Result<(), Error> {
        let mut outage = Outage::new(self.ttl);
        loop {
            match self.try_remove().await {
                Err(error) if is_retryable(&error) || is_conflict(&error) => outage.wait(error).await?,
                result => return result,
            }
        }
    }

    async fn try_remove(&self) -> Result<(), Error> {
        let Some(stored) = self.read().await?.filter(|stored| self.owns(stored)) else {
            return Ok(());
        };

        // The record may expire after the read, and another client may acquire the lock.
        let request = with_condition(self.client.key_request(Method::DELETE, "keys", &self.key), Some(stored.revision));
        bounded(self.client.send(Effect::Write, request)).await?;
        Ok(())
    }

    pub(super) fn owns(&self, stored: &StoredRecord) -> bool {
        self.has_id(&stored.value)
    }

    pub(super) fn owns_watched(&self, record: &Record) -> bool {
        let value = record.value.as_deref().unwrap_or_default();
        serde_json::from_slice(value).is_ok_and(|value| self.has_id(&value))
    }

    fn has_id(&self, value: &Value) -> bool {
        value.get("id").and_then(Value::as_str) == Some(&self.id)
    }
}

/// Whether a write failed because the key has another revision.
pub(super) fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::Refused(problem) if problem.code == Code::PreconditionFailed)
}

/// Whether to repeat a request. Every write has a condition, so a repetition is safe.
pub(super) fn is_retryable(error: &Error) -> bool {
    error.is_transient() || error.outcome() == Outcome::Unknown
}

async fn bounded<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(REQUEST_TIMEOUT, request).await.unwrap_or(Err(Error::BrokenOff))
}
