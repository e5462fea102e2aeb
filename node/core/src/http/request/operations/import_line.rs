//! One line of an import: a record, a part of a large collection, or the end line of an export.

use std::{borrow::Cow, collections::BTreeMap};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::export::{CountCheck, Line, not_null, parts::Shape};
use kvfleet_collections::Type;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{OpType, RawOperation, parse_expiry, unquote};
use crate::{
    http::request::{boolean, expiry, metadata::string_map},
    protocol::{json::invalid, problem::Failure},
    state::{Kind, Operation},
};

/// A line of an import. The target assigns revisions, `created_at` and `updated_at` itself; every other field takes effect or is rejected.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(in crate::http) struct ImportLine<'b> {
    #[serde(borrow)]
    fields: Line<'b, Metadata, EndFlag, u64>,
}

#[derive(Debug, Deserialize)]
struct Metadata(#[serde(deserialize_with = "string_map")] Option<BTreeMap<String, String>>);

#[derive(Clone, Copy, Debug, Deserialize)]
struct EndFlag(#[serde(deserialize_with = "boolean::required")] bool);

impl From<EndFlag> for bool {
    fn from(flag: EndFlag) -> bool {
        flag.0
    }
}

pub(in crate::http) struct CollectionValue {
    pub(in crate::http) value_type: Type,
    pub(in crate::http) shape: Shape,
    /// Valid JSON, whose structure is not checked yet.
    pub(in crate::http) json: Bytes,
}

/// The portion of a value that a line has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum Extent {
    Whole,
    /// The part with this number.
    Part(u64),
    /// No value: this many parts precede the line.
    AfterParts(u64),
}

impl<'b> ImportLine<'b> {
    /// Fails if the line mixes the fields of a part and of a record.
    pub(in crate::http) fn extent(&self) -> Result<Extent, Failure> {
        Ok(match self.fields.as_part().map_err(|detail| invalid("", detail))? {
            Some((_, number)) => Extent::Part(number),
            None => self.fields.parts.map_or(Extent::Whole, Extent::AfterParts),
        })
    }

    pub(in crate::http) fn key(&self) -> &str {
        self.fields.key.as_ref().or(self.fields.part_of.as_ref()).map_or("", String::as_str)
    }

    /// Returns the value, if the line declares it as a collection and it is readable.
    pub(in crate::http) fn collection(&self, line: &Bytes) -> Option<CollectionValue> {
        let kind = self.fields.kind.as_deref()?;
        let content_type = self.fields.content_type.as_deref();
        let shape = Shape::of(kind, content_type)?;
        let json = match (self.fields.value, &self.fields.value_base64) {
            (Some(raw), None) => line.slice_ref(raw.get().as_bytes()),
            (None, Some(text)) => STANDARD
                .decode(text)
                .ok()
                .filter(|json| serde_json::from_slice::<&RawValue>(json).is_ok())?
                .into(),
            _ => return None,
        };
        let value_type = Type::of(Kind::parse(kind)?, content_type);
        Some(CollectionValue { value_type, shape, json })
    }

    /// Replaces the value, which a draft has, with an empty collection.
    pub(in crate::http) fn without_value(mut self) -> Self {
        let shape = Shape::of(self.fields.kind.as_deref().unwrap_or_default(), self.fields.content_type.as_deref());
        let empty = shape.unwrap_or(Shape::Array).join(std::iter::empty::<&[u8]>());
        self.fields.value = None;
        self.fields.value_base64 = empty.map(|json| STANDARD.encode(json));
        self
    }

    /// Whether a member wrote this record, so that an end line must follow.
    pub(in crate::http) fn is_exported(&self) -> bool {
        self.fields.create_revision.is_some()
    }

    /// Tests whether this is the end line of an export.
    ///
    /// # Errors
    /// Fails if the line mixes the fields of a record and of an end line, or reports an interrupted export.
    pub(in crate::http) fn is_end(&self) -> Result<bool, Failure> {
        let Some(pointer) = self.fields.end_field() else {
            return Ok(false);
        };
        if self.fields.end.is_none() || self.fields.has_record_fields() {
            let detail = "this field belongs to the end line of an export, which has `end` and no record; remove it from this line";
            return Err(invalid(pointer, detail));
        }
        if self.fields.is_interrupted() {
            let detail = "the export was interrupted here; remove this line, and append an export with its `start_after`";
            return Err(invalid("", detail));
        }
        Ok(true)
    }

    /// Compares the `count` of an end line with the number of records since the previous end line. Returns false if the end line of a
    /// resumed export counts fewer: it was appended to its first part, so the count cannot show that nothing is missing.
    ///
    /// Fails on any other mismatch.
    pub(in crate::http) fn check_count(&self, records: u64) -> Result<bool, Failure> {
        match self.fields.check_count(records) {
            CountCheck::Differs(count) => {
                let detail = format!(
                    "the end line counts {count} records, but {records} precede it; export again, or remove `count` if you edited the file"
                );
                Err(invalid("/count", &detail))
            }
            check => Ok(check == CountCheck::Matches),
        }
    }

    /// The text of `expires_at`.
    pub(in crate::http) fn expires_at(&self) -> Option<String> {
        not_null(self.fields.expires_at).map(|expiry| unquote(expiry).into_owned())
    }

    /// Converts the record to a put. Returns `None` if it has expired.
    pub(in crate::http) fn into_operation(self, line: &Bytes, now_ms: u64) -> Result<Option<Operation>, Failure> {
        if self
            .fields
            .expires_at
            .is_some_and(|expiry| expiry::has_passed(&unquote(expiry), now_ms))
        {
            return Ok(None);
        }
        let ttl = self.effective_ttl(now_ms)?;
        let raw = RawOperation {
            op: Some(OpType::Put),
            key: self.fields.key.unwrap_or_default().into(),
            value: self.fields.value,
            value_base64: self.fields.value_base64,
            kind: self.fields.kind.map(Cow::Owned),
            content_type: self.fields.content_type,
            meta: self.fields.meta.and_then(|Metadata(entries)| entries),
            ttl,
            expires_at: not_null(self.fields.expires_at),
            r#if: None,
            add: None,
            min: None,
            max: None,
            values: None,
            count: None,
            end: None,
            timestamp: self.fields.timestamp,
        };
        raw.into_operation(line, "", now_ms).map(Some)
    }

    /// Selects the field that acts as `ttl`. In an export `ttl_seconds` is derived from `expires_at`, which therefore wins.
    fn effective_ttl(&self, now_ms: u64) -> Result<Option<&'b RawValue>, Failure> {
        let Line {
            ttl,
            ttl_seconds,
            expires_at,
            ..
        } = self.fields;
        match (not_null(ttl), not_null(ttl_seconds), not_null(expires_at)) {
            (Some(_), Some(_), _) => Err(invalid("/ttl_seconds", "give `ttl` or `ttl_seconds`, not both")),
            (None, Some(seconds), None) => {
                // pandas writes whole numbers with a fraction in a column that has nulls.
                let integer = seconds.get().strip_suffix(".0");
                let seconds = integer.and_then(|digits| serde_json::from_str(digits).ok()).or(Some(seconds));
                parse_expiry(seconds, None, "", now_ms).map_err(|failure| failure.pointer("/ttl_seconds"))?;
                Ok(seconds)
            }
            // A `null` in any of them means no expiry.
            (None, None, None) => Ok(ttl.or(ttl_seconds).or(expires_at)),
            (ttl, ..) => Ok(ttl),
        }
    }
}
