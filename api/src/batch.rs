//! What `POST /batch` and `POST /txn` answer. Their bodies are read piece by piece where they are served: a value never passes through a type.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

use crate::error::Code;

/// What became of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "RawOperationResult")]
pub struct OperationResult {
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

impl Serialize for OperationResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("key", &self.key)?;
        map.serialize_entry("status", &self.status)?;
        match &self.code {
            Some(code) => map.serialize_entry("code", code)?,
            // Null if nothing changed, so that every success has the member.
            None => map.serialize_entry("revision", &self.revision)?,
        }
        if let Some(detail) = &self.detail {
            map.serialize_entry("detail", detail)?;
        }
        if let Some(value) = &self.value {
            map.serialize_entry("value", value)?;
        }
        if let Some(count) = &self.count {
            map.serialize_entry("count", count)?;
        }
        if let Some(values) = &self.values {
            map.serialize_entry("values", values)?;
        }
        map.end()
    }
}

/// A [`OperationResult`] whose code may be unknown.
#[derive(Deserialize)]
struct RawOperationResult {
    key: String,
    status: u16,
    revision: Option<u64>,
    code: Option<String>,
    detail: Option<String>,
    value: Option<String>,
    count: Option<u64>,
    values: Option<Vec<String>>,
}

impl From<RawOperationResult> for OperationResult {
    fn from(raw: RawOperationResult) -> Self {
        let (code, detail) = match raw.code.as_deref().map(|text| (text, Code::parse(text))) {
            None => (None, raw.detail),
            Some((_, Some(code))) => (Some(code), raw.detail),
            Some((text, None)) => {
                let detail = format!("{} ({text})", raw.detail.unwrap_or_default());
                (Some(Code::Internal), Some(detail))
            }
        };
        OperationResult {
            key: raw.key,
            status: raw.status,
            revision: raw.revision,
            code,
            detail,
            value: raw.value,
            count: raw.count,
            values: raw.values,
        }
    }
}

/// The answer of a batch: 200 when all was done, 207 when some was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchResponse {
    /// The highest revision that it took; none when nothing was changed.
    pub revision: Option<u64>,
    /// One for each operation, in their order.
    pub results: Vec<OperationResult>,
    /// The keys that were written or deleted, each once, in their order.
    pub updated: Vec<String>,
}

/// The answer of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionResponse {
    /// Whether all of `if` held: then `then` was done, otherwise `else`.
    pub succeeded: bool,
    /// The highest revision that it took; none when nothing was changed.
    pub revision: Option<u64>,
    /// One for each operation that was done, in their order.
    pub results: Vec<OperationResult>,
}
