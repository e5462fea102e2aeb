//! Strict parsing of JSON bodies. An unknown, missing or mistyped field is rejected with a JSON pointer to it.

mod embed;
mod encoding;
mod object;

pub use embed::{OneLine, embeds_verbatim, is_interoperable, to_line};
pub(crate) use encoding::{explain_encoding, strip_bom, to_utf8};
use kvfleet_api::Code;
pub(crate) use object::{Object, ObjectDeserializer};
use serde::Deserialize;
use serde_path_to_error::{Path, Segment};

use crate::protocol::problem::Failure;

/// Parses the body as a `T`, which may borrow from it. A request body goes through [`to_utf8`] first.
pub(crate) fn parse<'b, T: Deserialize<'b>>(body: &'b [u8]) -> Result<T, Failure> {
    parse_with(body, |error, path| (describe(error, body), json_pointer(path)))
}

/// Like [`parse`], for a body with a password. The error quotes no value and no unknown field, because either may be the password.
pub(crate) fn parse_confidential<'b, T: Deserialize<'b>>(body: &'b [u8]) -> Result<T, Failure> {
    parse_with(body, |error, path| {
        let message = describe(error, body);
        let mut pointer = json_pointer(path);
        let starts = |starts: &[&str]| starts.iter().any(|start| message.starts_with(start));
        if !error.is_data() || starts(&["missing field", "duplicate field"]) {
            return (message, pointer);
        }
        // Only in serde's own messages is the text after the last separator known not to come from the body.
        let expected = match message.rsplit_once(", expected ") {
            Some((_, expected)) if starts(&["invalid ", "unknown "]) => expected,
            _ => "a value of the documented type",
        };
        if starts(&["unknown field"]) {
            pointer.truncate(pointer.rfind('/').unwrap_or(0));
            return (format!("unknown field, expected {expected}"), pointer);
        }
        let subject = if pointer.is_empty() { "it" } else { &pointer };
        (format!("{subject} must be {expected}"), pointer)
    })
}

/// `explain` returns the message and the pointer of an error.
fn parse_with<'b, T: Deserialize<'b>>(
    body: &'b [u8],
    explain: impl Fn(&serde_json::Error, &Path) -> (String, String),
) -> Result<T, Failure> {
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let reject = |(message, pointer): (String, String)| {
        let failure = explain_encoding(body).unwrap_or_else(|| Failure::new(Code::InvalidBody, format!("invalid request body: {message}")));
        failure.pointer(pointer)
    };
    let value = serde_path_to_error::deserialize(ObjectDeserializer(&mut deserializer))
        .map_err(|error| reject(explain(error.inner(), error.path())))?;
    deserializer
        .end()
        .map_err(|error| reject((describe(&error, body), String::new())))?;
    Ok(value)
}

/// Returns the parser's message, with a hint for the mistakes that people and tools often make.
fn describe(error: &serde_json::Error, body: &[u8]) -> String {
    let line = body.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1));
    let rest = line.and_then(|line| line.get(error.column().saturating_sub(1)..));
    let cause = match rest.unwrap_or_default() {
        _ if body.trim_ascii().is_empty() => return "it is empty; send a JSON document".to_owned(),
        _ if !error.is_syntax() => return error.to_string(),
        [b'N', b'a', b'N', ..] | [b'I', b'n', b'f', ..] => "JSON has no NaN or Infinity: write null or a string",
        [b'/', b'/' | b'*', ..] | [b'#', ..] => "JSON has no comments: remove it",
        [b'`', ..] => "remove the Markdown fence",
        [b'\'', ..] | [0xe2, 0x80, 0x9c | 0x9d, ..] => "JSON needs straight double quotes",
        _ => return error.to_string(),
    };
    format!("{error}; {cause}")
}

/// The failure for an invalid field at this JSON pointer.
pub(crate) fn invalid(pointer: &str, detail: &str) -> Failure {
    let subject = if pointer.is_empty() { "the body" } else { pointer };
    Failure::new(Code::InvalidBody, format!("{subject}: {detail}")).pointer(pointer)
}

/// Formats a path as a JSON pointer (RFC 6901).
fn json_pointer(path: &Path) -> String {
    let segments = path.iter().filter_map(|segment| match segment {
        Segment::Seq { index } => Some(format!("/{index}")),
        Segment::Map { key } => Some(format!("/{}", key.replace('~', "~0").replace('/', "~1"))),
        Segment::Enum { .. } | Segment::Unknown => None,
    });
    segments.collect()
}

#[cfg(test)]
mod tests {
    use axum::body::Bytes;

    use super::*;
    use kvfleet_api::tenant::{TenantConfig, TenantLimits};

    fn config() -> serde_json::Value {
        let limits = TenantLimits::default();
        let config = TenantConfig {
            uid: "u".into(),
            owner: "apps/acme".into(),
            generation: 1,
            cluster_generation: 1,
            credential_generation: 1,
            previous_credential_issued_at: None,
            limits,
        };
        serde_json::to_value(config).expect("serialises")
    }

    /// Returns the pointer and the detail of the error for a configuration with this edit.
    fn parse_error(edit: fn(&mut serde_json::Value)) -> (String, String) {
        let mut value = config();
        edit(&mut value);
        let body = Bytes::from(value.to_string());
        let Failure(problem) = parse::<TenantConfig>(&body).expect_err("the configuration is invalid");
        (problem.pointer.unwrap_or_default(), problem.detail)
    }

    #[test]
    fn error_points_to_the_invalid_field() {
        parse::<TenantConfig>(&Bytes::from(config().to_string())).expect("the unchanged configuration is valid");

        let (pointer, _) = parse_error(|value| value["limits"]["quotaStorage"] = "1Gi".into());
        assert_eq!(pointer, "/limits/quotaStorage");
        let (pointer, detail) = parse_error(|value| value["limits"]["quota"] = 1.into());
        assert_eq!(pointer, "/limits/quota");
        assert!(detail.contains("unknown field `quota`"), "{detail}");
        let (_, detail) = parse_error(|value| drop(value.as_object_mut().expect("an object").remove("uid")));
        assert!(detail.contains("missing field `uid`"), "{detail}");
    }

    #[test]
    fn trailing_data_is_rejected() {
        let body = Bytes::from(format!("{}x", config()));
        assert!(parse::<TenantConfig>(&body).is_err());
    }
}
