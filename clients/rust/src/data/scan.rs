//! Pages of records, in the order of their keys.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use reqwest::Method;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{
    client::{Client, Effect},
    error::Error,
    records::GetOptions,
};

/// Which records a page has; the default begins with the first key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanOptions {
    /// Only keys that begin so.
    pub prefix: Option<String>,
    /// From this key on.
    pub start: Option<String>,
    /// Up to this key, without it.
    pub end: Option<String>,
    /// From behind this key on, in the order of the scan.
    pub start_after: Option<String>,
    /// The last key first.
    pub reverse: bool,
    /// The most records; none = the cluster's page.
    pub limit: Option<u32>,
    /// The most bytes of JSON; none = the cluster's page.
    pub max_bytes: Option<u64>,
    /// Neither values nor metadata.
    pub keys_only: bool,
    /// Keys that have this after `prefix` are shown as one of [`Page::prefixes`], up to it.
    pub delimiter: Option<String>,
    /// From where the page before ended; all that says which records it has must be as before.
    pub cursor: Option<String>,
    /// How fresh; each page is a read of its own.
    pub read: GetOptions,
}

/// A page of records. Continue until there is no `cursor`: a page may have fewer records than its limit, or none, and still a cursor.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Page {
    /// The records.
    pub items: Vec<Record>,
    /// With [`ScanOptions::delimiter`]: what the other keys begin with, each once.
    #[serde(default, deserialize_with = "common_prefixes")]
    pub prefixes: Vec<String>,
    /// Where the next page begins.
    #[serde(default)]
    pub cursor: Option<String>,
    /// The last revision that the page sees.
    pub revision: u64,
}

/// Records that were asked for by their keys, all as of one moment.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct GetManyResponse {
    /// Those that are there, in the order of the keys.
    pub items: Vec<Record>,
    /// Keys that the answer had no room for: ask for them in another call.
    #[serde(default)]
    pub left: Vec<String>,
    /// The last revision that the answer sees.
    pub revision: u64,
}

#[derive(Deserialize)]
struct CountPage {
    count: u64,
    #[serde(default)]
    cursor: Option<String>,
}

/// A record with all that the server knows of it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Envelope")]
pub struct Record {
    /// Its key.
    pub key: String,
    /// The kind of its value: `string`, `json`, `bytes`, `counter`, `list`; later servers may have more.
    pub kind: String,
    /// Its value, as it was sent, a list as a JSON array; none with `keys_only`.
    pub value: Option<Bytes>,
    /// Its media type, as it was sent.
    pub content_type: Option<String>,
    /// The revision of its last write.
    pub revision: u64,
    /// The revision that it came with.
    pub create_revision: u64,
    /// When it came, RFC 3339.
    pub created_at: String,
    /// When it was last written, RFC 3339.
    pub updated_at: String,
    /// When it expires, RFC 3339; none = never.
    pub expires_at: Option<String>,
    /// Its metadata.
    pub meta: BTreeMap<String, String>,
    /// In a change of a long list, which comes without its value: how many elements it has.
    pub count: Option<u64>,
}

/// As it travels.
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
    pub(super) timestamp: Option<String>,
}

fn common_prefixes<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    struct CommonPrefix {
        prefix: String,
    }
    let prefixes: Vec<CommonPrefix> = Deserialize::deserialize(deserializer)?;
    Ok(prefixes.into_iter().map(|common| common.prefix).collect())
}

/// What is there, be it `null`.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(deserializer).map(Some)
}

impl TryFrom<Envelope> for Record {
    type Error = String;

    fn try_from(wire: Envelope) -> Result<Self, String> {
        let value = match (wire.value, wire.value_base64) {
            (Some(raw), _) if matches!(wire.kind.as_str(), "string" | "bytes" | "counter") => {
                let text: String = serde_json::from_str(raw.get()).map_err(|error| format!("the value of {}: {error}", wire.key))?;
                Some(text.into())
            }
            // JSON as it was sent: its numbers are not parsed.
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
        })
    }
}

impl Client {
    /// A page of records, in the order of their keys.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `invalid-cursor` when the cursor is of another scan.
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
        Ok(self.send(Effect::Read, request).await?.json().await?)
    }

    /// How many records a scan would find between its `prefix`, `start` and `end`; the other options have no part in it. Above 10,000 it
    /// takes several reads, which may see different states.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn count(&self, options: &ScanOptions) -> Result<u64, Error> {
        let bounds = [("prefix", &options.prefix), ("start", &options.start), ("end", &options.end)];
        let bounds: Vec<_> = bounds.into_iter().filter_map(|(name, text)| Some((name, text.as_ref()?))).collect();
        let (mut count, mut cursor) = (0, None);
        loop {
            let request = self.request(Method::GET, "keys").query(&bounds).query(&[("count", "true")]);
            let request = request.query(cursor.map(|cursor: String| ("cursor", cursor)).as_slice());
            let page: CountPage = self.send(Effect::Read, request).await?.json().await?;
            count += page.count;
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(count);
            }
        }
    }

    /// Reads up to 1,000 records by their keys, all as of one moment. Those that are absent are left out.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `invalid-key`, `batch-too-large`, `too-stale`.
    pub async fn get_many(&self, keys: &[impl AsRef<str>], options: &GetOptions) -> Result<GetManyResponse, Error> {
        let keys: Vec<_> = keys.iter().map(AsRef::as_ref).collect();
        let request = self.request(Method::POST, "batch/get").query(&options.query());
        let request = request.json(&serde_json::json!({ "keys": keys }));
        Ok(self.send(Effect::Read, request).await?.json().await?)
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
