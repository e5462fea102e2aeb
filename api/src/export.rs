//! The lines that `GET /export` writes and `POST /import` reads: records, and an end line that counts them.
//!
//! A collection above 8 MiB takes several lines: its parts, and then its record with `parts` instead of a value. A part has no `key`. So an
//! export resumes before the first part, and a reader that does not know parts cannot mistake one for a record.

pub mod parts;

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, de::IgnoredAny};
use serde_json::value::RawValue;

/// The fields of an end line.
pub const END_FIELDS: [&str; 5] = ["end", "count", "revision", "start_after", "problem"];

/// A record, a part or an end line, before validation. A raw field keeps `null`, which differs from an absent field.
///
/// The type parameters set how strictly a reader parses `meta`, `end` and the revisions.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the manual of the REST API describes the fields")]
pub struct Line<'a, Meta, Flag, Revision> {
    pub key: Option<String>,
    pub part_of: Option<String>,
    pub part: Option<u64>,
    pub parts: Option<u64>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub value: Option<&'a RawValue>,
    pub value_base64: Option<String>,
    pub kind: Option<String>,
    pub content_type: Option<String>,
    pub meta: Option<Meta>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub ttl: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub ttl_seconds: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub expires_at: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub timestamp: Option<&'a RawValue>,
    pub revision: Option<Revision>,
    pub create_revision: Option<Revision>,
    created_at: Option<IgnoredAny>,
    updated_at: Option<IgnoredAny>,
    pub end: Option<Flag>,
    count: Option<u64>,
    start_after: Option<IgnoredAny>,
    problem: Option<IgnoredAny>,
}

/// The result of comparing the `count` of an end line with the records since the previous end line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountCheck {
    /// They are equal, or the line has no count.
    Matches,
    /// A resumed export was appended to its first part, so the count cannot show that nothing is missing.
    Continued,
    /// The line has this other count.
    Differs(u64),
}

impl<Meta, Flag: Copy + Into<bool>, Revision> Line<'_, Meta, Flag, Revision> {
    /// Returns the JSON pointer of the first field that only an end line may have.
    pub fn end_field(&self) -> Option<&'static str> {
        let fields = [
            ("/end", self.end.is_some()),
            ("/count", self.count.is_some()),
            ("/start_after", self.start_after.is_some()),
            ("/problem", self.problem.is_some()),
        ];
        fields.into_iter().find_map(|(pointer, is_present)| is_present.then_some(pointer))
    }

    /// Whether the line has a field that only a record or a part may have.
    pub fn has_record_fields(&self) -> bool {
        let texts = [&self.part_of, &self.value_base64, &self.kind, &self.content_type];
        self.has_header_fields() || self.value.is_some() || self.part.is_some() || texts.into_iter().any(Option::is_some)
    }

    /// Returns the key and the number of a part, or `None` for any other line.
    ///
    /// # Errors
    /// The cause and the remedy, if the line mixes the fields of a part with others.
    pub fn as_part(&self) -> Result<Option<(&str, u64)>, &'static str> {
        match (&self.part_of, self.part) {
            (None, None) if self.parts.is_some() && (self.value.is_some() || self.value_base64.is_some()) => {
                Err("a record has `parts` or a value; remove one of them")
            }
            (None, None) => Ok(None),
            (Some(key), Some(number)) if !self.has_header_fields() => Ok(Some((key, number))),
            _ => Err("a part has `part_of`, `part`, `kind`, `content_type` and a value; put other fields on the line with `parts`"),
        }
    }

    fn has_header_fields(&self) -> bool {
        let raw = [self.ttl, self.ttl_seconds, self.expires_at, self.timestamp];
        let others = [
            self.key.is_some(),
            self.parts.is_some(),
            self.meta.is_some(),
            self.create_revision.is_some(),
            self.created_at.is_some(),
            self.updated_at.is_some(),
        ];
        raw.iter().any(Option::is_some) || others.contains(&true)
    }

    /// Whether this end line reports that the export stopped early.
    pub fn is_interrupted(&self) -> bool {
        self.end.map(Into::into) == Some(false) || self.problem.is_some()
    }

    /// Compares this end line with the number of records since the previous one.
    pub fn check_count(&self, records: u64) -> CountCheck {
        match self.count {
            Some(count) if count < records && self.start_after.is_some() => CountCheck::Continued,
            Some(count) if count != records => CountCheck::Differs(count),
            _ => CountCheck::Matches,
        }
    }
}

/// Returns the end line of a complete export, with its line feed.
pub fn end_line(count: u64, revision: u64) -> String {
    format!("{{\"end\":true,\"count\":{count},\"revision\":{revision}}}\n")
}

/// A string that is borrowed unless it has escapes.
#[derive(Debug, Deserialize)]
pub struct Text<'a>(#[serde(borrow)] pub Cow<'a, str>);

/// For `deserialize_with`: a present field becomes `Some`, even if it is `null`.
pub fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Treats a raw field that is `null` as absent.
pub fn not_null(field: Option<&RawValue>) -> Option<&RawValue> {
    field.filter(|raw| raw.get() != "null")
}
