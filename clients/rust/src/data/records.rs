//! One record: write, read, create, change, delete.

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

/// How a record is written; the default writes with the tenant's TTL, whatever is there.
#[derive(Clone, Debug, Default)]
pub struct PutOptions {
    /// How long the record lives; none = the tenant's default, and when a record is changed: as before. Zero = no expiry.
    pub ttl: Option<Duration>,
    /// The media type; none = `application/octet-stream`. When a record is created: by its value; when it is changed: as before.
    pub content_type: Option<String>,
    /// Metadata, by names in lower case. When a record is changed, only these names change, and an empty text removes one.
    pub meta: BTreeMap<String, String>,
    /// Write only if the record has this revision; 0 = only if it is absent.
    pub if_revision: Option<u64>,
    /// When it happened, Unix milliseconds: refused if something later is there.
    pub timestamp: Option<u64>,
    /// When it is acknowledged.
    pub ack: Ack,
}

/// How a record is deleted; the default deletes whatever is there.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeleteOptions {
    /// When it happened, Unix milliseconds: refused if something later is there, and remembered, so that no older write brings the record back.
    pub timestamp: Option<u64>,
    /// When it is acknowledged.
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
    /// All but the media type and the metadata.
    fn apply(&self, mut request: RequestBuilder) -> RequestBuilder {
        if let Some(ttl) = self.ttl {
            request = request.query(&[("ttl", format_millis(ttl))]);
        }
        with_ack(with_timestamp(with_condition(request, self.if_revision), self.timestamp), self.ack)
    }
}

/// How a record is read; the default sees everything acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GetOptions {
    /// How fresh.
    pub consistency: Consistency,
    /// And not before this revision: that of a write of one's own, say.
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

/// A record that was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Its revision.
    pub revision: u64,
    /// Whether it was absent before.
    pub created: bool,
}

/// A record that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The value, as it was sent.
    pub value: Bytes,
    /// Its media type, as it was sent.
    pub content_type: Option<String>,
    /// Its revision.
    pub revision: u64,
    /// With [`Consistency::Bounded`] and [`Consistency::Any`]: how old what the member has may be at most, as far as it knows.
    pub staleness: Option<Duration>,
}

/// What becomes of the value of a record that is there.
#[derive(Clone, Debug, PartialEq)]
pub enum Patch {
    /// It stays: only the metadata and the time to live change.
    Keep,
    /// This takes its place. It must be valid for the record's kind, and so must the media type of the options, if they have one.
    Value(Bytes),
    /// Of a JSON value: a merge patch (RFC 7396).
    Merge(serde_json::Value),
    /// Of a JSON value: a list of steps (RFC 6902), all done or none.
    Steps(serde_json::Value),
}

/// A record that was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patched {
    /// The revision that the change took.
    pub revision: u64,
    /// The record after the change; none when the server could not read it again in time.
    pub record: Option<Record>,
}

impl Client {
    /// Writes a record.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: a limit, the quota, a condition.
    pub async fn put(&self, key: &str, value: impl Into<Bytes>, options: &PutOptions) -> Result<Written, Error> {
        let request = options.apply(self.key_request(Method::PUT, "keys", key).body(value.into()));
        let media_type = options.content_type.as_deref().unwrap_or("application/octet-stream");
        let request = request.header("content-type", media_type);
        parse_written(&self.send_with_metadata(Effect::Write, request, &options.meta).await?)
    }

    /// Writes a record where there is none.
    ///
    /// # Errors
    /// [`Code::KeyExists`] when there is one; otherwise as [`Client::put`].
    pub async fn create(&self, key: &str, value: impl Into<Value>, options: &PutOptions) -> Result<Written, Error> {
        let envelope = Operation::create(key, value).with_options(options);
        let request = with_ack(self.request(Method::POST, "keys").json(&envelope), options.ack);
        parse_written(&self.send(Effect::Idempotent, request).await?)
    }

    /// Replaces the value of a record that is there; what `options` does not name stays.
    ///
    /// # Errors
    /// [`Code::KeyNotFound`], [`Code::KindMismatch`]; otherwise as [`Client::put`].
    pub async fn update(&self, key: &str, value: impl Into<Bytes>, options: &PutOptions) -> Result<Patched, Error> {
        self.patch(key, &Patch::Value(value.into()), options).await
    }

    /// Changes a record that is there; what neither `patch` nor `options` names stays.
    ///
    /// # Errors
    /// [`Code::KeyNotFound`], [`Code::KindMismatch`], [`Code::Conflict`], [`Code::UnsupportedPatch`]; otherwise as [`Client::put`].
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
        // The record may have changed again: then its entity tag is of a later revision.
        let revision = response_revision(&response)?;
        let record = match response.status() {
            StatusCode::NO_CONTENT => None,
            _ => Some(response.json().await?),
        };
        Ok(Patched { revision, record })
    }

    /// Reads a record; none when it is absent or expired.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn get(&self, key: &str) -> Result<Option<Item>, Error> {
        self.get_with(key, &GetOptions::default()).await
    }

    /// The same as fresh as the options say.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `too-stale` where the member has nothing so fresh.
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

    /// Deletes a record; says whether it was there.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn delete(&self, key: &str) -> Result<bool, Error> {
        self.delete_with(key, DeleteOptions::default()).await
    }

    /// Deletes a record with [`DeleteOptions`], or with only an [`Ack`].
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn delete_with(&self, key: &str, options: impl Into<DeleteOptions>) -> Result<bool, Error> {
        let options = options.into();
        let request = with_timestamp(self.key_request(Method::DELETE, "keys", key), options.timestamp);
        let request = with_ack(request, options.ack);
        let response = self.send(Effect::Write, request).await?;
        required(&response, header::EXISTED, |text| text.parse().ok())
    }
}

/// A duration as the server reads it.
pub(super) fn format_millis(duration: Duration) -> String {
    // Only zero may become 0, which means no expiry.
    format!("{}ms", duration.as_millis().max(u128::from(!duration.is_zero())))
}

/// `ack=`, unless it is the server's default.
pub(super) fn with_ack(request: RequestBuilder, ack: Ack) -> RequestBuilder {
    match ack {
        Ack::Quorum => request,
        Ack::All => request.query(&[("ack", ack.as_str())]),
    }
}

/// `timestamp=`, if the write has one.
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
