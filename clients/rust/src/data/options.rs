//! Options of reads and writes, and their form in a request.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::{
    header,
    record::{Ack, Consistency},
};
use reqwest::RequestBuilder;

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
    pub(super) fn apply(&self, mut request: RequestBuilder) -> RequestBuilder {
        if let Some(ttl) = self.ttl {
            request = request.query(&[("ttl", format_millis(ttl))]);
        }
        with_ack(with_timestamp(with_condition(request, self.if_revision), self.timestamp), self.ack)
    }
}

/// Options of a read. The default is linearizable, so it sees every acknowledged write. The level always overrides the tenant's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GetOptions {
    /// The consistency level.
    pub consistency: Consistency,
    /// The read must see at least this revision. Use it to read your own writes.
    pub min_revision: Option<u64>,
}

impl GetOptions {
    pub(super) fn query(&self) -> Vec<(&'static str, String)> {
        let name = Some(("consistency", self.consistency.as_str().to_owned()));
        let bound = match self.consistency {
            Consistency::Bounded(bound) => Some(("max_staleness", format_millis(bound))),
            _ => None,
        };
        let revision = self.min_revision.map(|revision| ("min_revision", revision.to_string()));
        [name, bound, revision].into_iter().flatten().collect()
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
