//! Parses one JSON object of an export: a record or the end line. The fields mean the same as for `POST /import`.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::record::Kind;
use serde::{Deserialize, Deserializer, de::IgnoredAny};
use serde_json::value::RawValue;

use super::text::NOT_UTF8;
use crate::import::record::{Expiry, Invalid, Record};
use crate::import::rules::parse_ttl;
use crate::import::sink::now_ms;

pub const END_FIELDS: [&str; 5] = ["end", "count", "revision", "start_after", "problem"];
/// A number below this is a time in seconds, or a logical clock.
const MIN_UNIX_MS: u64 = 100_000_000_000;

/// The aliases are the names that PowerShell's objects have.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with the fields key and value")]
pub struct Envelope<'a> {
    #[serde(alias = "Key", alias = "KEY")]
    key: Option<String>,
    #[serde(borrow, default, deserialize_with = "present", alias = "Value", alias = "VALUE")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    kind: Option<String>,
    content_type: Option<String>,
    meta: Option<BTreeMap<String, String>>,
    #[serde(borrow, default, deserialize_with = "present", alias = "Ttl", alias = "TTL")]
    ttl: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    ttl_seconds: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    expires_at: Option<&'a RawValue>,
    #[serde(borrow)]
    timestamp: Option<&'a RawValue>,
    #[serde(rename = "revision")]
    _revision: Option<IgnoredAny>,
    create_revision: Option<IgnoredAny>,
    #[serde(rename = "created_at")]
    _created_at: Option<IgnoredAny>,
    #[serde(rename = "updated_at")]
    _updated_at: Option<IgnoredAny>,
    end: Option<bool>,
    count: Option<u64>,
    start_after: Option<IgnoredAny>,
    problem: Option<IgnoredAny>,
}

/// The last line of an export.
pub enum End {
    Interrupted,
    Whole(Option<u64>),
    /// The count covers only the part after `start_after`.
    Continued(Option<u64>),
}

/// Keeps `null`, which differs from an absent field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

impl<'a> Envelope<'a> {
    pub fn parse(json: &'a [u8]) -> Result<Self, Invalid> {
        let json = str::from_utf8(json).map_err(|_| Invalid::without_key(NOT_UTF8))?;
        // serde would also read an array as a struct.
        if !json.starts_with('{') {
            return Err(Invalid::without_key(
                r#"a record is a JSON object, such as {"key":"a","value":"1"}"#,
            ));
        }
        serde_json::from_str(json).map_err(|error| {
            let text = error.to_string();
            let cause = text.split(", expected one of").next().unwrap_or_default();
            let cause = cause.rsplit_once(" at line ").map_or(cause, |(cause, _)| cause);
            Invalid::without_key(match error.column() {
                _ if error.is_eof() => "the line is cut off; copy the file again, or put each record on one line with `jq -c .`".to_owned(),
                _ if error.is_data() => format!("{cause}; correct or remove the field"),
                column => format!("this is not valid JSON: {cause} at column {column}"),
            })
        })
    }

    /// Whether a member wrote this record, so that an end line must follow.
    pub fn is_exported(&self) -> bool {
        self.create_revision.is_some()
    }

    pub fn end(&self) -> Option<End> {
        let end = self
            .end
            .filter(|_| self.key.is_none() && self.value.is_none() && self.value_base64.is_none())?;
        Some(match (end && self.problem.is_none(), self.start_after) {
            (false, _) => End::Interrupted,
            (true, None) => End::Whole(self.count),
            (true, Some(_)) => End::Continued(self.count),
        })
    }

    pub fn into_record(mut self) -> Result<Record, Invalid> {
        let key = self.key.take().ok_or_else(|| Invalid::without_key("the field `key` is missing"))?;
        let invalid = |detail: String| Invalid::new(&key, detail);
        if self.end.is_some() || self.count.is_some() || self.start_after.is_some() || self.problem.is_some() {
            return Err(invalid(
                "end, count, start_after and problem belong to the end line; remove them".to_owned(),
            ));
        }
        let ((kind, value), expiry) = (self.value().map_err(invalid)?, self.expiry().map_err(invalid)?);
        let timestamp = self.timestamp.map(|raw| timestamp(&unquote(raw))).transpose().map_err(invalid)?;
        Ok(Record {
            content_type: self.content_type,
            meta: self.meta.unwrap_or_default(),
            timestamp,
            ..Record::new(key, kind, value, expiry)
        })
    }

    fn value(&self) -> Result<(Kind, Vec<u8>), String> {
        let kind = self
            .kind
            .as_deref()
            .map(|name| Kind::parse(name).ok_or("kind must be string, json, bytes, counter or list"));
        let kind = kind.transpose()?;
        match (self.value.map(RawValue::get), &self.value_base64) {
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
        let fields = [self.ttl, self.ttl_seconds, self.expires_at];
        match fields.map(|field| field.filter(|raw| raw.get() != "null").map(unquote)) {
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

fn unquote(raw: &RawValue) -> String {
    serde_json::from_str(raw.get()).unwrap_or_else(|_| raw.get().to_owned())
}

fn unix_ms(time: &str) -> Option<u64> {
    let parse = || {
        // As in the REST API, the zone may follow a space, or be a name of UTC.
        let (date, clock) = time.split_at_checked("2030-01-31T".len())?;
        let clock = clock.to_ascii_uppercase().replace(' ', "").replace("UTC", "Z").replace("GMT", "Z");
        let parsed = time.parse::<Timestamp>().or_else(|_| format!("{date}{clock}").parse());
        Some(u64::try_from(parsed.ok()?.as_millisecond()).unwrap_or(0))
    };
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
    let ms = unix_ms(text).filter(|_| !is_seconds).ok_or_else(|| time_format("timestamp"))?;
    // The member checks it exactly, with its own clock.
    let time = i64::try_from(ms)
        .ok()
        .filter(|_| ms < now_ms() + 60_000)
        .and_then(|ms| Timestamp::from_millisecond(ms).ok());
    Ok(time.ok_or("timestamp: it is in the future; correct or remove it")?.to_string())
}
