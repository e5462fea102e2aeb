//! What `POST /batch` and `POST /txn` answer. Their bodies are read piece by piece where they are served: a value never passes through a type.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

use crate::error::Code;

/// What became of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "ReceivedDone")]
pub struct Done {
    /// The record's key.
    pub key: String,
    /// As the operation alone would have been answered: 201, 204, 404, …
    pub status: u16,
    /// The revision that it took; none when it changed nothing.
    pub revision: Option<u64>,
    /// Why it was refused. A code that has no variant is read as [`Code::Internal`], and its text is appended to `detail`.
    pub code: Option<Code>,
    /// The same for a person.
    pub detail: Option<String>,
    /// Of a counter: what it has now, as its digits.
    pub value: Option<String>,
    /// Of a list: how many elements it has now.
    pub count: Option<u64>,
    /// Of a list: the elements that were taken off, in this order.
    pub values: Option<Vec<String>>,
}

impl Serialize for Done {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut members = serializer.serialize_map(None)?;
        members.serialize_entry("key", &self.key)?;
        members.serialize_entry("status", &self.status)?;
        match &self.code {
            Some(code) => members.serialize_entry("code", code)?,
            // Null if nothing changed, so that every success has the member.
            None => members.serialize_entry("revision", &self.revision)?,
        }
        if let Some(detail) = &self.detail {
            members.serialize_entry("detail", detail)?;
        }
        if let Some(value) = &self.value {
            members.serialize_entry("value", value)?;
        }
        if let Some(count) = &self.count {
            members.serialize_entry("count", count)?;
        }
        if let Some(values) = &self.values {
            members.serialize_entry("values", values)?;
        }
        members.end()
    }
}

/// A [`Done`] whose code may be unknown.
#[derive(Deserialize)]
struct ReceivedDone {
    key: String,
    status: u16,
    revision: Option<u64>,
    code: Option<String>,
    detail: Option<String>,
    value: Option<String>,
    count: Option<u64>,
    values: Option<Vec<String>>,
}

impl From<ReceivedDone> for Done {
    fn from(received: ReceivedDone) -> Self {
        let (code, detail) = match received.code.as_deref().map(|text| (text, Code::parse(text))) {
            None => (None, received.detail),
            Some((_, Some(code))) => (Some(code), received.detail),
            Some((text, None)) => {
                let detail = format!("{} ({text})", received.detail.unwrap_or_default());
                (Some(Code::Internal), Some(detail))
            }
        };
        Done {
            key: received.key,
            status: received.status,
            revision: received.revision,
            code,
            detail,
            value: received.value,
            count: received.count,
            values: received.values,
        }
    }
}

/// The answer of a batch: 200 when all was done, 207 when some was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchAnswer {
    /// The highest revision that it took; none when nothing was changed.
    pub revision: Option<u64>,
    /// One for each operation, in their order.
    pub results: Vec<Done>,
    /// The keys that were written or deleted, each once, in their order.
    pub updated: Vec<String>,
}

/// The answer of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionAnswer {
    /// Whether all of `if` held: then `then` was done, otherwise `else`.
    pub succeeded: bool,
    /// The highest revision that it took; none when nothing was changed.
    pub revision: Option<u64>,
    /// One for each operation that was done, in their order.
    pub results: Vec<Done>,
}
