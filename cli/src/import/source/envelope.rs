//! Parses one JSON object of an export: a record or the end line. The fields mean the same as for `POST /import`.

use std::{collections::BTreeMap, fmt};

use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::{
    export::{CountCheck, Line, Text, not_null},
    record::Kind,
};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, IgnoredAny, IntoDeserializer, MapAccess, Visitor, value::MapAccessDeserializer},
};
use serde_json::value::RawValue;

use super::{detect, text::NOT_UTF8};
use crate::{
    error::Error,
    import::{
        number,
        record::{Expiry, Extent, Invalid, Position, Record},
        rules::parse_ttl,
        sink::{Sink, now_ms},
    },
};

/// A number below this is a time in seconds, or a logical clock.
const MIN_UNIX_MS: u64 = 100_000_000_000;

pub struct Envelope<'a> {
    fields: Line<'a, BTreeMap<String, String>, bool, IgnoredAny>,
}

impl<'a> Envelope<'a> {
    pub fn parse(json: &'a [u8]) -> Result<Self, Invalid> {
        let json = str::from_utf8(json).map_err(|_| Invalid::without_key(NOT_UTF8))?;
        if !json.starts_with('{') {
            return Err(Invalid::without_key(
                r#"a record is a JSON object, such as {"key":"a","value":"1"}"#,
            ));
        }
        let mut parser = serde_json::Deserializer::from_str(json);
        let parsed = parser.deserialize_map(EnvelopeVisitor);
        parsed.and_then(|envelope| parser.end().map(|()| envelope)).map_err(|error| {
            let text = error.to_string();
            let cause = text.split(", expected one of").next().unwrap_or_default();
            let cause = cause.rsplit_once(" at line ").map_or(cause, |(cause, _)| cause);
            Invalid::without_key(match error.column() {
                _ if error.is_eof() => "the line is cut off; copy the file again, or put each record on one line with `jq -c .`".to_owned(),
                _ if error.is_data() => match detect::redis_entry(json) {
                    Some(dump) => format!("{dump}. If it is not from Redis: {cause}; correct or remove the field"),
                    None => format!("{cause}; correct or remove the field"),
                },
                column => format!("this is not valid JSON: {cause} at column {column}"),
            })
        })
    }

    /// Whether a member wrote this record, so that an end line must follow.
    pub fn is_exported(&self) -> bool {
        self.fields.create_revision.is_some()
    }

    /// Whether this is a part of a large collection, which an end line does not count.
    pub fn is_part(&self) -> bool {
        self.fields.part_of.is_some()
    }

    pub fn is_end(&self) -> bool {
        self.fields.end.is_some() && self.fields.key.is_none() && self.fields.value.is_none() && self.fields.value_base64.is_none()
    }

    /// Compares an end line with the number of records since the previous one.
    pub fn check_end(&self, position: Position, records: u64, sink: &mut Sink) -> Result<(), Error> {
        match self.fields.check_count(records) {
            _ if self.fields.is_interrupted() => sink.partial(&format!("{position}: the export was interrupted here; export it again"))?,
            CountCheck::Differs(count) => sink.partial(&format!(
                "{position}: the end line counts {count} records, but {records} precede it; export it again"
            ))?,
            CountCheck::Continued => sink.warn(format!(
                "{position} ends a continued export, so it cannot show that the first part is complete"
            )),
            CountCheck::Matches => {}
        }
        Ok(())
    }

    pub fn into_record(mut self) -> Result<Record, Invalid> {
        let extent = match self.fields.as_part().map_err(Invalid::without_key)? {
            Some((_, number)) => Extent::Part(number),
            None => self.fields.parts.map_or(Extent::Whole, Extent::AfterParts),
        };
        let key = self
            .fields
            .key
            .take()
            .or(self.fields.part_of.take())
            .ok_or_else(|| Invalid::without_key("the field `key` is missing"))?;
        let invalid = |detail: String| Invalid::new(&key, detail);
        if self.fields.end_field().is_some() {
            return Err(invalid(
                "end, count, start_after and problem belong to the end line; remove them".to_owned(),
            ));
        }
        let (kind, value) = self.value().map_err(invalid)?;
        let expiry = self.expiry().map_err(invalid)?;
        let timestamp = not_null(self.fields.timestamp).map(|raw| timestamp(&time_text(raw)));
        Ok(Record {
            extent,
            content_type: self.fields.content_type,
            meta: self.fields.meta.unwrap_or_default(),
            timestamp: timestamp.transpose().map_err(invalid)?,
            ..Record::new(key, kind, value, expiry)
        })
    }

    fn value(&self) -> Result<(Kind, Vec<u8>), String> {
        let kind = self
            .fields
            .kind
            .as_deref()
            .map(|name| Kind::parse(name).ok_or("kind must be string, json, bytes, counter or list"));
        let kind = kind.transpose()?;
        match (self.fields.value.map(RawValue::get), &self.fields.value_base64) {
            (None, None) if self.fields.parts.is_some() => Ok((kind.unwrap_or(Kind::List), Vec::new())),
            (None, Some(text)) => {
                let value = STANDARD.decode(text).map_err(|_| "value_base64 must be base64, with padding")?;
                Ok((kind.unwrap_or(Kind::Bytes), value))
            }
            (Some(json), None) if json.starts_with('"') && !matches!(kind, Some(Kind::Json | Kind::List)) => {
                let text: String = serde_json::from_str(json).map_err(|_| "the value has an unpaired surrogate; use value_base64")?;
                Ok((kind.unwrap_or(Kind::String), text.into_bytes()))
            }
            (Some(json), None) => {
                let infer = || serde_json::from_str::<Vec<String>>(json).map_or(Kind::Json, |_| Kind::List);
                Ok((kind.unwrap_or_else(infer), json.into()))
            }
            _ => Err("give exactly one of the fields `value` and `value_base64`".to_owned()),
        }
    }

    fn expiry(&self) -> Result<Expiry, String> {
        let fields = [self.fields.ttl, self.fields.ttl_seconds, self.fields.expires_at];
        match fields.map(|field| not_null(field).map(time_text)) {
            [None, None, None] if fields.iter().any(Option::is_some) => Ok(Expiry::Never),
            [None, None, None] => Ok(Expiry::Unset),
            [None, _, Some(time)] => match unix_ms(&time) {
                _ if time == "0" => Ok(Expiry::For(0)),
                // A small number may be seconds, which matters only if they are in the future.
                Some(ms) if !(now_ms() / 1_000..MIN_UNIX_MS).contains(&ms) || time.parse::<u64>().is_err() => Ok(Expiry::Until(ms)),
                _ => Err(time_format("expires_at")),
            },
            [Some(ttl), None, None] | [None, Some(ttl), None] => {
                parse_ttl(&ttl).map(Expiry::For).map_err(|remedy| format!("ttl: {remedy}"))
            }
            [Some(_), ..] => Err("give `ttl` without `ttl_seconds` and `expires_at`".to_owned()),
        }
    }
}

struct EnvelopeVisitor;

impl<'de> Visitor<'de> for EnvelopeVisitor {
    type Value = Envelope<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object with the fields key and value")
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Self::Value, A::Error> {
        Line::deserialize(MapAccessDeserializer::new(WithAliases(object))).map(|fields| Envelope { fields })
    }
}

/// Translates the field names that PowerShell's objects have.
struct WithAliases<A>(A);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WithAliases<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        let Some(Text(name)) = self.0.next_key()? else { return Ok(None) };
        let name = match &*name {
            "Key" | "KEY" => "key",
            "Value" | "VALUE" => "value",
            "Ttl" | "TTL" => "ttl",
            name => name,
        };
        seed.deserialize(name.into_deserializer()).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}

/// Returns a time or a TTL without quotation marks, and as digits if it is a whole number.
fn time_text(raw: &RawValue) -> String {
    number::plain(serde_json::from_str::<String>(raw.get()).as_deref().unwrap_or(raw.get()))
}

fn unix_ms(time: &str) -> Option<u64> {
    let parse = || Some(kvfleet_units::time::parse(time)?.try_into().unwrap_or(0));
    time.parse().ok().or_else(parse)
}

fn time_format(field: &str) -> String {
    format!("{field}: write a time with its zone (2030-01-31T12:00:00Z), or Unix milliseconds, not seconds")
}

/// Returns the timestamp in RFC 3339.
fn timestamp(text: &str) -> Result<String, String> {
    let is_seconds = text
        .parse()
        .is_ok_and(|number: u64| (MIN_UNIX_MS / 1_000..MIN_UNIX_MS).contains(&number));
    let ms = match unix_ms(text) {
        Some(ms) if !is_seconds => ms,
        _ => return Err(time_format("timestamp")),
    };
    // The member checks it exactly, with its own clock.
    let time = match i64::try_from(ms) {
        Ok(signed_ms) if ms < now_ms() + 60_000 => Timestamp::from_millisecond(signed_ms).ok(),
        _ => None,
    };
    Ok(time.ok_or("timestamp: it is in the future; correct or remove it")?.to_string())
}
