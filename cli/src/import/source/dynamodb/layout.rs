//! Recognizes the wrappers in which DynamoDB and its tools put items.

use serde_json::Value;

use super::attribute::{is_item, is_typed};
use crate::import::source::sample::{fields, find, first};

/// The fields of a request or a response that say nothing about its items. The SDKs add the last two.
pub const METADATA: [&str; 6] = [
    "consumedcapacity",
    "returnconsumedcapacity",
    "returnitemcollectionmetrics",
    "clientrequesttoken",
    "responsemetadata",
    "$metadata",
];

fn has_attribute(value: &Value) -> bool {
    fields(value).any(|(_, field)| is_typed(field))
}

/// Returns the item of an entry: a line of an export, the response to a get, a put request, or a bare item.
pub fn item(entry: &Value) -> Option<&Value> {
    let wrapped = || {
        ["Item", "PutRequest.Item", "Put.Item"]
            .into_iter()
            .find_map(|path| find(entry, path))
    };
    if has_attribute(entry) {
        Some(entry)
    } else {
        wrapped().filter(|item| entry.is_object() && item.is_object())
    }
}

fn is_wrapped_item(entry: &Value) -> bool {
    let paths = [
        "Item",
        "PutRequest.Item",
        "Put.Item",
        "DeleteRequest.Key",
        "Delete.Key",
        "Update.Key",
        "ConditionCheck.Key",
    ];
    paths.into_iter().filter_map(|path| find(entry, path)).any(has_attribute)
}

fn is_entry_list(value: &Value) -> bool {
    // A record's key is not typed, but may follow a value that fills the sample.
    let is_bare = |entry: &Value| is_item(entry) && fields(entry).any(|(name, _)| !name.eq_ignore_ascii_case("value"));
    value
        .as_array()
        .into_iter()
        .flatten()
        .any(|entry| is_bare(entry) || is_wrapped_item(entry))
}

/// Whether the object holds many items: it is a response, or a batch request.
pub fn is_page(value: &Value) -> bool {
    let is_batch =
        |tables: &Value| fields(tables).any(|(name, list)| !name.eq_ignore_ascii_case("value") && list.is_array() && is_wrapped_item(list));
    let has_items = |list: &Value| is_entry_list(list) || fields(list).any(|(_, table)| is_entry_list(table));
    let has = |name| value.get(name).is_some();
    !has_attribute(value)
        && ((has("Count") && has("ScannedCount"))
            || has("UnprocessedKeys")
            || find(value, "LastEvaluatedKey").is_some_and(is_item)
            || is_batch(value)
            || ["Items", "Responses", "RequestItems"]
                .into_iter()
                .filter_map(|name| find(value, name))
                .any(has_items))
}

/// Whether only DynamoDB has this structure. A bare item is excluded, because it may be an object of keys.
pub fn is_document(value: &Value) -> bool {
    is_page(first(value)) || is_wrapped_item(value) || is_entry_list(value)
}

/// Whether this may be the response of an SDK that removes the types.
pub fn is_untyped_response(value: &Value) -> bool {
    let is_known = |name: &str| {
        ["Item", "Items", "Count", "NextToken", "LastEvaluatedKey"].contains(&name) || METADATA.contains(&name.to_lowercase().as_str())
    };
    let has_items = value
        .get("Items")
        .and_then(Value::as_array)
        .is_some_and(|items| items.iter().all(Value::is_object));
    (has_items || value.get("Item").is_some_and(Value::is_object)) && fields(value).all(|(name, _)| is_known(name))
}
