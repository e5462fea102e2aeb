//! The kind of a value. In: `KV-Kind`, else `Content-Type`; and the value. Out: the kind, when the value fits it. Only the text encoding
//! of JSON and of a list is ever changed.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use kvfleet_api::{Code, header as kv};
use serde::de::IgnoredAny;

use super::{headers, reject};
use crate::{
    protocol::problem::Failure,
    state::{Kind, each_element, parse_counter},
};

/// The media type of an envelope.
pub(in crate::http) const ITEM_TYPE: &str = "application/vnd.kv.item+json";

/// A media type is kept with the record and charged to no quota, so it is short.
const MAX_TYPE_BYTES: usize = 256;

/// Objects and lists that a JSON value may have inside each other: as many as serde and a patch go into. Most programs that read JSON have a limit
/// of that kind, or run out of stack.
pub(in crate::http) const MAX_DEPTH: usize = 128;

/// What the head of a write says of its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::http) struct DeclaredKind {
    pub(in crate::http) kind: Kind,
    pub(in crate::http) content_type: Option<String>,
}

impl DeclaredKind {
    /// Converts a JSON value or a list to UTF-8 without a byte order mark. Other kinds keep their bytes, and so does a value whose media
    /// type names UTF-16, because that type would be stored with it.
    pub(in crate::http) fn decode(&self, value: bytes::Bytes) -> Result<bytes::Bytes, Failure> {
        let names_utf16 = |media: &str| media.as_bytes().windows(6).any(|word| word.eq_ignore_ascii_case(b"utf-16"));
        if matches!(self.kind, Kind::Json | Kind::List) && !self.content_type.as_deref().is_some_and(names_utf16) {
            return crate::protocol::json::to_utf8(value);
        }
        Ok(value)
    }

    /// Before the body is read.
    pub(in crate::http) fn parse(headers: &HeaderMap) -> Result<Self, Failure> {
        let content_type = headers::text(headers, &header::CONTENT_TYPE)?;
        if content_type.is_some_and(|text| text.len() > MAX_TYPE_BYTES) {
            return Err(reject::parameter(
                "Content-Type",
                format!("it may have at most {MAX_TYPE_BYTES} characters"),
            ));
        }
        let media = content_type.map(media_type).unwrap_or_default();
        if media == ITEM_TYPE {
            let detail = "a write takes the value itself, not an envelope";
            return Err(reject::field(Code::UnsupportedMediaType, "Content-Type", detail));
        }
        let kind = match headers::text(headers, &HeaderName::from_static(kv::KIND))? {
            None => kind_for_media(&media),
            Some(name) => Kind::parse(name).ok_or_else(|| reject::parameter("KV-Kind", "it is string, json, bytes, counter or list"))?,
        };
        Ok(DeclaredKind {
            kind,
            content_type: content_type.map(str::to_owned),
        })
    }
}

/// Whether a media type that came in a body can go out as a header.
pub(in crate::http) fn is_media_type(text: &str) -> bool {
    // No more is asked of it than of a header: what was taken from there comes back in an import.
    text.len() <= MAX_TYPE_BYTES && text.trim() == text && HeaderValue::from_str(text).is_ok() && media_type(text) != ITEM_TYPE
}

/// Refuses a body that says to be something else than JSON.
pub(in crate::http) fn check_json(headers: &HeaderMap) -> Result<(), Failure> {
    check_media(headers, "application/json")
}

/// Refuses a body that says to be something else than this.
pub(in crate::http) fn check_media(headers: &HeaderMap, expected: &str) -> Result<(), Failure> {
    let media = headers::text(headers, &header::CONTENT_TYPE)?.map(media_type);
    if media.is_none_or(|media| media == expected) {
        return Ok(());
    }
    let detail = format!("this call takes {expected}");
    Err(reject::field(Code::UnsupportedMediaType, "Content-Type", detail))
}

/// Whether a value is of this kind.
pub(in crate::http) fn check(kind: Kind, value: &[u8]) -> Result<(), Failure> {
    let reject = |detail: String| Failure::new(Code::InvalidBody, detail).pointer("");
    if kind == Kind::Bytes {
        return Ok(());
    }
    let text = std::str::from_utf8(value).map_err(|error| {
        let offset = error.valid_up_to();
        reject(format!(
            "the value is not UTF-8 (byte {offset}); send it with KV-Kind: bytes, or convert it"
        ))
    })?;
    if kind == Kind::Json {
        let not_json = |error| {
            reject(format!(
                "the value is no JSON: {error}; send it with KV-Kind: string, or correct it"
            ))
        };
        serde_json::from_str::<IgnoredAny>(text).map_err(not_json)?;
        if is_too_deep(value) {
            return Err(reject(format!(
                "the value is more than {MAX_DEPTH} objects and lists deep; send it with KV-Kind: string, or make it flatter"
            )));
        }
    }
    if kind == Kind::List {
        let not_list = |error| {
            reject(format!(
                "a list is a JSON array of strings: {error}; correct it, or send it with KV-Kind: json"
            ))
        };
        each_element(value, |_| {}).map_err(not_list)?;
    }
    if kind == Kind::Counter && parse_counter(value).is_none() {
        return Err(reject(
            "a counter is a whole number of 64 bits, such as -17, without a plus or leading zeros".to_owned(),
        ));
    }
    Ok(())
}

/// Whether JSON goes deeper than [`MAX_DEPTH`].
pub(in crate::http) fn is_too_deep(json: &[u8]) -> bool {
    // Nearly every value has no more of them in all.
    if json.iter().filter(|byte| matches!(byte, b'[' | b'{')).count() <= MAX_DEPTH {
        return false;
    }
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    json.iter().any(|byte| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => depth += 1,
            b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth > MAX_DEPTH
    })
}

/// The kinds that a value may be of.
pub(in crate::http) fn valid_kinds(value: &[u8]) -> Vec<Kind> {
    Kind::ALL.iter().copied().filter(|kind| check(*kind, value).is_ok()).collect()
}

/// The type without its parameters, lower case.
pub(in crate::http) fn media_type(text: &str) -> String {
    text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

fn kind_for_media(media: &str) -> Kind {
    if media.starts_with("text/") {
        Kind::String
    } else if media == "application/json" || media.ends_with("+json") {
        Kind::Json
    } else {
        Kind::Bytes
    }
}

/// The media type of a value that was sent without one.
pub(in crate::http) fn default_type(kind: Kind) -> &'static str {
    match kind {
        Kind::String => "text/plain; charset=utf-8",
        Kind::Json | Kind::List => "application/json",
        Kind::Bytes => "application/octet-stream",
        Kind::Counter => "text/plain; charset=utf-8",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(pairs: &[(&'static str, &'static str)]) -> Result<Kind, Code> {
        let headers = pairs
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        DeclaredKind::parse(&headers.collect())
            .map(|declared| declared.kind)
            .map_err(|failure| failure.0.code)
    }

    #[test]
    fn kind_header_overrides_the_media_type() {
        for (pairs, expected) in [
            (&[][..], Ok(Kind::Bytes)),
            (&[("content-type", "text/plain")], Ok(Kind::String)),
            (&[("content-type", "Text/HTML; charset=utf-8")], Ok(Kind::String)),
            (&[("content-type", "application/json")], Ok(Kind::Json)),
            (&[("content-type", "application/json; charset=utf-8")], Ok(Kind::Json)),
            (&[("content-type", "application/problem+json")], Ok(Kind::Json)),
            (&[("content-type", "application/octet-stream")], Ok(Kind::Bytes)),
            (&[("content-type", "image/png")], Ok(Kind::Bytes)),
            (&[("content-type", "text/plain"), ("kv-kind", "bytes")], Ok(Kind::Bytes)),
            (&[("kv-kind", "json")], Ok(Kind::Json)),
            (&[("kv-kind", "string")], Ok(Kind::String)),
            (&[("kv-kind", "list")], Ok(Kind::List)),
            (&[("kv-kind", "set")], Err(Code::InvalidParameter)),
            (&[("content-type", ITEM_TYPE)], Err(Code::UnsupportedMediaType)),
        ] {
            assert_eq!(declared(pairs), expected, "{pairs:?}");
        }
    }

    /// covers row 44
    #[test]
    fn value_must_match_its_kind() {
        let fits = |kind, value: &[u8]| check(kind, value).is_ok();
        assert!(fits(Kind::String, "ü".as_bytes()) && fits(Kind::String, b"") && fits(Kind::Bytes, &[0xff]));
        assert!(fits(Kind::Json, b" {\"a\": 1e999, \"a\": 2} ") && fits(Kind::Json, b"null"));
        assert!(fits(Kind::List, b" [\"a\", \"\"] ") && fits(Kind::List, b"[]"));
        let deep = |levels| "[".repeat(levels) + "\"\\\"[{\"" + &"]".repeat(levels);
        assert!(fits(Kind::Json, deep(MAX_DEPTH).as_bytes()) && !fits(Kind::Json, deep(MAX_DEPTH + 1).as_bytes()));
        assert!(
            fits(Kind::Json, format!("[{}1]", "[],".repeat(MAX_DEPTH)).as_bytes()),
            "many, and not deep"
        );
        for (kind, value) in [
            (Kind::String, &[0xff][..]),
            (Kind::Json, b""),
            (Kind::Json, b"{"),
            (Kind::Json, b"{} x"),
            (Kind::Json, b"\"\xff\""),
            (Kind::List, b"{}"),
            (Kind::List, b"[1]"),
        ] {
            assert!(!fits(kind, value), "{kind:?} {value:?}");
        }
    }
}
