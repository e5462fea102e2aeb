//! Converts between a large collection and its lines in an export or an import.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::export::parts::{MAX_WHOLE_BYTES, Shape};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::scan::Record;

#[derive(Deserialize)]
struct PartValue<'a> {
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
}

/// Returns the value of `record` from the lines of its parts, or `None` if one is malformed.
pub(super) fn join(record: &Record, lines: Vec<Bytes>) -> Option<Bytes> {
    let value = |line: Bytes| match serde_json::from_slice(&line).ok()? {
        PartValue { value: Some(raw), .. } => Some(line.slice_ref(raw.get().as_bytes())),
        PartValue { value_base64, .. } => STANDARD.decode(value_base64?).ok().map(Bytes::from),
    };
    let values: Vec<_> = lines.into_iter().map(value).collect::<Option<_>>()?;
    Shape::of(&record.kind, record.content_type.as_deref())?
        .join(values)
        .map(Bytes::from)
}

/// Returns the lines of the parts of a collection that is too large for one line, and otherwise `None`.
pub(super) fn split(record: &Record) -> Option<Vec<Value>> {
    let value = record.value.as_ref().filter(|value| value.len() > MAX_WHOLE_BYTES)?;
    let parts = Shape::of(&record.kind, record.content_type.as_deref())?.split(value, usize::MAX)?;
    let line = |(number, part): (usize, Vec<u8>)| {
        json!({
            "part_of": record.key,
            "part": number,
            "kind": record.kind,
            "content_type": record.content_type,
            "value_base64": STANDARD.encode(part),
        })
    };
    Some(parts.enumerate().map(line).collect())
}
