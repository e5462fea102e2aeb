//! Builders for the operations and conditions of batches and transactions.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::Serialize;

use super::options::{PutOptions, format_millis};

/// A value in a JSON body. The variant selects the record's kind: `string`, `json` or `bytes`.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// UTF-8 text.
    Text(String),
    /// Any JSON value, including a string.
    Json(serde_json::Value),
    /// Arbitrary bytes. They are sent in base64, which is a third larger.
    Bytes(Bytes),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Value::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Value::Text(text)
    }
}

impl From<serde_json::Value> for Value {
    fn from(json: serde_json::Value) -> Self {
        Value::Json(json)
    }
}

impl From<Bytes> for Value {
    fn from(bytes: Bytes) -> Self {
        Value::Bytes(bytes)
    }
}

impl From<Vec<u8>> for Value {
    fn from(bytes: Vec<u8>) -> Self {
        Value::Bytes(bytes.into())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum OpKind {
    Put,
    Create,
    Update,
    Delete,
    Add,
    Push,
    Pop,
}

/// One of the two ends of a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum End {
    /// After the last element.
    #[default]
    Tail,
    /// Before the first element.
    Head,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Condition {
    Revision(u64),
    CreateRevision(u64),
    Exists(bool),
}

/// One operation of a batch or a transaction. The server rejects fields that do not apply, such as a value for a delete.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Operation {
    op: OpKind,
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    meta: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    add: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    min: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<End>,
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    condition: Option<Condition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<u64>,
}

impl Operation {
    fn new(op: OpKind, key: impl Into<String>) -> Self {
        Operation {
            op,
            key: key.into(),
            value: None,
            value_base64: None,
            kind: None,
            content_type: None,
            meta: BTreeMap::new(),
            ttl: None,
            add: None,
            min: None,
            max: None,
            values: None,
            count: None,
            end: None,
            condition: None,
            timestamp: None,
        }
    }

    /// Creates or replaces a record.
    pub fn put(key: impl Into<String>, value: impl Into<Value>) -> Self {
        Operation::new(OpKind::Put, key).value(value)
    }

    /// Creates a record. Fails if the key exists.
    pub fn create(key: impl Into<String>, value: impl Into<Value>) -> Self {
        Operation::new(OpKind::Create, key).value(value)
    }

    /// Updates an existing record. Only the value, metadata or TTL that is set on the operation changes.
    pub fn update(key: impl Into<String>) -> Self {
        Operation::new(OpKind::Update, key)
    }

    /// Deletes a record if it exists.
    pub fn delete(key: impl Into<String>) -> Self {
        Operation::new(OpKind::Delete, key)
    }

    /// Adds to a counter.
    pub fn add(key: impl Into<String>, amount: i64) -> Self {
        let mut operation = Operation::new(OpKind::Add, key);
        operation.add = Some(amount);
        operation
    }

    /// Pushes elements to a list, one at a time.
    pub fn push(key: impl Into<String>, end: End, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut operation = Operation::new(OpKind::Push, key);
        operation.values = Some(values.into_iter().map(Into::into).collect());
        operation.end = Some(end);
        operation
    }

    /// Pops up to `count` elements from a list, one at a time.
    pub fn pop(key: impl Into<String>, end: End, count: u32) -> Self {
        let mut operation = Operation::new(OpKind::Pop, key);
        operation.count = Some(count);
        operation.end = Some(end);
        operation
    }

    /// Sets the value.
    #[must_use]
    pub fn value(mut self, value: impl Into<Value>) -> Self {
        (self.value, self.value_base64, self.kind) = match value.into() {
            Value::Text(text) => (Some(text.into()), None, None),
            Value::Json(json) => (Some(json), None, Some("json")),
            Value::Bytes(bytes) => (None, Some(STANDARD.encode(bytes)), None),
        };
        self
    }

    /// Sets the media type.
    #[must_use]
    pub fn content_type(mut self, content_type: impl Into<String>) -> Self {
        self.content_type = Some(content_type.into());
        self
    }

    /// Sets a metadata entry. The name must be in lower case.
    #[must_use]
    pub fn meta(mut self, name: impl Into<String>, text: impl Into<String>) -> Self {
        self.meta.insert(name.into(), text.into());
        self
    }

    /// Sets the TTL. Zero means no expiry.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(format_millis(ttl));
        self
    }

    /// Sets the counter's lower bound.
    #[must_use]
    pub fn min(mut self, min: i64) -> Self {
        self.min = Some(min);
        self
    }

    /// Sets the counter's upper bound.
    #[must_use]
    pub fn max(mut self, max: i64) -> Self {
        self.max = Some(max);
        self
    }

    /// Requires the record to have this revision. 0 requires it to be absent.
    #[must_use]
    pub fn if_revision(mut self, revision: u64) -> Self {
        self.condition = Some(Condition::Revision(revision));
        self
    }

    /// Requires the record to have been created at this revision. 0 requires it to be absent.
    #[must_use]
    pub fn if_create_revision(mut self, revision: u64) -> Self {
        self.condition = Some(Condition::CreateRevision(revision));
        self
    }

    /// Sets the client's time of the write in Unix milliseconds. The write is rejected if the key has a later timestamp.
    #[must_use]
    pub fn timestamp(mut self, timestamp: u64) -> Self {
        self.timestamp = Some(timestamp);
        self
    }

    /// Requires the record to exist.
    #[must_use]
    pub fn if_exists(mut self) -> Self {
        self.condition = Some(Condition::Exists(true));
        self
    }

    /// Applies all options except `ack`.
    pub(super) fn with_options(mut self, options: &PutOptions) -> Self {
        self.content_type = options.content_type.clone();
        self.meta = options.meta.clone();
        self.ttl = options.ttl.map(format_millis);
        self.condition = options.if_revision.map(Condition::Revision);
        self.timestamp = options.timestamp;
        self
    }
}

/// A condition on one record, for a transaction or a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    key: String,
    #[serde(flatten)]
    condition: Condition,
}

impl Check {
    fn new(key: impl Into<String>, condition: Condition) -> Self {
        let key = key.into();
        Check { key, condition }
    }

    /// Holds if the record has this revision. 0 means that it is absent.
    pub fn revision(key: impl Into<String>, revision: u64) -> Self {
        Check::new(key, Condition::Revision(revision))
    }

    /// Holds if the record was created at this revision, whatever was written to it since. 0 means that it is absent.
    pub fn create_revision(key: impl Into<String>, revision: u64) -> Self {
        Check::new(key, Condition::CreateRevision(revision))
    }

    /// Holds if the record exists.
    pub fn exists(key: impl Into<String>) -> Self {
        Check::new(key, Condition::Exists(true))
    }

    /// Holds if the record does not exist.
    pub fn absent(key: impl Into<String>) -> Self {
        Check::new(key, Condition::Exists(false))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn operations_and_checks_serialize_to_wire_format() {
        let put = Operation::put("a", "1")
            .ttl(Duration::from_secs(90))
            .meta("owner", "ann")
            .if_revision(0);
        for (operation, expected) in [
            (
                put,
                json!({"op": "put", "key": "a", "value": "1", "ttl": "90000ms", "meta": {"owner": "ann"}, "if": {"revision": 0}}),
            ),
            (
                Operation::create("a", json!("1")),
                json!({"op": "create", "key": "a", "value": "1", "kind": "json"}),
            ),
            (
                Operation::update("a").value(vec![255, 0]),
                json!({"op": "update", "key": "a", "value_base64": "/wA="}),
            ),
            (
                Operation::delete("a").if_exists().timestamp(7),
                json!({"op": "delete", "key": "a", "if": {"exists": true}, "timestamp": 7}),
            ),
            (
                Operation::add("a", -1).min(0),
                json!({"op": "add", "key": "a", "add": -1, "min": 0}),
            ),
        ] {
            assert_eq!(serde_json::to_value(&operation).unwrap(), expected, "{operation:?}");
        }
        assert_eq!(
            serde_json::to_value(Check::absent("a")).unwrap(),
            json!({"key": "a", "exists": false})
        );
        assert_eq!(
            serde_json::to_value(Check::revision("a", 7)).unwrap(),
            json!({"key": "a", "revision": 7})
        );
    }
}
