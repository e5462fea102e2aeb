//! Converts record metadata from `KV-Meta-*` and `KV-Metadata` headers, or from the `meta` field of an envelope, and back to headers. Names
//! are stored sorted and without the prefix.

use std::{collections::BTreeMap, fmt};

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use kvfleet_api::{header as kv, record::rules};
use serde::{
    Deserializer,
    de::{Error as _, MapAccess, Visitor},
};

use super::reject;
use crate::protocol::{json::invalid, problem::Failure};

pub(in crate::http) fn from_headers(headers: &HeaderMap) -> Result<Vec<(String, String)>, Failure> {
    let mut metadata = Vec::new();
    for (name, value) in headers {
        let Some(short) = name.as_str().strip_prefix(kv::META_PREFIX) else {
            continue;
        };
        if short.is_empty() {
            return Err(reject::parameter("KV-Meta-", "a name must follow the prefix"));
        }
        let value = std::str::from_utf8(value.as_bytes()).map_err(|_| reject::parameter(name.as_str(), "the value must be UTF-8"))?;
        metadata.push((short.to_owned(), value.to_owned()));
    }
    add_object(headers, &mut metadata)?;
    metadata.sort();
    let repeated = |name: &&HeaderName| name.as_str().starts_with(kv::META_PREFIX) && headers.get_all(*name).iter().nth(1).is_some();
    match headers.keys().find(repeated) {
        Some(name) => Err(reject::parameter(name.as_str(), "the header may be sent only once")),
        None => Ok(metadata),
    }
}

/// Adds the entries of `KV-Metadata`, a JSON object. It passes proxies that drop header names with `_` or `.`.
fn add_object(headers: &HeaderMap, metadata: &mut Vec<(String, String)>) -> Result<(), Failure> {
    let reject = |detail: String| reject::parameter("KV-Metadata", detail);
    for value in headers.get_all(const { HeaderName::from_static(kv::METADATA) }) {
        let mut json = serde_json::Deserializer::from_slice(value.as_bytes());
        let object = match (string_map(&mut json), json.end()) {
            (Ok(Some(object)), Ok(())) => object,
            _ => {
                return Err(reject(
                    r#"write a JSON object of strings, each name once: {"owner_id":"7"}"#.to_owned(),
                ));
            }
        };
        if let Some((name, _)) = metadata.iter().find(|(name, _)| object.contains_key(name)) {
            return Err(reject(format!("another header sets `{name}` too; send it once")));
        }
        metadata.extend(from_body(Some(object), "").map_err(|Failure(problem)| reject(problem.detail))?);
    }
    Ok(())
}

/// Deserializes an object of strings, and rejects duplicate names.
pub(super) fn string_map<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<BTreeMap<String, String>>, D::Error> {
    struct MapVisitor;

    impl<'de> Visitor<'de> for MapVisitor {
        type Value = Option<BTreeMap<String, String>>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object of strings")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
            let mut string_map = BTreeMap::new();
            while let Some((name, text)) = entries.next_entry::<String, String>()? {
                if string_map.insert(name, text).is_some() {
                    return Err(A::Error::custom("duplicate name"));
                }
            }
            Ok(Some(string_map))
        }
    }
    deserializer.deserialize_any(MapVisitor)
}

/// Validates the metadata of the envelope at `pointer`. Accepts only entries that can be sent as headers.
pub(in crate::http) fn from_body(meta: Option<BTreeMap<String, String>>, pointer: &str) -> Result<Vec<(String, String)>, Failure> {
    let meta = meta.unwrap_or_default();
    for (name, value) in &meta {
        let pointer = format!("{pointer}/meta/{}", name.replace('~', "~0").replace('/', "~1"));
        if !rules::is_metadata_name(name) {
            return Err(invalid(
                &pointer,
                "a name becomes part of a header name: use lower case letters, digits, `-`, `_` and `.`",
            ));
        }
        if !rules::is_metadata_value(value) {
            return Err(invalid(
                &pointer,
                "the value is sent as a header, so it must not have line breaks, or leading or trailing spaces",
            ));
        }
    }
    Ok(meta.into_iter().collect())
}

pub(in crate::http) fn to_headers(metadata: &[(String, String)], headers: &mut HeaderMap) {
    for (name, value) in metadata {
        let name = HeaderName::try_from(format!("{}{name}", kv::META_PREFIX));
        // Always succeeds, because metadata is validated when it is written.
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(value.as_bytes())) {
            headers.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_accept_exactly_what_a_header_can_hold() {
        let long = [65_527, 65_528].map(|length| "a".repeat(length));
        for text in (0..=u8::MAX).map(|code| format!("a{}b", char::from(code))).chain(long) {
            let name = HeaderName::try_from(format!("{}{text}", kv::META_PREFIX));
            let is_name = name.is_ok_and(|name| name.as_str().ends_with(&text));
            let is_value = HeaderValue::from_bytes(text.as_bytes()).is_ok();
            assert_eq!(rules::is_metadata_name(&text), is_name, "{text:?}");
            assert_eq!(rules::is_metadata_value(&text), is_value, "{text:?}");
        }
    }
}
