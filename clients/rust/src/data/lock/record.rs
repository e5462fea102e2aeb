//! The requests that write, read and remove the record of a lock.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{Code, error::Outcome};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::data::{
    client::Client,
    error::Error,
    headers::response_revision,
    options::{GetOptions, PutOptions, format_millis, with_condition},
    outage::Outage,
    retry::Effect,
    route::Pool,
    scan::Record,
    slots::random_key,
    watch::KeyWatch,
};

/// The record of one acquisition, which its random id identifies.
#[derive(Debug)]
pub(super) struct LockRecord {
    client: Client,
    /// The client for renewals, which has its own connections.
    renewer: Client,
    pub(super) key: String,
    pub(super) ttl: Duration,
    id: String,
    body: String,
}

/// The record that a read found at the lock's key. It may have any format.
#[derive(Debug, Deserialize)]
pub(super) struct StoredRecord {
    pub(super) revision: u64,
    pub(super) create_revision: u64,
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
        let client = client.for_own_retries();
        // Leaves time for another attempt if a connection hangs.
        let mut renewer = client.clone().with_attempt_timeout(client.attempt_timeout.min(ttl / 4));
        renewer.pool = Pool::Renewals;
        Arc::new(LockRecord {
            client,
            renewer,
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
        let written = self.client.put(&self.key, self.body.clone(), &options).await?;
        Ok(written.revision)
    }

    /// Restarts the TTL if the key has `revision`, and returns the new revision. A request of exactly this form has its own allowance in
    /// the tenant's rate limit.
    pub(super) async fn renew(&self, revision: u64) -> Result<u64, Error> {
        let request = self.renewer.key_request(Method::PATCH, "keys", &self.key);
        let request = with_condition(request.query(&[("ttl", format_millis(self.ttl))]), Some(revision));
        response_revision(&self.renewer.send(Effect::Write, request).await?)
    }

    /// Reads the key linearizably.
    pub(super) async fn read(&self) -> Result<Option<StoredRecord>, Error> {
        self.read_with(&self.client).await
    }

    /// Like [`LockRecord::read`], with the connections and the timeout of a renewal.
    pub(super) async fn read_for_renewal(&self) -> Result<Option<StoredRecord>, Error> {
        self.read_with(&self.renewer).await
    }

    async fn read_with(&self, client: &Client) -> Result<Option<StoredRecord>, Error> {
        // The options make the read linearizable, whatever the tenant's default is.
        let request = client.request(Method::POST, "batch/get").query(&GetOptions::default().query());
        let mut response: ReadResponse = client.read(request.json(&json!({"keys": [self.key]}))).await?;
        Ok(response.items.pop())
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
        self.client.send(Effect::Write, request).await?;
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

/// Whether a write failed because the key has another revision, or is absent.
pub(super) fn is_conflict(error: &Error) -> bool {
    error.has_code(Code::PreconditionFailed) || error.has_code(Code::KeyNotFound)
}

/// Whether to repeat a request. Every write has a condition, so a repetition is safe.
pub(super) fn is_retryable(error: &Error) -> bool {
    error.is_transient() || error.outcome() == Outcome::Unknown
}
