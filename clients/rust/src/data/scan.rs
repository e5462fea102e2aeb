//! Reads of several records: paginated scans in key order, counts and multi-key gets.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::export::present;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{client::Client, error::Error, options::GetOptions};

/// Limit on the first response of [`Client::get_many`]. A member reserves that much memory, however small the records are.
const FIRST_RESPONSE_BYTES: u64 = 1 << 20;
const MAX_RESPONSE_BYTES: u64 = 8 << 20;

/// Options of a scan. The default starts at the first key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanOptions {
    /// Only keys with this prefix.
    pub prefix: Option<String>,
    /// The start of the key range, inclusive.
    pub start: Option<String>,
    /// The end of the key range, exclusive.
    pub end: Option<String>,
    /// Start after this key, in scan order.
    pub start_after: Option<String>,
    /// Scan in descending key order.
    pub reverse: bool,
    /// Maximum number of records in a page. `None` uses the cluster's default.
    pub limit: Option<u32>,
    /// Maximum page size in bytes of JSON. `None` uses the cluster's default.
    pub max_bytes: Option<u64>,
    /// Omit values and metadata.
    pub keys_only: bool,
    /// Group keys that contain this after `prefix` into [`Page::prefixes`], up to and including its first occurrence.
    pub delimiter: Option<String>,
    /// The cursor of the previous page. The options that select records must stay the same.
    pub cursor: Option<String>,
    /// The consistency options. Each page is a separate read.
    pub read: GetOptions,
}

/// A page of records. Continue until there is no `cursor`: a page may be short or empty and still have one.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Page {
    /// The records.
    pub items: Vec<Record>,
    /// With [`ScanOptions::delimiter`], the distinct common prefixes of the keys that are not in `items`.
    #[serde(default, deserialize_with = "common_prefixes")]
    pub prefixes: Vec<String>,
    /// The cursor for the next page.
    #[serde(default)]
    pub cursor: Option<String>,
    /// The revision at which the page was read.
    pub revision: u64,
}

/// Records that were read by key from one snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct GetManyResponse {
    /// The records that exist, in the order of the keys.
    pub items: Vec<Record>,
    /// Keys that did not fit in one response. Empty in the result of [`Client::get_many`], which reads them too.
    #[serde(default)]
    pub left: Vec<String>,
    /// The revision at which the records were read.
    pub revision: u64,
}

#[derive(Deserialize)]
struct CountPage {
    count: u64,
    #[serde(default)]
    cursor: Option<String>,
}

/// A record with its value, revisions, times and metadata.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Envelope")]
pub struct Record {
    /// The key.
    pub key: String,
    /// The kind of the value: `string`, `json`, `bytes`, `counter` or `list`. Later servers may add more kinds.
    pub kind: String,
    /// The value as it was written. A list is a JSON array. `None` with `keys_only`, and if `count` replaces it.
    pub value: Option<Bytes>,
    /// The media type as it was written.
    pub content_type: Option<String>,
    /// The revision of the last write.
    pub revision: u64,
    /// The revision at which the record was created.
    pub create_revision: u64,
    /// The creation time in RFC 3339.
    pub created_at: String,
    /// The time of the last write in RFC 3339.
    pub updated_at: String,
    /// The expiry time in RFC 3339. `None` if the record never expires.
    pub expires_at: Option<String>,
    /// The metadata.
    pub meta: BTreeMap<String, String>,
    /// The number of elements, if the value is left out: that of a long collection in a change, or of one above 8 MiB.
    pub count: Option<u64>,
    /// The client timestamp that orders late writes, in RFC 3339. `None` if the record was never written with one.
    pub timestamp: Option<String>,
}

/// The wire format of a record.
#[derive(Deserialize)]
pub(super) struct Envelope {
    key: String,
    kind: String,
    #[serde(default, deserialize_with = "present")]
    value: Option<Box<RawValue>>,
    value_base64: Option<String>,
    content_type: Option<String>,
    revision: u64,
    create_revision: u64,
    created_at: String,
    updated_at: String,
    expires_at: Option<String>,
    #[serde(default)]
    meta: BTreeMap<String, String>,
    count: Option<u64>,
    timestamp: Option<String>,
    #[serde(default)]
    pub(super) parts: u64,
}

fn common_prefixes<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    struct CommonPrefix {
        prefix: String,
    }
    let prefixes: Vec<CommonPrefix> = Deserialize::deserialize(deserializer)?;
    Ok(prefixes.into_iter().map(|common| common.prefix).collect())
}

impl TryFrom<Envelope> for Record {
    type Error = String;

    fn try_from(wire: Envelope) -> Result<Self, String> {
        let value = match (wire.value, wire.value_base64) {
            (Some(raw), _) if matches!(wire.kind.as_str(), "string" | "bytes" | "counter") => {
                let text: String = serde_json::from_str(raw.get()).map_err(|error| format!("the value of {}: {error}", wire.key))?;
                Some(text.into())
            }
            // Keep JSON verbatim, so that numbers do not lose precision.
            (Some(raw), _) => Some(String::from(Box::<str>::from(raw)).into()),
            (None, Some(text)) => {
                let bytes = STANDARD.decode(text);
                Some(bytes.map_err(|error| format!("the value of {}: {error}", wire.key))?.into())
            }
            (None, None) => None,
        };
        Ok(Record {
            key: wire.key,
            kind: wire.kind,
            value,
            content_type: wire.content_type,
            revision: wire.revision,
            create_revision: wire.create_revision,
            created_at: wire.created_at,
            updated_at: wire.updated_at,
            expires_at: wire.expires_at,
            meta: wire.meta,
            count: wire.count,
            timestamp: wire.timestamp,
        })
    }
}

impl Client {
    /// Returns a page of records in key order.
    ///
    /// # Errors
    /// [`Error::Refused`] with `invalid-cursor` if the cursor belongs to another scan.
    pub async fn scan(&self, options: &ScanOptions) -> Result<Page, Error> {
        let strings = [
            ("prefix", &options.prefix),
            ("start", &options.start),
            ("end", &options.end),
            ("start_after", &options.start_after),
            ("cursor", &options.cursor),
            ("delimiter", &options.delimiter),
        ];
        let strings = strings.into_iter().filter_map(|(name, text)| Some((name, text.clone()?)));
        let flags = [("reverse", options.reverse), ("keys_only", options.keys_only)];
        let flags = flags.into_iter().filter(|(_, set)| *set).map(|(name, _)| (name, "true".to_owned()));
        let numbers = [("limit", options.limit.map(u64::from)), ("max_bytes", options.max_bytes)];
        let numbers = numbers.into_iter().filter_map(|(name, number)| Some((name, number?.to_string())));
        let query: Vec<_> = strings.chain(flags).chain(numbers).chain(options.read.query()).collect();
        let request = self.request(Method::GET, "keys").query(&query);
        self.read(request).await
    }

    /// Counts the records selected by `prefix`, `start` and `end`, ignoring the other options.
    pub async fn count(&self, options: &ScanOptions) -> Result<u64, Error> {
        let bounds = [("prefix", &options.prefix), ("start", &options.start), ("end", &options.end)];
        let bounds: Vec<_> = bounds.into_iter().filter_map(|(name, text)| Some((name, text.as_ref()?))).collect();
        let mut count = 0;
        // A member of 0.7.0 counts in pages.
        let mut cursor = None;
        loop {
            let request = self.request(Method::GET, "keys").query(&bounds).query(&[("count", "true")]);
            let request = request.query(cursor.map(|cursor: String| ("cursor", cursor)).as_slice());
            let page: CountPage = self.read(request).await?;
            count += page.count;
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(count);
            }
        }
    }

    /// Reads up to 1,000 records by key from one snapshot. Absent records are omitted.
    ///
    /// # Errors
    /// [`Error::Refused`] with `invalid-key`, `batch-too-large` or `too-stale`. More than 8 MiB take several requests, and fail with
    /// `revision-compacted` if a record changes before it is read.
    pub async fn get_many(&self, keys: &[impl AsRef<str>], options: &GetOptions) -> Result<GetManyResponse, Error> {
        let keys: Vec<_> = keys.iter().map(AsRef::as_ref).collect();
        let mut found = self.read_keys(json!(keys), FIRST_RESPONSE_BYTES, None, options).await?;
        if !found.left.is_empty() {
            // Start again, because concurrent writes cannot fail a single response.
            found = self.read_keys(json!(keys), MAX_RESPONSE_BYTES, None, options).await?;
        }

        while !found.left.is_empty() {
            let rest = self
                .read_keys(json!(found.left), MAX_RESPONSE_BYTES, Some(found.revision), options)
                .await?;
            found.items.extend(rest.items);
            found.left = rest.left;
        }
        Ok(found)
    }

    async fn read_keys(&self, keys: Value, max_bytes: u64, revision: Option<u64>, options: &GetOptions) -> Result<GetManyResponse, Error> {
        let request = self.request(Method::POST, "batch/get").query(&options.query());
        let request = request.query(&[("max_bytes", Some(max_bytes)), ("revision", revision)]);
        let request = request.json(&json!({ "keys": keys }));
        self.read(request).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_decoded_as_written() {
        let decode = |value: &str| {
            let json = format!(
                r#"{{"items":[{{"key":"k",{value},"revision":2,"create_revision":1,"created_at":"","updated_at":"","expires_at":null}}],"revision":2}}"#
            );
            let page: Page = serde_json::from_str(&json).unwrap();
            page.items[0].value.clone()
        };
        assert_eq!(decode(r#""kind":"string","value":"\u00fc""#).unwrap(), "ü");
        assert_eq!(
            decode(r#""kind":"json","value":1.000000000000000000001"#).unwrap(),
            "1.000000000000000000001"
        );
        assert_eq!(decode(r#""kind":"json","value":null"#).unwrap(), "null");
        assert_eq!(decode(r#""kind":"bytes","value_base64":"/wA=""#).unwrap(), &[255, 0][..]);
        assert_eq!(decode(r#""kind":"string""#), None);
    }
}
