//! Parses the body of a load: one export envelope, owner of pages or tombstone per line.
//!
//! Only the bounds that hold for every tenant are checked, and that a value is valid for its kind. Stricter rules for new writes do not
//! apply, because a restore must accept every record that a member has stored.

use std::{borrow::Cow, collections::BTreeMap};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::{
    Code,
    backup::{LOAD_BYTES, Tombstone},
    export::{Text, present},
    tenant::bounds,
};
use kvfleet_collections::{Type, collection::MAX_PAGE_BYTES};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::value::RawValue;

use crate::{
    protocol::{
        json::{self, invalid},
        problem::Failure,
        time,
    },
    state::{
        Header, Kind, Paged, ValueLocation, each_element, is_draft_key, parse_counter, parse_page_key,
        transfers::{LoadEntry, LoadedRow, MAX_SOURCE_REVISION},
    },
};

/// Maximum number of entries in a body, which bounds their memory. A body of [`LOAD_BYTES`] has fewer.
const MAX_ENTRIES: usize = LOAD_BYTES / 16;
/// More than any volume holds, and low enough that sums of sizes do not overflow.
const MAX_PAGED_BYTES: u64 = 1 << 48;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<'l> {
    key: String,
    tombstone: Option<Tombstone>,
    #[serde(default)]
    deleted: bool,
    #[serde(borrow)]
    kind: Option<Text<'l>>,
    #[serde(default, borrow, deserialize_with = "present")]
    value: Option<&'l RawValue>,
    #[serde(borrow)]
    value_base64: Option<Text<'l>>,
    paged: Option<Paged>,
    content_type: Option<String>,
    revision: Option<u64>,
    create_revision: Option<u64>,
    #[serde(borrow)]
    created_at: Option<Text<'l>>,
    #[serde(borrow)]
    updated_at: Option<Text<'l>>,
    #[serde(borrow)]
    timestamp: Option<Text<'l>>,
    #[serde(borrow)]
    expires_at: Option<Text<'l>>,
    /// Relative to the time of the export, so only `expires_at` counts.
    #[serde(rename = "ttl_seconds")]
    _ttl_seconds: Option<IgnoredAny>,
    meta: Option<BTreeMap<String, String>>,
}

/// Parses all lines, skipping blank ones. An error names its line. Takes CPU time in proportion to the body.
pub(super) fn parse(body: Bytes, before_line: impl Fn()) -> Result<Vec<LoadEntry>, Failure> {
    let body = json::to_utf8(body)?;
    let mut entries = Vec::new();
    for (number, line) in (1_u64..).zip(body.split(|byte| *byte == b'\n')) {
        before_line();
        if line.trim_ascii().is_empty() {
            continue;
        }
        if entries.len() == MAX_ENTRIES {
            let detail = format!("the body of a load may have at most {MAX_ENTRIES} entries; split it at a line break");
            return Err(Failure::new(Code::BatchTooLarge, detail).limit(MAX_ENTRIES as u64));
        }
        entries.push(parse_line(line).map_err(|Failure(mut problem)| {
            problem.detail = format!("line {number}: {}", problem.detail);
            Failure(problem)
        })?);
    }
    Ok(entries)
}

fn parse_line(line: &[u8]) -> Result<LoadEntry, Failure> {
    // The second parser is slower, but names the field.
    let mut line: Line<'_> = serde_json::from_slice(line).or_else(|_| json::parse(line))?;
    let key = std::mem::take(&mut line.key);
    let page_id = parse_page_key(&key).map(|(id, _)| id);
    let is_internal = page_id.is_some() || is_draft_key(&key);
    if !(1..=bounds::LONG_KEY_LENGTH_MAX as usize).contains(&key.len()) || (key.contains('\0') && !is_internal) {
        return Err(invalid(
            "/key",
            &format!("must have 1 to {} bytes, and no NUL", bounds::LONG_KEY_LENGTH_MAX),
        ));
    }
    let row = match line.tombstone {
        None if line.deleted && line.kind.is_none() => LoadedRow::Absent,
        _ if line.deleted => return Err(invalid("/deleted", "a deleted key has no record and no tombstone")),
        None => line.into_record(page_id)?,
        Some(_) if line.kind.is_some() || line.value.is_some() || line.value_base64.is_some() || line.paged.is_some() => {
            return Err(invalid("/tombstone", "a line is a record or a tombstone, not both"));
        }
        Some(Tombstone { timestamp_ms, since_ms }) => LoadedRow::Tombstone { timestamp_ms, since_ms },
    };
    Ok(LoadEntry { key, row })
}

impl Line<'_> {
    /// `page_id` is the id in the key, if the record is a page.
    fn into_record(self, page_id: Option<u64>) -> Result<LoadedRow, Failure> {
        let kind = self.kind.as_ref().and_then(|Text(name)| Kind::parse(name));
        let kind = kind.ok_or_else(|| invalid("/kind", "must be string, json, bytes, counter or list"))?;
        let value = self.decode_value(kind)?;
        let revision = check_revision("/revision", self.revision, MAX_SOURCE_REVISION)?;
        let required = |pointer, text| parse_time(pointer, text)?.ok_or_else(|| invalid(pointer, "is required, as an export writes it"));
        let mut header = Header {
            kind,
            content_type: self.content_type,
            metadata: self.meta.unwrap_or_default().into_iter().collect(),
            revision,
            create_revision: check_revision("/create_revision", self.create_revision, revision)?,
            created_at_ms: required("/created_at", self.created_at)?,
            updated_at_ms: required("/updated_at", self.updated_at)?,
            expires_at_ms: parse_time("/expires_at", self.expires_at)?,
            value: ValueLocation::Inline(Bytes::new()),
            timestamp_ms: parse_time("/timestamp", self.timestamp)?,
        };
        // Without key and value, the charge is the size of the metadata.
        check_size("/meta", header.charge(""), bounds::METADATA_SIZE_MAX)?;
        let content_type_bytes = header.content_type.as_ref().map_or(0, String::len);
        check_size("/content_type", content_type_bytes as u64, bounds::METADATA_SIZE_MAX)?;
        if let Some(id) = page_id {
            if kind != Kind::Json || header.expires_at_ms.is_some() || self.paged.is_some() || id > revision {
                return Err(invalid(
                    "/key",
                    "a page has a JSON value, no expiry, and an id of at most its revision",
                ));
            }
            // A malformed page fails the commands that read it, and not the restore of its tenant.
            check_size("/value", value.len() as u64, MAX_PAGE_BYTES as u64)?;
        } else if let Some(paged) = self.paged {
            return into_owner(header, paged);
        } else if kind == Kind::List {
            let elements = parse_elements(&value)?;
            return Ok(LoadedRow::List { header, elements });
        } else {
            check_value(kind, &value)?;
        }
        let value = Bytes::from(value.into_owned());
        header.value = ValueLocation::new(&value);
        let separate = if header.is_separate() { value } else { Bytes::new() };
        Ok(LoadedRow::Record { header, separate })
    }
}

impl<'l> Line<'l> {
    /// Returns the bytes of the value, or the JSON array of a list.
    fn decode_value(&self, kind: Kind) -> Result<Cow<'l, [u8]>, Failure> {
        match (self.value, &self.value_base64) {
            (None, None) if self.paged.is_some() => Ok(Cow::default()),
            _ if self.paged.is_some() => Err(invalid("/paged", "a record has either pages or a value")),
            (Some(raw), None) if matches!(kind, Kind::Json | Kind::List) => Ok(Cow::Borrowed(raw.get().as_bytes())),
            (Some(raw), None) => {
                let text = serde_json::from_str::<String>(raw.get()).map(|text| Cow::Owned(text.into_bytes()));
                text.map_err(|_| invalid("/value", "must be a string for this kind"))
            }
            (None, Some(Text(encoded))) => {
                let decoded = STANDARD.decode(encoded.as_bytes()).map(Cow::Owned);
                decoded.map_err(|_| invalid("/value_base64", "must be base64 with padding"))
            }
            (Some(_), Some(_)) | (None, None) => Err(invalid("/value", "a record has either value or value_base64")),
        }
    }
}

fn into_owner(mut header: Header, paged: Paged) -> Result<LoadedRow, Failure> {
    if Type::of(header.kind, header.content_type.as_deref()) == Type::String {
        return Err(invalid("/paged", "only a list, hash, set, sorted set or stream has pages"));
    }
    // A higher id could be given to a new collection after the commit.
    check_revision("/paged/id", Some(paged.id), header.revision)?;
    check_size("/paged/bytes", paged.bytes, MAX_PAGED_BYTES)?;
    header.value = ValueLocation::Paged(paged);
    let separate = Bytes::new();
    Ok(LoadedRow::Record { header, separate })
}

fn check_revision(pointer: &str, revision: Option<u64>, max: u64) -> Result<u64, Failure> {
    let revision = revision.filter(|revision| (1..=max).contains(revision));
    revision.ok_or_else(|| invalid(pointer, &format!("is required, and must be between 1 and {max}")))
}

fn parse_time(pointer: &str, text: Option<Text<'_>>) -> Result<Option<u64>, Failure> {
    let parse = |Text(text): Text<'_>| time::parse(&text).ok_or_else(|| invalid(pointer, "must be a time in RFC 3339"));
    text.map(parse).transpose()
}

fn check_size(pointer: &str, bytes: u64, limit: u64) -> Result<(), Failure> {
    if bytes > limit {
        return Err(invalid(pointer, &format!("may have at most {limit} bytes")).limit(limit));
    }
    Ok(())
}

fn check_value(kind: Kind, value: &[u8]) -> Result<(), Failure> {
    check_size("/value", value.len() as u64, bounds::VALUE_SIZE_MAX)?;
    let text = || std::str::from_utf8(value).ok();
    let is_valid = match kind {
        Kind::String => text().is_some(),
        Kind::Json => text().is_some_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok()),
        Kind::Counter => parse_counter(value).is_some(),
        Kind::Bytes | Kind::List => true,
    };
    if is_valid {
        return Ok(());
    }
    Err(invalid("/value", &format!("is not valid for the kind {}", kind.as_str())))
}

fn parse_elements(json: &[u8]) -> Result<Vec<String>, Failure> {
    let mut elements = Vec::new();
    let mut bytes = 0;
    let parsed = each_element(json, |element| {
        bytes += element.len() as u64;
        if bytes <= bounds::VALUE_SIZE_MAX {
            elements.push(element.to_owned());
        }
    });
    let detail = || format!("a list is a JSON array of at most {} strings", bounds::LIST_LENGTH_MAX);
    parsed.map_err(|_| invalid("/value", &detail()))?;
    check_size("/value", bytes, bounds::VALUE_SIZE_MAX)?;
    Ok(elements)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns a valid line with `fields` added or replaced. A field that is `"absent"` is removed.
    fn line(fields: Value) -> String {
        let mut line = json!({
            "key": "k", "kind": "string", "value": "v", "revision": 7, "create_revision": 3,
            "created_at": "1970-01-01T00:00:01Z", "updated_at": "1970-01-01T00:00:02.5Z",
        });
        let all = line.as_object_mut().unwrap();
        all.extend(fields.as_object().unwrap().clone());
        all.retain(|_, value| *value != "absent");
        line.to_string()
    }

    #[test]
    fn envelope_keeps_every_attribute() {
        let fields = json!({
            "content_type": "text/x", "meta": {"b": "2", "a": "1"}, "timestamp": "1970-01-01T00:00:03Z",
            "expires_at": "1970-01-01T00:00:04Z", "ttl_seconds": 99,
        });
        let header = Header {
            kind: Kind::String,
            content_type: Some("text/x".to_owned()),
            metadata: vec![("a".to_owned(), "1".to_owned()), ("b".to_owned(), "2".to_owned())],
            revision: 7,
            create_revision: 3,
            created_at_ms: 1_000,
            updated_at_ms: 2_500,
            expires_at_ms: Some(4_000),
            value: ValueLocation::Inline("v".into()),
            timestamp_ms: Some(3_000),
        };
        let separate = Bytes::new();
        assert_eq!(
            parse(line(fields).into(), || ()).unwrap()[0].row,
            LoadedRow::Record { header, separate }
        );
    }

    #[test]
    fn json_value_keeps_its_bytes() {
        // Release 0.1.0 has no limit on nesting.
        let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
        for value in ["null", r#"{"a": 1.50}"#, "1e400", &deep] {
            let text = line(json!({"kind": "json", "value": "@"})).replace("\"@\"", value);
            let LoadedRow::Record { header, .. } = parse(text.into(), || ()).unwrap().remove(0).row else {
                panic!()
            };
            assert_eq!(header.value, ValueLocation::Inline(value.to_owned().into()));
        }
    }

    #[test]
    fn byte_order_mark_crlf_and_blank_lines_are_accepted() {
        let record = line(json!({}));
        let tombstone = r#"{"key":"t","tombstone":{"timestampMs":1,"sinceMs":2}}"#;
        let clean = parse(format!("{record}\n{tombstone}").into(), || ()).unwrap();
        assert_eq!(clean.len(), 2);
        assert_eq!(
            parse(format!("\u{feff}{record}\r\n\r\n {tombstone} \r\n").into(), || ()).unwrap(),
            clean
        );
    }

    #[test]
    fn invalid_line_is_named_with_its_field() {
        let too_large = "v".repeat(bounds::VALUE_SIZE_MAX as usize + 1);
        let page = |id| crate::state::page_key(id, 0);
        let paged = |id: u64, bytes: u64| json!({"id": id, "count": 1, "bytes": bytes, "next_page": 2});
        let cases = [
            (json!({"key": "\0other"}), "/key"),
            (json!({"key": page(7)}), "/key"),
            (json!({"key": page(8), "kind": "json"}), "/key"),
            (
                json!({"key": page(7), "kind": "json", "expires_at": "2030-01-01T00:00:00Z"}),
                "/key",
            ),
            (json!({"kind": "list", "paged": paged(7, 9)}), "/paged"),
            (json!({"value": "absent", "paged": paged(7, 9)}), "/paged"),
            (json!({"kind": "list", "value": "absent", "paged": paged(8, 9)}), "/paged/id"),
            (
                json!({"kind": "list", "value": "absent", "paged": paged(7, u64::MAX)}),
                "/paged/bytes",
            ),
            (json!({"key": ""}), "/key"),
            (json!({"key": "k".repeat(8_193)}), "/key"),
            (json!({"kind": "set"}), "/kind"),
            (json!({"value": "absent"}), "/value"),
            (json!({"value_base64": "dg=="}), "/value"),
            (json!({"value": 1}), "/value"),
            (json!({"value": "absent", "value_base64": "?"}), "/value_base64"),
            (json!({"value": "absent", "value_base64": "/w=="}), "/value"),
            (json!({"kind": "json", "value": "absent", "value_base64": "dg=="}), "/value"),
            (json!({"kind": "counter"}), "/value"),
            (json!({"kind": "list", "value": [1]}), "/value"),
            (json!({"kind": "list", "value": vec![""; 100_001]}), "/value"),
            (json!({"kind": "list", "value": [&too_large]}), "/value"),
            (json!({"value": &too_large}), "/value"),
            (json!({"meta": {"a": "v".repeat(8_192)}}), "/meta"),
            (json!({"revision": 0}), "/revision"),
            (json!({"revision": "7"}), "/revision"),
            (json!({"revision": MAX_SOURCE_REVISION + 1}), "/revision"),
            (json!({"create_revision": 8}), "/create_revision"),
            (json!({"created_at": "absent"}), "/created_at"),
            (json!({"expires_at": "soon"}), "/expires_at"),
            (json!({"deleted": true}), "/deleted"),
            (json!({"tombstone": {"timestampMs": 1, "sinceMs": 2}}), "/tombstone"),
        ];
        for (fields, pointer) in cases {
            let Failure(problem) = parse(format!("{}\n\n{}\n", line(json!({})), line(fields)).into(), || ()).unwrap_err();
            assert_eq!(
                (problem.status, problem.pointer.as_deref()),
                (400, Some(pointer)),
                "{}",
                problem.detail
            );
            assert!(problem.detail.starts_with("line 3: "), "{}", problem.detail);
        }
    }

    #[test]
    fn number_of_entries_is_bounded() {
        let body = "{\"key\":\"t\",\"tombstone\":{\"timestampMs\":1,\"sinceMs\":2}}\n".repeat(MAX_ENTRIES + 1);
        assert_eq!(parse(body.into(), || ()).unwrap_err().0.code, Code::BatchTooLarge);
    }
}
