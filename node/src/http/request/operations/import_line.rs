//! One line of an import: a record, or the end line of an export.

use std::{borrow::Cow, collections::BTreeMap};

use bytes::Bytes;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::value::RawValue;

use super::{OpType, RawOperation, parse_expiry, present, unquote};
use crate::{
    http::request::{expiry, metadata::string_map},
    protocol::{json::invalid, problem::Failure},
    state::Operation,
};

/// A line of an import. The target assigns revisions, `created_at` and `updated_at` itself; every other field takes effect or is rejected.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct ImportLine<'b> {
    key: Option<Cow<'b, str>>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'b RawValue>,
    value_base64: Option<String>,
    kind: Option<Cow<'b, str>>,
    content_type: Option<String>,
    #[serde(default, deserialize_with = "string_map")]
    meta: Option<BTreeMap<String, String>>,
    #[serde(borrow, default, deserialize_with = "present")]
    ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    ttl_seconds: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    expires_at: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    timestamp: Option<&'b RawValue>,
    #[serde(rename = "revision")]
    _revision: Option<u64>,
    create_revision: Option<u64>,
    created_at: Option<IgnoredAny>,
    updated_at: Option<IgnoredAny>,
    /// This and the following fields belong to the end line.
    #[serde(default, deserialize_with = "crate::http::request::boolean::optional")]
    end: Option<bool>,
    count: Option<u64>,
    start_after: Option<IgnoredAny>,
    problem: Option<IgnoredAny>,
}

impl<'b> ImportLine<'b> {
    /// Tests whether this is the end line of an export.
    ///
    /// # Errors
    /// Fails if the line mixes the fields of a record and of an end line, or reports an interrupted export.
    pub(in crate::http) fn is_end(&self) -> Result<bool, Failure> {
        let end_fields = [
            ("/end", self.end.is_some()),
            ("/count", self.count.is_some()),
            ("/start_after", self.start_after.is_some()),
            ("/problem", self.problem.is_some()),
        ];
        let Some((pointer, _)) = end_fields.into_iter().find(|(_, is_present)| *is_present) else {
            return Ok(false);
        };
        if self.end.is_none() || self.has_record_fields() {
            let detail = "this field belongs to the end line of an export, which has `end` and no record; remove it from this line";
            return Err(invalid(pointer, detail));
        }
        if self.end == Some(false) || self.problem.is_some() {
            let detail = "the export was interrupted here; remove this line, and append an export with its `start_after`";
            return Err(invalid("", detail));
        }
        Ok(true)
    }

    fn has_record_fields(&self) -> bool {
        let raw = [self.value, self.ttl, self.ttl_seconds, self.expires_at, self.timestamp];
        let others = [
            self.key.is_some(),
            self.value_base64.is_some(),
            self.kind.is_some(),
            self.content_type.is_some(),
            self.meta.is_some(),
            self.create_revision.is_some(),
            self.created_at.is_some(),
            self.updated_at.is_some(),
        ];
        raw.iter().any(Option::is_some) || others.contains(&true)
    }

    /// Compares the `count` of an end line with the number of records since the previous end line. Returns false if the end line of a
    /// resumed export counts fewer: it was appended to its first part, so the count cannot show that nothing is missing.
    ///
    /// Fails on any other mismatch.
    pub(in crate::http) fn check_count(&self, records: u64) -> Result<bool, Failure> {
        match self.count {
            Some(count) if count > records || (count < records && self.start_after.is_none()) => {
                let detail = format!(
                    "the end line counts {count} records, but {records} precede it; export again, or remove the end line if you edited the file"
                );
                Err(invalid("/count", &detail))
            }
            count => Ok(count.is_none_or(|count| count == records)),
        }
    }

    /// The text of `expires_at`.
    pub(in crate::http) fn expires_at(&self) -> Option<String> {
        not_null(self.expires_at).map(|expiry| unquote(expiry).into_owned())
    }

    /// Converts the record to a put. Returns `None` if it has expired.
    pub(in crate::http) fn into_operation(self, line: &Bytes, now_ms: u64) -> Result<Option<Operation>, Failure> {
        if self.expires_at.is_some_and(|expiry| expiry::has_passed(&unquote(expiry), now_ms)) {
            return Ok(None);
        }
        let ttl = self.effective_ttl(now_ms)?;
        let raw = RawOperation {
            op: Some(OpType::Put),
            key: self.key.unwrap_or_default(),
            value: self.value,
            value_base64: self.value_base64,
            kind: self.kind,
            content_type: self.content_type,
            meta: self.meta,
            ttl,
            expires_at: not_null(self.expires_at),
            r#if: None,
            add: None,
            min: None,
            max: None,
            values: None,
            count: None,
            end: None,
            timestamp: self.timestamp,
        };
        raw.into_operation(line, "", now_ms).map(Some)
    }

    /// Selects the field that acts as `ttl`. In an export `ttl_seconds` is derived from `expires_at`, which therefore wins.
    fn effective_ttl(&self, now_ms: u64) -> Result<Option<&'b RawValue>, Failure> {
        match (not_null(self.ttl), not_null(self.ttl_seconds), not_null(self.expires_at)) {
            (Some(_), Some(_), _) => Err(invalid("/ttl_seconds", "give `ttl` or `ttl_seconds`, not both")),
            (None, Some(seconds), None) => {
                // pandas writes whole numbers with a fraction in a column that has nulls.
                let integer = seconds.get().strip_suffix(".0");
                let seconds = integer.and_then(|digits| serde_json::from_str(digits).ok()).or(Some(seconds));
                parse_expiry(seconds, None, "", now_ms).map_err(|failure| failure.pointer("/ttl_seconds"))?;
                Ok(seconds)
            }
            // A `null` in any of them means no expiry.
            (None, None, None) => Ok(self.ttl.or(self.ttl_seconds).or(self.expires_at)),
            (ttl, ..) => Ok(ttl),
        }
    }
}

fn not_null(field: Option<&RawValue>) -> Option<&RawValue> {
    field.filter(|raw| raw.get() != "null")
}
