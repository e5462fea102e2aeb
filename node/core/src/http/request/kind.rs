//! Determines the kind of a value from `KV-Kind`, or else from `Content-Type`, and validates the value against it. A value is never
//! changed, except for the text encoding of JSON and lists.

use axum::http::{HeaderMap, HeaderName, header};
pub(in crate::http) use kvfleet_api::record::rules::{ITEM_TYPE, is_media_type, is_too_deep, media_type};
use kvfleet_api::{
    Code, header as kv,
    record::rules::{self, InvalidValue, MAX_JSON_DEPTH, MAX_TYPE_BYTES},
};

use super::{headers, reject};
use crate::{protocol::problem::Failure, state::Kind};

/// The kind and media type that the headers of a write declare.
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

    /// Needs only the headers, so it runs before the body is read.
    pub(in crate::http) fn parse(headers: &HeaderMap) -> Result<Self, Failure> {
        let content_type = headers::text(headers, &header::CONTENT_TYPE)?;
        if content_type.is_some_and(|text| text.len() > MAX_TYPE_BYTES) {
            return Err(reject::parameter(
                "Content-Type",
                format!("must have at most {MAX_TYPE_BYTES} characters"),
            ));
        }
        let media = content_type.map(media_type).unwrap_or_default();
        if media == ITEM_TYPE {
            let detail = "a write takes the value itself, not an envelope";
            return Err(reject::field(Code::UnsupportedMediaType, "Content-Type", detail));
        }
        let kind = match headers::text(headers, &const { HeaderName::from_static(kv::KIND) })? {
            None => kind_for_media(&media),
            Some(name) => Kind::parse(name).ok_or_else(|| reject::parameter("KV-Kind", "must be string, json, bytes, counter or list"))?,
        };
        Ok(DeclaredKind {
            kind,
            content_type: content_type.map(str::to_owned),
        })
    }
}

/// Rejects a body whose `Content-Type` is set and is not JSON.
pub(in crate::http) fn check_json(headers: &HeaderMap) -> Result<(), Failure> {
    check_media(headers, "application/json")
}

/// Rejects a body whose `Content-Type` is set and is not `expected`.
pub(in crate::http) fn check_media(headers: &HeaderMap, expected: &str) -> Result<(), Failure> {
    let media = headers::text(headers, &header::CONTENT_TYPE)?.map(media_type);
    if media.is_none_or(|media| media == expected) {
        return Ok(());
    }
    let detail = format!("this endpoint takes {expected}; with curl, add -H 'Content-Type: {expected}'");
    Err(reject::field(Code::UnsupportedMediaType, "Content-Type", detail))
}

/// Checks that a value is valid for this kind.
pub(in crate::http) fn check(kind: Kind, value: &[u8]) -> Result<(), Failure> {
    let detail = match rules::check_value(kind, value) {
        Ok(()) => return Ok(()),
        Err(InvalidValue::NotUtf8(offset)) => {
            format!("the value is not UTF-8 (byte {offset}); convert text to UTF-8, or send binary data with KV-Kind: bytes")
        }
        Err(InvalidValue::NotJson(error)) => match crate::protocol::json::explain_encoding(value) {
            Some(failure) => return Err(failure.pointer("")),
            None => format!("the value is not valid JSON: {error}; send it with KV-Kind: string, or correct it"),
        },
        Err(InvalidValue::TooDeep) => {
            format!("the value is nested more than {MAX_JSON_DEPTH} levels deep; send it with KV-Kind: string, or flatten it")
        }
        Err(InvalidValue::NotList(error)) => {
            format!("a list is a JSON array of strings: {error}; correct it, or send it with KV-Kind: json")
        }
        Err(InvalidValue::NotCounter) => "a counter must be a 64-bit integer, such as -17, without a plus sign or leading zeros".to_owned(),
    };
    Err(Failure::new(Code::InvalidBody, detail).pointer(""))
}

/// The kinds for which a value is valid.
pub(in crate::http) fn valid_kinds(value: &[u8]) -> Vec<Kind> {
    Kind::ALL.iter().copied().filter(|kind| check(*kind, value).is_ok()).collect()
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
    use axum::http::HeaderValue;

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

    #[test]
    fn value_must_match_its_kind() {
        let fits = |kind, value: &[u8]| check(kind, value).is_ok();
        assert!(fits(Kind::String, "ü".as_bytes()) && fits(Kind::String, b"") && fits(Kind::Bytes, &[0xff]));
        assert!(fits(Kind::Json, b" {\"a\": 1e999, \"a\": 2} ") && fits(Kind::Json, b"null"));
        assert!(fits(Kind::List, b" [\"a\", \"\"] ") && fits(Kind::List, b"[]"));
        let deep = |levels| "[".repeat(levels) + "\"\\\"[{\"" + &"]".repeat(levels);
        assert!(fits(Kind::Json, deep(MAX_JSON_DEPTH).as_bytes()) && !fits(Kind::Json, deep(MAX_JSON_DEPTH + 1).as_bytes()));
        assert!(
            fits(Kind::Json, format!("[{}1]", "[],".repeat(MAX_JSON_DEPTH)).as_bytes()),
            "wide but not deep"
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
