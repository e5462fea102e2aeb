//! Headers that a proxy may change or drop: revisions in responses, and metadata in requests.

use std::collections::BTreeMap;

use kvfleet_api::header;
use reqwest::{RequestBuilder, Response};

use super::{
    client::{Client, header_str},
    error::Error,
    retry::Effect,
};

/// Parses a header that the result depends on.
pub(super) fn required<T>(response: &Response, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, Error> {
    let text = header_str(response, name);
    text.and_then(parse).ok_or_else(|| {
        let found = text.map_or("missing".to_owned(), |text| format!("`{text:.60}`"));
        Error::Unexpected {
            status: response.status().as_u16(),
            body: format!("the header {name} is {found}; a proxy must pass it on unchanged"),
        }
    })
}

/// Returns the revision in `KV-Revision`.
pub(super) fn response_revision(response: &Response) -> Result<u64, Error> {
    required(response, header::REVISION, |text| text.parse().ok())
}

/// Returns the revision in `ETag`. The `KV-Revision` of a read cannot replace it, because that is the member's revision.
pub(super) fn record_revision(response: &Response) -> Result<u64, Error> {
    required(response, "etag", |tag| {
        // A proxy that compresses a response makes its tag weak (nginx) or appends the coding (Apache, Caddy).
        let tag = tag.strip_prefix("W/").unwrap_or(tag).strip_prefix('"')?.strip_suffix('"')?;
        let digits = match tag.split_once('-') {
            Some((digits, "gzip" | "zstd" | "br" | "deflate")) => digits,
            _ => tag,
        };
        digits.parse().ok().filter(|revision| *revision > 0)
    })
}

impl Client {
    /// Sends a write with one header for each metadata entry, or with `KV-Metadata` if an entry could be lost that way.
    pub(super) async fn send_with_metadata(&self, mut request: RequestBuilder, meta: &BTreeMap<String, String>) -> Result<Response, Error> {
        if meta.iter().all(|(name, text)| is_plain(name, text)) {
            for (name, text) in meta {
                request = request.header(format!("{}{name}", header::META_PREFIX), text.as_bytes());
            }
        } else {
            request = request.header(header::METADATA, json_object(meta).into_bytes());
        }
        self.send(Effect::Idempotent, request).await
    }
}

/// Whether an entry passes unchanged as a separate header. nginx drops header names with other characters.
fn is_plain(name: &str, text: &str) -> bool {
    let is_plain_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_plain_name && text.trim_matches(' ') == text && !text.bytes().any(|byte| byte.is_ascii_control())
}

/// Keeps names that differ only in case as duplicates, so that the server rejects them.
fn json_object(meta: &BTreeMap<String, String>) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string().replace('\x7f', r"\u007f");
    let field = |(name, text): (&String, &String)| format!("{}:{}", quoted(&name.to_ascii_lowercase()), quoted(text));
    format!("{{{}}}", meta.iter().map(field).collect::<Vec<_>>().join(","))
}
