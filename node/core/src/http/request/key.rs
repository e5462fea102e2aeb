//! Parses keys from the path or the query, and builds `Location`. The tenant's limit on key length is checked later.

use std::borrow::Cow;

use axum::http::HeaderValue;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::{
    Code,
    path::TENANTS,
    record::rules::{self, InvalidKey},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{
    query::{Query, has_valid_escapes},
    reject,
};
use crate::protocol::{header_value, problem::Failure};

/// Everything but RFC 3986's unreserved characters and `/`.
const PATH_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// A longer key goes into `Location` as base64url, at most 2,731 bytes: nginx returns 502 if the response headers exceed 4 KiB.
const MAX_PERCENT_ENCODED: usize = 3 << 10;

/// Parses the key of a single-record request, from the path or from `key=`. With `key_encoding=base64url` it is base64url.
pub(in crate::http) fn parse(path_key: Option<&str>, query: &mut Query) -> Result<String, Failure> {
    parse_borrowed(path_key, query).map(Cow::into_owned)
}

/// Like [`parse`], but borrows a key in the path that needs no decoding.
pub(in crate::http) fn parse_borrowed<'a>(path_key: Option<&'a str>, query: &mut Query) -> Result<Cow<'a, str>, Failure> {
    let in_query = query.take("key")?;
    let encoding = query.take("key_encoding")?;
    let text = match (path_key, in_query) {
        (Some(raw), None) => decode(raw)?,
        (None, Some(key)) => key.into(),
        (Some(_), Some(_)) => return Err(reject::parameter("key", "the path already names a key; omit key=")),
        (None, None) => {
            let detail = "this request needs a key: put it after /keys/, or pass it as key=";
            return Err(reject::parameter("key", detail));
        }
    };
    apply_encoding(text, encoding.as_deref())
}

/// Parses every `key=` of a multi-record request, in order. All keys have the same encoding.
pub(in crate::http) fn parse_all(query: &mut Query) -> Result<Vec<String>, Failure> {
    let encoding = query.take("key_encoding")?;
    let in_query = query.take_all("key").into_iter();
    in_query
        .map(|text| apply_encoding(text.into(), encoding.as_deref()).map(Cow::into_owned))
        .collect()
}

fn apply_encoding<'a>(text: Cow<'a, str>, encoding: Option<&str>) -> Result<Cow<'a, str>, Failure> {
    let key = match encoding {
        None => text,
        Some("base64url") => {
            let bytes = URL_SAFE_NO_PAD
                .decode(text.trim_end_matches('='))
                .map_err(|_| invalid("the key is not valid base64url, which key_encoding requires"))?;
            String::from_utf8(bytes).map_err(|_| invalid("the key must be UTF-8"))?.into()
        }
        Some(_) => return Err(reject::parameter("key_encoding", "the only encoding is base64url")),
    };
    check(key)
}

/// Checks the rules that apply to the keys of all tenants.
pub(in crate::http) fn check(key: Cow<'_, str>) -> Result<Cow<'_, str>, Failure> {
    match rules::check_key(&key) {
        Ok(()) => Ok(key),
        Err(InvalidKey::Empty) => Err(invalid("the key is empty; it must have at least one character")),
        Err(InvalidKey::Nul) => Err(invalid("the key must not contain NUL (%00)")),
    }
}

/// Percent-decodes once. `+` stays as it is, because this is a path and not a form.
pub(in crate::http) fn decode(raw: &str) -> Result<Cow<'_, str>, Failure> {
    if !raw.contains('%') {
        return Ok(raw.into());
    }
    if !has_valid_escapes(raw) {
        return Err(invalid(
            "a `%` in the path must be followed by two hexadecimal digits; `%` itself is %25",
        ));
    }
    percent_decode_str(raw).decode_utf8().map_err(|_| invalid("the key must be UTF-8"))
}

/// The record's URL for `Location`.
pub(in crate::http) fn location(tenant: &str, key: &str) -> HeaderValue {
    // A client's URL library would resolve dot segments; in a query they stay.
    let (separator, encoded) = if key.split('/').any(|segment| matches!(segment, "." | "..")) {
        ("?key=", Cow::from(utf8_percent_encode(key, NON_ALPHANUMERIC)))
    } else {
        ("/", Cow::from(utf8_percent_encode(key, PATH_ESCAPES)))
    };
    if separator.len() + encoded.len() > MAX_PERCENT_ENCODED {
        return header_value::concat(&[TENANTS, tenant, "/keys/", &URL_SAFE_NO_PAD.encode(key), "?key_encoding=base64url"]);
    }
    header_value::concat(&[TENANTS, tenant, "/keys", separator, &encoded])
}

fn invalid(detail: &str) -> Failure {
    Failure::new(Code::InvalidKey, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(path_key: Option<&str>, query: &str) -> Result<String, Code> {
        let mut query = Query::parse(Some(query)).map_err(|failure| failure.0.code)?;
        let key = parse(path_key, &mut query).map_err(|failure| failure.0.code)?;
        query.finish().map_err(|failure| failure.0.code)?;
        Ok(key)
    }

    #[test]
    fn key_is_decoded_exactly_once() {
        for (raw, expected) in [
            ("a", "a"),
            ("a/b", "a/b"),
            ("a%2Fb", "a/b"),
            ("a%2fb/", "a/b/"),
            ("a//b", "a//b"),
            ("/", "/"),
            ("./../a", "./../a"),
            ("a+b", "a+b"),
            ("a%2Bb", "a+b"),
            ("a%20b", "a b"),
            ("a%252Fb", "a%2Fb"),
            ("%C3%BC", "ü"),
            ("ü", "ü"),
            ("%25", "%"),
        ] {
            assert_eq!(key(Some(raw), "").as_deref(), Ok(expected), "{raw}");
        }
        for raw in ["", "%00", "a%00b", "%FF", "%C3", "%", "%2", "%zz", "%é"] {
            assert_eq!(key(Some(raw), ""), Err(Code::InvalidKey), "{raw}");
        }
    }

    #[test]
    fn key_may_be_in_the_query_or_base64url() {
        assert_eq!(key(None, "key=a%2Fb").as_deref(), Ok("a/b"));
        assert_eq!(key(None, "key=../a").as_deref(), Ok("../a"));
        assert_eq!(key(None, "key=a+b").as_deref(), Ok("a b"), "a query is a form: + is a space");
        assert_eq!(key(Some("w7wvLi4"), "key_encoding=base64url").as_deref(), Ok("ü/.."));
        assert_eq!(key(None, "key=w7wvLi4%3D&key_encoding=base64url").as_deref(), Ok("ü/.."));
        assert_eq!(key(None, "key="), Err(Code::InvalidKey));
        assert_eq!(key(Some("a"), "key=b"), Err(Code::InvalidParameter));
        assert_eq!(key(None, ""), Err(Code::InvalidParameter));
        assert_eq!(key(None, "key=a&key=b"), Err(Code::InvalidParameter));
        assert_eq!(key(Some("a"), "key_encoding=hex"), Err(Code::InvalidParameter));
        assert_eq!(key(Some("*"), "key_encoding=base64url"), Err(Code::InvalidKey));
        assert_eq!(key(Some("_w"), "key_encoding=base64url"), Err(Code::InvalidKey));
    }

    #[test]
    fn location_round_trips() {
        for text in ["a", "a/b", "a b", "ü%", "a//b/", "?#", "+"] {
            let location = location("acme", text);
            let raw = location.to_str().unwrap().strip_prefix("/api/v1/tenants/acme/keys/").unwrap();
            assert_eq!(decode(raw).unwrap(), text);
        }
        let dotted = location("acme", "a/../b");
        assert_eq!(
            key(None, dotted.to_str().unwrap().split_once('?').unwrap().1).as_deref(),
            Ok("a/../b")
        );
    }
}
