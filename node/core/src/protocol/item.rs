//! Encodes a record's envelope as JSON. It is written by hand so that a JSON value is embedded as stored: parsing would alter its numbers.
//!
//! An envelope can be six times the size of its record (a control character is `\u0001` in JSON). So the same code can compute the length
//! first, which is used to limit a page and to reserve memory.

use bytes::Bytes;

use super::{
    json::{self, OneLine},
    sink::{ByteCounter, Sink},
    time,
};
use crate::state::{Kind, ListResult, Record};

/// Encodes the full envelope.
pub(crate) fn encode(key: &str, record: &Record, now_ms: u64) -> Vec<u8> {
    let length = encoded_len(key, record, now_ms, Detail::Full);
    let mut json = Vec::with_capacity(usize::try_from(length).unwrap_or_default());
    write(&mut json, key, record, now_ms, Detail::Full);
    json
}

/// Encodes the envelope of a changed list. It has the element count instead of the elements, and the popped elements, which `result` holds
/// as comma-separated JSON strings.
pub(crate) fn encode_list(key: &str, result: ListResult, now_ms: u64) -> Vec<u8> {
    let ListResult { header, count, popped, .. } = result;
    let mut json = Vec::new();
    let value = Bytes::new();
    write(&mut json, key, &Record { header, value }, now_ms, Detail::List { count });
    json.pop();
    field(&mut json, "values");
    json.reserve(popped.len() + 3);
    json.put(b"[");
    json.put(&popped);
    json.put(b"]}");
    json
}

/// The fields of a record that an envelope includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    Full,
    /// Everything but the elements of a collection.
    List {
        count: u64,
    },
    /// Neither value nor metadata.
    KeyOnly,
    /// Like `KeyOnly`, with the record's quota charge and content type, which need only its header.
    KeyAndSize,
    /// Everything but the value.
    NoValue,
    /// Everything on one line, encoded so that an import restores the value byte for byte.
    Export,
    /// The line of an export that follows this many parts, which hold the value.
    AfterParts(u64),
}

impl Detail {
    /// Whether the envelope has neither the value nor the metadata.
    pub(crate) fn omits_content(self) -> bool {
        matches!(self, Detail::KeyOnly | Detail::KeyAndSize)
    }
}

pub(crate) fn encoded_len(key: &str, record: &Record, now_ms: u64, detail: Detail) -> u64 {
    ByteCounter::count(|length| write(length, key, record, now_ms, detail))
}

/// Appends an envelope.
pub(crate) fn write(json: &mut impl Sink, key: &str, record: &Record, now_ms: u64, detail: Detail) {
    match detail {
        Detail::Export | Detail::AfterParts(_) => write_envelope(&mut OneLine(json), key, record, now_ms, detail),
        _ => write_envelope(json, key, record, now_ms, detail),
    }
}

/// Appends a part of a large collection in an export. `part` has the collection's header, and some of its elements as the value.
pub(crate) fn write_part(json: &mut impl Sink, key: &str, number: u64, part: &Record) {
    let json = &mut OneLine(json);
    json.put(b"{\"part_of\":");
    json.put_json(key);
    json.put(format!(",\"part\":{number},\"kind\":\"{}\"", part.kind.as_str()).as_bytes());
    if let Some(content_type) = &part.content_type {
        field(json, "content_type");
        json.put_json(content_type);
    }
    if json::embeds_verbatim(&part.value) {
        write_value(json, part);
    } else {
        write_base64(json, &part.value);
    }
    json.put(b"}");
}

fn write_envelope(json: &mut impl Sink, key: &str, record: &Record, now_ms: u64, detail: Detail) {
    json.put(b"{\"key\":");
    json.put_json(key);
    field(json, "kind");
    json.put_json(record.kind.as_str());
    match detail {
        Detail::Full if record.omission().is_some() => {
            let paged = record.paged().copied().unwrap_or_default();
            json.put(format!(",\"count\":{},\"size\":{}", paged.count, paged.bytes).as_bytes());
        }
        Detail::AfterParts(parts) => json.put(format!(",\"parts\":{parts}").as_bytes()),
        Detail::Export if must_stay_verbatim(record) && !json::embeds_verbatim(&record.value) => write_base64(json, &record.value),
        Detail::Full | Detail::Export => write_value(json, record),
        Detail::List { count } => {
            field(json, "count");
            json.put(count.to_string().as_bytes());
        }
        Detail::KeyAndSize => {
            field(json, "quota_bytes");
            json.put(record.charge(key).to_string().as_bytes());
        }
        Detail::KeyOnly | Detail::NoValue => {}
    }
    if !matches!(detail, Detail::KeyOnly)
        && let Some(content_type) = record.content_type.as_deref()
    {
        field(json, "content_type");
        json.put_json(content_type);
    }
    for (name, number) in [("revision", record.revision), ("create_revision", record.create_revision)] {
        field(json, name);
        json.put(number.to_string().as_bytes());
    }
    for (name, time_ms) in [("created_at", record.created_at_ms), ("updated_at", record.updated_at_ms)] {
        field(json, name);
        json.put_json(&time::format(time_ms));
    }
    if let Some(time_ms) = record.timestamp_ms {
        field(json, "timestamp");
        json.put_json(&time::format(time_ms));
    }
    field(json, "ttl_seconds");
    match record.expires_at_ms {
        // Rounded up, so that a live record never reports 0.
        Some(time_ms) => json.put(time_ms.saturating_sub(now_ms).div_ceil(1_000).to_string().as_bytes()),
        None => json.put(b"null"),
    }
    field(json, "expires_at");
    match record.expires_at_ms {
        Some(time_ms) => json.put_json(&time::format(time_ms)),
        None => json.put(b"null"),
    }
    if !detail.omits_content() {
        field(json, "meta");
        let mut separator = b"{";
        for (name, value) in &record.metadata {
            json.put(separator);
            separator = b",";
            json.put_json(name);
            json.put(b":");
            json.put_json(value);
        }
        json.put(if separator == b"{" { b"{}" } else { b"}" });
    }
    json.put(b"}");
}

/// Tests whether an import needs the value's text as stored. JSON is stored as sent. A list is normalised, but escapes can triple its text,
/// and only 64 KiB of text is accepted for every tenant.
fn must_stay_verbatim(record: &Record) -> bool {
    record.kind == Kind::Json || (record.kind == Kind::List && record.value.len() > 16 << 10)
}

fn write_value(json: &mut impl Sink, record: &Record) {
    match (record.kind, std::str::from_utf8(&record.value)) {
        // One such value would make the whole page unreadable.
        (Kind::Json, Ok(json_value)) if !json::is_interoperable(json_value) => write_base64(json, &record.value),
        (Kind::Json | Kind::List, Ok(json_value)) => {
            field(json, "value");
            json.put(json_value.as_bytes());
        }
        (Kind::String | Kind::Bytes | Kind::Counter, Ok(value)) => {
            field(json, "value");
            json.put_json(value);
        }
        (_, Err(_)) => write_base64(json, &record.value),
    }
}

fn write_base64(json: &mut impl Sink, value: &[u8]) {
    field(json, "value_base64");
    json.put(b"\"");
    json.put_base64(value);
    json.put(b"\"");
}

fn field(json: &mut impl Sink, name: &str) {
    json.put(b",");
    json.put_json(name);
    json.put(b":");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Header, ValueLocation};

    fn record(kind: Kind, value: &'static [u8]) -> Record {
        let value = Bytes::from_static(value);
        let header = Header {
            value: ValueLocation::new(&value),
            kind,
            content_type: None,
            metadata: vec![("a".into(), "1".into()), ("b".into(), "\"".into())],
            revision: 42,
            create_revision: 7,
            created_at_ms: 1_795_262_400_000,
            updated_at_ms: 1_795_262_401_000,
            timestamp_ms: None,
            expires_at_ms: Some(1_795_262_410_500),
        };
        Record { header, value }
    }

    #[test]
    fn envelope_has_all_fields() {
        let json = encode("k\"", &record(Kind::String, "ü\n".as_bytes()), 1_795_262_400_000);
        let actual: serde_json::Value = serde_json::from_slice(&json).unwrap();
        let expected = serde_json::json!({
            "key": "k\"", "kind": "string", "value": "ü\n", "revision": 42, "create_revision": 7,
            "created_at": "2026-11-21T12:00:00Z", "updated_at": "2026-11-21T12:00:01Z",
            "ttl_seconds": 11, "expires_at": "2026-11-21T12:00:10.5Z", "meta": {"a": "1", "b": "\""},
        });
        assert_eq!(actual, expected);
    }

    #[test]
    fn encoded_len_matches_the_output() {
        let control = vec![1; 10_000];
        for (kind, value) in [
            (Kind::String, "\u{1}\n\"\\ü\u{7f} plain".as_bytes()),
            (Kind::String, control.as_slice()),
            (Kind::Json, b" {\"n\": 1.0}"),
            (Kind::Bytes, b"\xff\x00"),
            (Kind::Bytes, b""),
        ] {
            let mut record = record(kind, b"");
            record.value = Bytes::copy_from_slice(value);
            for detail in [Detail::Full, Detail::KeyOnly, Detail::KeyAndSize] {
                let mut json = Vec::new();
                write(&mut json, "k\u{1}", &record, 5, detail);
                assert_eq!(encoded_len("k\u{1}", &record, 5, detail), json.len() as u64, "{kind:?} {detail:?}");
            }
            let whole = encode("k", &record, 5);
            assert_eq!(whole.capacity(), whole.len(), "no spare capacity");
        }
        let mut record = record(Kind::String, b"");
        record.value = control.into();
        assert!(encoded_len("k", &record, 0, Detail::Full) > 60_000, "six times the value");
    }

    #[test]
    fn value_encoding_depends_on_kind() {
        let raw = b" {\"n\": 1.000000000000000000001} ";
        let json = String::from_utf8(encode("k", &record(Kind::Json, raw), 0)).unwrap();
        assert!(json.contains("1.000000000000000000001"), "{json}");
        let whole = |kind, value| serde_json::from_slice::<serde_json::Value>(&encode("k", &record(kind, value), 0)).unwrap();
        assert_eq!(whole(Kind::Bytes, b"ab")["value"], "ab");
        assert_eq!(whole(Kind::Bytes, b"\xff\x00")["value_base64"], "/wA=");
        assert_eq!(whole(Kind::Bytes, b"\xff\x00").get("value"), None);
        let mut permanent = record(Kind::Bytes, b"");
        permanent.header.expires_at_ms = None;
        permanent.header.metadata.clear();
        let actual: serde_json::Value = serde_json::from_slice(&encode("k", &permanent, 0)).unwrap();
        assert_eq!(
            (&actual["ttl_seconds"], &actual["expires_at"]),
            (&serde_json::Value::Null, &serde_json::Value::Null)
        );
        assert_eq!(actual["meta"], serde_json::json!({}));
    }
}
