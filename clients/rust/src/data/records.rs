//! Operations on a single record: put, get, create, update and delete.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use kvfleet_api::{
    Code, header,
    record::{Ack, Consistency},
};
use reqwest::{Method, RequestBuilder, Response, StatusCode};

use super::{
    client::{Client, Effect, header_str},
    error::Error,
    headers::{record_revision, required, response_revision},
    operation::{Operation, Value},
    scan::Record,
};

/// Options of a write. The default writes unconditionally, with the tenant's default TTL.
#[derive(Clone, Debug, Default)]
pub struct PutOptions {
    /// The record's TTL. Zero means no expiry. `None` uses the tenant's default, or keeps the expiry in an update.
    pub ttl: Option<Duration>,
    /// The media type. With `None`, a put uses `application/octet-stream`, a create derives it from the value, and an update keeps it.
    pub content_type: Option<String>,
    /// Metadata with lower-case names. An update changes only these entries, and an empty value removes one.
    pub meta: BTreeMap<String, String>,
    /// Write only if the record has this revision. 0 means only if it is absent.
    pub if_revision: Option<u64>,
    /// The client's time of the write in Unix milliseconds. The write is rejected if the key has a later timestamp.
    pub timestamp: Option<u64>,
    /// The acknowledgement level.
    pub ack: Ack,
}

/// Options of a delete. The default deletes unconditionally.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeleteOptions {
    /// The client's time of the delete in Unix milliseconds. The delete is rejected if the key has a later timestamp. Otherwise a tombstone
    /// keeps the timestamp, so that an older write cannot restore the record.
    pub timestamp: Option<u64>,
    /// The acknowledgement level.
    pub ack: Ack,
}

impl From<&DeleteOptions> for DeleteOptions {
    fn from(options: &DeleteOptions) -> Self {
        *options
    }
}

impl From<&mut DeleteOptions> for DeleteOptions {
    fn from(options: &mut DeleteOptions) -> Self {
        *options
    }
}

impl From<Ack> for DeleteOptions {
    fn from(ack: Ack) -> Self {
        DeleteOptions { timestamp: None, ack }
    }
}

impl PutOptions {
    /// Applies all options except the media type and the metadata.
    fn apply(&self, mut request: RequestBuilder) -> RequestBuilder {
        if let Some(ttl) = self.ttl {
            request = request.query(&[("ttl", format_millis(ttl))]);
        }
        with_ack(with_timestamp(with_condition(request, self.if_revision), self.timestamp), self.ack)
    }
}

/// Options of a read. The default is linearizable, so it sees every acknowledged write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GetOptions {
    /// The consistency level.
    pub consistency: Consistency,
    /// The read must see at least this revision. Use it to read your own writes.
    pub min_revision: Option<u64>,
}

impl GetOptions {
    pub(super) fn query(&self) -> Vec<(&'static str, String)> {
        let is_explicit = self.consistency != Consistency::Linearizable;
        let name = is_explicit.then(|| ("consistency", self.consistency.as_str().to_owned()));
        let bound = match self.consistency {
            Consistency::Bounded(bound) => Some(("max_staleness", format_millis(bound))),
            _ => None,
        };
        let revision = self.min_revision.map(|revision| ("min_revision", revision.to_string()));
        [name, bound, revision].into_iter().flatten().collect()
    }
}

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
    /// With [`Consistency::Bounded`] and [`Consistency::Any`], an upper bound on the age of the member's data, if the member knows one.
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
        let request = request.header("content-type", media_type);
        parse_written(&self.send_with_metadata(Effect::Write, request, &options.meta).await?)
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
        let send = |header: Option<(&'static str, &str)>, body: Bytes| {
            let mut request = options.apply(self.key_request(Method::PATCH, "keys", key)).body(body);
            if let Some((name, text)) = header {
                request = request.header(name, text);
            }
            self.send_with_metadata(Effect::Idempotent, request, &options.meta)
        };
        let typed = |media_type| Some(("content-type", media_type));
        let response = match (patch, options.content_type.as_deref()) {
            (Patch::Keep, _) => send(None, Bytes::new()).await?,
            // An empty body with neither a media type nor a kind would leave the value as it is.
            (Patch::Value(value), None) if value.is_empty() => match send(Some((header::KIND, "bytes")), Bytes::new()).await {
                Err(Error::Refused(problem)) if matches!(problem.code, Code::KindMismatch | Code::IdempotencyMismatch) => {
                    send(Some((header::KIND, "string")), Bytes::new()).await?
                }
                result => result?,
            },
            (Patch::Value(value), media_type) => send(media_type.and_then(typed), value.clone()).await?,
            (Patch::Merge(patch), _) => send(typed("application/merge-patch+json"), patch.to_string().into()).await?,
            (Patch::Steps(steps), _) => send(typed("application/json-patch+json"), steps.to_string().into()).await?,
        };
        // Not the entity tag, which has a later revision if the record has changed again.
        let revision = response_revision(&response)?;
        let record = match response.status() {
            StatusCode::NO_CONTENT => None,
            _ => Some(response.json().await?),
        };
        Ok(Patched { revision, record })
    }

    /// Reads a record. Returns `None` if it is absent or expired.
    pub async fn get(&self, key: &str) -> Result<Option<Item>, Error> {
        self.get_with(key, &GetOptions::default()).await
    }

    /// Like [`Client::get`], with consistency options.
    ///
    /// # Errors
    /// [`Error::Refused`] with `too-stale` if the member's data is older than the options allow.
    pub async fn get_with(&self, key: &str, options: &GetOptions) -> Result<Option<Item>, Error> {
        let request = self.key_request(Method::GET, "keys", key).query(&options.query());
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

    /// Deletes a record with [`DeleteOptions`], or with only an [`Ack`].
    pub async fn delete_with(&self, key: &str, options: impl Into<DeleteOptions>) -> Result<bool, Error> {
        let options = options.into();
        let request = with_timestamp(self.key_request(Method::DELETE, "keys", key), options.timestamp);
        let request = with_ack(request, options.ack);
        let response = self.send(Effect::Write, request).await?;
        required(&response, header::EXISTED, |text| text.parse().ok())
    }
}

/// Formats a duration in the server's syntax.
pub(super) fn format_millis(duration: Duration) -> String {
    // Round a non-zero duration up to 1 ms, because 0 means no expiry.
    format!("{}ms", duration.as_millis().max(u128::from(!duration.is_zero())))
}

/// Adds `ack=` unless it is the server's default.
pub(super) fn with_ack(request: RequestBuilder, ack: Ack) -> RequestBuilder {
    match ack {
        Ack::Quorum => request,
        Ack::All => request.query(&[("ack", ack.as_str())]),
    }
}

pub(super) fn with_timestamp(request: RequestBuilder, timestamp: Option<u64>) -> RequestBuilder {
    match timestamp {
        Some(timestamp) => request.query(&[("timestamp", timestamp)]),
        None => request,
    }
}

pub(super) fn with_condition(request: RequestBuilder, revision: Option<u64>) -> RequestBuilder {
    match revision {
        Some(revision) => request.header(header::IF_REVISION, revision),
        None => request,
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
