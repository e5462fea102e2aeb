//! Response types of `POST /batch` and `POST /txn`. There are no request types: the server parses those bodies incrementally and keeps
//! values as raw bytes.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

use crate::error::Code;

/// The result of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "RawOperationResult")]
pub struct OperationResult {
    /// The record's key.
    pub key: String,
    /// The HTTP status that the operation would have as a single request: 201, 204, 404, …
    pub status: u16,
    /// The revision of the write. `None` if nothing changed.
    pub revision: Option<u64>,
    /// The error code, if the operation was rejected. A code without a variant is read as [`Code::Internal`], and its text is appended to
    /// `detail`.
    pub code: Option<Code>,
    /// A human-readable description of the error.
    pub detail: Option<String>,
    /// The new value of a counter, in decimal.
    pub value: Option<String>,
    /// The new length of a list.
    pub count: Option<u64>,
    /// The elements popped from a list, in order of removal.
    pub values: Option<Vec<String>>,
}

impl Serialize for OperationResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("key", &self.key)?;
        map.serialize_entry("status", &self.status)?;
        match &self.code {
            Some(code) => map.serialize_entry("code", code)?,
            // Null if nothing changed, so that every successful result has the field.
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

/// An [`OperationResult`] whose code may be unknown.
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

/// Response of a batch. The status is 200 if all operations succeeded and 207 if only some did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchResponse {
    /// The highest revision written. `None` if nothing changed.
    pub revision: Option<u64>,
    /// One result per operation, in request order.
    pub results: Vec<OperationResult>,
    /// The keys that were written or deleted, in request order and without duplicates.
    pub updated: Vec<String>,
}

/// Response of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionResponse {
    /// Whether all `if` conditions held. If so, `then` was executed, otherwise `else`.
    pub succeeded: bool,
    /// The highest revision written. `None` if nothing changed.
    pub revision: Option<u64>,
    /// One result per executed operation, in request order.
    pub results: Vec<OperationResult>,
}
