//! Operations on a single record: put, get, create, update and delete.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_api::{Code, header};
use reqwest::{Method, Response, StatusCode};
use serde::de::IgnoredAny;

use super::{
    client::{Client, header_str},
    error::Error,
    headers::{record_revision, required, response_revision},
    operation::{Operation, Value},
    options::{DeleteOptions, GetOptions, PutOptions, with_ack, with_timestamp},
    retry::Effect,
    scan::Record,
};

/// The result of a put or a create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The record's new revision.
    pub revision: u64,
    /// Whether the record was absent before.
    pub created: bool,
}

/// The result of a get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The value as it was written.
    pub value: Bytes,
    /// The media type as it was written.
    pub content_type: Option<String>,
    /// The record's revision.
    pub revision: u64,
    /// With `Consistency::Bounded` and `Consistency::Any`, an upper bound on the age of the member's data, if the member knows one.
    pub staleness: Option<Duration>,
}

/// A change to the value of an existing record.
#[derive(Clone, Debug, PartialEq)]
pub enum Patch {
    /// Keeps the value. Only the metadata and the TTL change.
    Keep,
    /// Replaces the value. The new value, and the media type in the options if there is one, must be valid for the record's kind.
    Value(Bytes),
    /// Applies a merge patch (RFC 7396) to a JSON value.
    Merge(serde_json::Value),
    /// Applies a JSON patch (RFC 6902) to a JSON value, atomically.
    Steps(serde_json::Value),
}

/// The result of an update or a patch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patched {
    /// The revision of the change.
    pub revision: u64,
    /// The record after the change. `None` if the server could not read it back in time.
    pub record: Option<Record>,
}

impl Client {
    /// Creates or replaces a record.
    ///
    /// # Errors
    /// [`Error::Refused`] if the write exceeds a limit or the quota, or if a condition fails.
    pub async fn put(&self, key: &str, value: impl Into<Bytes>, options: &PutOptions) -> Result<Written, Error> {
        let request = options.apply(self.key_request(Method::PUT, "keys", key).body(value.into()));
        let media_type = options.content_type.as_deref().unwrap_or("application/octet-stream");
        let request = request.header("content-type", media_type.as_bytes());
        parse_written(&self.send_with_metadata(request, &options.meta).await?)
    }

    /// Creates a record.
    ///
    /// # Errors
    /// [`Code::KeyExists`] if the key exists, and the errors of [`Client::put`].
    pub async fn create(&self, key: &str, value: impl Into<Value>, options: &PutOptions) -> Result<Written, Error> {
        let envelope = Operation::create(key, value).with_options(options);
        let request = with_ack(self.request(Method::POST, "keys").json(&envelope), options.ack);
        parse_written(&self.send(Effect::Idempotent, request).await?)
    }

    /// Replaces the value of an existing record. Properties that `options` does not set are kept.
    ///
    /// # Errors
    /// [`Code::KeyNotFound`], [`Code::KindMismatch`], and the errors of [`Client::put`].
    pub async fn update(&self, key: &str, value: impl Into<Bytes>, options: &PutOptions) -> Result<Patched, Error> {
        self.patch(key, &Patch::Value(value.into()), options).await
    }

    /// Updates an existing record. Properties that neither `patch` nor `options` sets are kept.
    ///
    /// # Errors
    /// [`Code::KeyNotFound`], [`Code::KindMismatch`], [`Code::Conflict`], [`Code::UnsupportedPatch`], and the errors of [`Client::put`].
    pub async fn patch(&self, key: &str, patch: &Patch, options: &PutOptions) -> Result<Patched, Error> {
        let send = |media_type: Option<&str>, kind: Option<&str>, body: Bytes| {
            let mut request = options.apply(self.key_request(Method::PATCH, "keys", key)).body(body);
            for (name, text) in [("content-type", media_type), (header::KIND, kind)] {
                if let Some(text) = text {
                    request = request.header(name, text.as_bytes());
                }
            }
            self.send_with_metadata(request, &options.meta)
        };
        let response = match (patch, options.content_type.as_deref()) {
            (Patch::Keep, _) => send(None, None, Bytes::new()).await?,
            // An empty body with neither a media type nor a kind would leave the value as it is.
            (Patch::Value(value), None) if value.is_empty() => match send(None, Some("bytes"), Bytes::new()).await {
                Err(Error::Refused(problem)) if matches!(problem.code, Code::KindMismatch | Code::IdempotencyMismatch) => {
                    send(None, Some("string"), Bytes::new()).await?
                }
                result => result?,
            },
            // The record's kind is unknown. If it is JSON, the server removes fields only when the request names that kind.
            (Patch::Value(value), media_type) => match send(media_type, None, value.clone()).await {
                Err(Error::Refused(problem))
                    if matches!(problem.code, Code::UnsupportedMediaType | Code::IdempotencyMismatch)
                        && serde_json::from_slice::<IgnoredAny>(value).is_ok() =>
                {
                    send(media_type, Some("json"), value.clone()).await?
                }
                result => result?,
            },
            (Patch::Merge(patch), _) => send(Some("application/merge-patch+json"), None, patch.to_string().into()).await?,
            (Patch::Steps(steps), _) => send(Some("application/json-patch+json"), None, steps.to_string().into()).await?,
        };
        // Not the entity tag, which has a later revision if the record has changed again.
        let revision = response_revision(&response)?;
        let record = match response.status() {
            StatusCode::NO_CONTENT => None,
            _ => Some(response.json().await?),
        };
        Ok(Patched { revision, record })
    }

    /// Reads a record at the tenant's default consistency level. Returns `None` if it is absent or expired.
    pub async fn get(&self, key: &str) -> Result<Option<Item>, Error> {
        self.read_record(key, &[]).await.map_err(Error::of_read)
    }

    /// Like [`Client::get`], with consistency options.
    ///
    /// # Errors
    /// [`Error::Refused`] with `too-stale` if the member's data is older than the options allow.
    pub async fn get_with(&self, key: &str, options: &GetOptions) -> Result<Option<Item>, Error> {
        self.read_record(key, &options.query()).await.map_err(Error::of_read)
    }

    async fn read_record(&self, key: &str, query: &[(&str, String)]) -> Result<Option<Item>, Error> {
        let request = self.key_request(Method::GET, "keys", key).query(query);
        let response = match self.send(Effect::Read, request).await {
            Err(Error::Refused(problem)) if problem.code == Code::KeyNotFound => return Ok(None),
            result => result?,
        };
        Ok(Some(Item {
            content_type: header_str(&response, "content-type").map(str::to_owned),
            revision: record_revision(&response)?,
            staleness: header_u64(&response, header::STALENESS_MS).map(Duration::from_millis),
            value: response.bytes().await?,
        }))
    }

    /// Deletes a record, and returns whether it existed.
    pub async fn delete(&self, key: &str) -> Result<bool, Error> {
        self.delete_with(key, DeleteOptions::default()).await
    }

    /// Deletes a record with [`DeleteOptions`], or with only an [`Ack`](kvfleet_api::record::Ack).
    pub async fn delete_with(&self, key: &str, options: impl Into<DeleteOptions>) -> Result<bool, Error> {
        let options = options.into();
        let request = with_timestamp(self.key_request(Method::DELETE, "keys", key), options.timestamp);
        let request = with_ack(request, options.ack);
        let response = self.send(Effect::Idempotent, request).await?;
        required(&response, header::EXISTED, |text| text.parse().ok())
    }
}

fn header_u64(response: &Response, name: &str) -> Option<u64> {
    header_str(response, name)?.trim_matches('"').parse().ok()
}

fn parse_written(response: &Response) -> Result<Written, Error> {
    Ok(Written {
        revision: response_revision(response).or_else(|_| record_revision(response))?,
        created: response.status() == StatusCode::CREATED,
    })
}
