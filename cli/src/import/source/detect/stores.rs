//! Recognizes the JSON of other stores, which would otherwise pass as an object of keys or as records.

use serde_json::Value;

use super::unsupported;
use crate::import::source::dynamodb;
use crate::import::source::format::Format;
use crate::import::source::sample::{CUT, fields, find, first, has_only};
use crate::import::source::tokens::decode_base64;

/// Returns the format of a document that has the unmistakable structure of a supported store.
pub fn certain(document: &Value) -> Option<Format> {
    let has = |path| find(document, path).is_some();
    let is_range = has_only(document, &["header", "kvs", "more", "count"]);
    let has_flags = |entry: &Value| find(entry, "flags").is_some();
    let is_consul = |entries: &Vec<Value>| has("flags") || (has_base64_values(entries) && entries.iter().any(has_flags));
    if is_range && (has("header.cluster_id") || has("header.clusterId") || find(document, "kvs").is_some_and(Value::is_array)) {
        Some(Format::Etcd)
    } else if dynamodb::is_document(document) {
        Some(Format::Dynamodb)
    } else {
        document.as_array().is_some_and(is_consul).then_some(Format::Consul)
    }
}

/// Returns why the documents are not imported without `--from`, and the remedy.
pub fn ambiguity(documents: &[Value]) -> Option<String> {
    let document = documents.first()?;
    let entries = document.as_array().map_or(documents, Vec::as_slice);
    let is_pair = |entry| has_only(entry, &["key", "value", "namespace", "partition"]);
    if entries.iter().all(is_pair) && has_base64_values(entries) {
        if entries.iter().all(has_base64_key) {
            let etcd = unsupported::ETCD;
            return Some(format!(
                "the keys and values are base64, as in etcd; {etcd}, or pass --from consul to decode only the values"
            ));
        }
        let consul = "the values are base64, as in a file for `consul kv import`; pass --from consul to decode them";
        return document.is_array().then(|| consul.to_owned());
    }
    unsupported::json(document).or_else(|| {
        // The value of a record may be any document.
        find(document, "value").is_none().then(|| unwrapped(documents))?
    })
}

/// Recognizes data of a store that has lost its wrapper, or that has another one.
fn unwrapped(documents: &[Value]) -> Option<String> {
    let document = documents.first()?;
    // In lower case, as AWS Data Pipeline writes them, the types are also ordinary names.
    let has_upper_case = |item| {
        fields(item)
            .flat_map(|(_, value)| fields(value))
            .all(|(tag, _)| *tag == tag.to_uppercase())
    };
    let is_item = |item| dynamodb::is_item(item) && (documents.len() > 1 || has_upper_case(item));
    if is_item(document) {
        return Some("this looks like a DynamoDB item; name its key with --key-attribute".to_owned());
    }
    if dynamodb::is_untyped_response(document) {
        return Some(format!(
            "this looks like a response of DynamoDB or another AWS service, without types; {}",
            dynamodb::CONVERT
        ));
    }
    fields(first(document)).find_map(|(name, value)| {
        let format = certain(value).filter(|format| *format != Format::Consul || find(value, "key").is_some());
        let store = format.or(is_item(value).then_some(Format::Dynamodb))?.title();
        let name = crate::output::escape(name);
        Some(format!(
            "the field \"{name:.60}\" holds data of {store}; extract it with jq, and import that"
        ))
    })
}

/// Whether Consul could decode every value, and one would change.
fn has_base64_values(entries: &[Value]) -> bool {
    let is_base64 = |text: &str| match text.strip_suffix(CUT) {
        Some(start) => start.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte)),
        None => decode_base64(text).is_some(),
    };
    let values = entries.iter().filter_map(|entry| find(entry, "value"));
    let mut values = values.filter(|value| !value.is_null() && *value != "").peekable();
    values.peek().is_some() && values.all(|value| value.as_str().is_some_and(is_base64))
}

/// Many short words are valid base64, but few of them decode to text.
fn has_base64_key(entry: &Value) -> bool {
    find(entry, "key").and_then(Value::as_str).is_some_and(|key| {
        let decoded = decode_base64(key).and_then(|bytes| String::from_utf8(bytes).ok());
        key.ends_with(CUT) || decoded.is_some_and(|text| !text.contains(char::is_control) && !text.is_empty())
    })
}
