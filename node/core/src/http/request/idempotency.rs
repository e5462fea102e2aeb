//! Parses `Idempotency-Key` (draft-ietf-httpapi-idempotency-key-header) and `KV-Sequence`, and computes the ids by which a retry is
//! recognized. `state::entries::request_id` handles the retry.
//!
//! The draft defines the key as a quoted string. Many clients omit the quotes, so both spellings are accepted as the same key.

use axum::http::{HeaderMap, HeaderName, Method, Uri, header, request::Parts};
use kvfleet_api::{Code, header as kv};
use ring::digest::{Context, SHA256};
use xxhash_rust::xxh3::xxh3_128;

use super::{canonical, context::RequestContext, headers, reject};
use crate::{protocol::problem::Failure, state::RequestId};

const MAX_KEY_BYTES: usize = 255;

fn parse_key(headers: &HeaderMap) -> Result<Option<String>, Failure> {
    let Some(text) = headers::text(headers, &const { HeaderName::from_static(kv::IDEMPOTENCY_KEY) })? else {
        return Ok(None);
    };
    let detail = "must be 1 to 255 visible ASCII characters, such as \"6f1c9f0e\"; use a random UUID for each new request";
    let key = unquote(text).filter(|key| (1..=MAX_KEY_BYTES).contains(&key.len()));
    key.map(Some).ok_or_else(|| reject::parameter("Idempotency-Key", detail))
}

fn parse_sequence(headers: &HeaderMap) -> Result<Option<u64>, Failure> {
    let Some(text) = headers::text(headers, &const { HeaderName::from_static(kv::SEQUENCE) })? else {
        return Ok(None);
    };
    let sequence = text.parse().ok().filter(|sequence| *sequence > 0);
    let detail = "must be a whole number from 1, and higher for each new request with the same Idempotency-Key";
    sequence.map(Some).ok_or_else(|| reject::parameter("KV-Sequence", detail))
}

/// Returns the content of a quoted string, or the text itself if it has no quotes. Returns `None` if it is malformed.
fn unquote(text: &str) -> Option<String> {
    let Some(quoted) = text.strip_prefix('"') else {
        return text
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b',' | b';' | b'\\'))
            .then(|| text.to_owned());
    };
    let mut key = String::new();
    let mut chars = quoted.chars();
    loop {
        match chars.next()? {
            '"' => return chars.as_str().is_empty().then_some(key),
            '\\' => key.push(chars.next().filter(|character| matches!(character, '"' | '\\'))?),
            character => key.push(character),
        }
    }
}

/// The meaning of a request body, which decides the differences that a retry may have.
#[derive(Clone, Copy, Debug)]
pub(in crate::http) enum Payload<'m> {
    /// JSON instructions of this media type. The spelling of `Content-Type` does not matter.
    Command(&'m str),
    /// A JSON value, which is stored with its `Content-Type`.
    JsonValue,
    /// Any other value: every byte counts.
    Opaque,
}

impl Payload<'_> {
    /// The body of a POST.
    pub(in crate::http) const JSON: Self = Payload::Command("application/json");
}

/// The ids under which a request may be cached; empty without a key. A new request is cached under the first.
///
/// They differ in the content hash: one for each canonical form, and one for the request as it was sent, which release 0.2.0 stores.
#[derive(Debug)]
pub(in crate::http) struct RequestIds(Vec<RequestId>);

impl RequestIds {
    /// Proposes the write under each id until one is not refused as a mismatch. Such a refusal changes nothing.
    pub(in crate::http) async fn submit<W: Clone, T, F>(&self, write: W, propose: impl Fn(W, Option<RequestId>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let others = self.0.split_last().map_or(&[][..], |(_, others)| others);
        for id in others {
            match propose(write.clone(), Some(*id)).await {
                Err(Failure(problem)) if problem.code == Code::IdempotencyMismatch => {}
                outcome => return outcome,
            }
        }
        propose(write, self.0.last().copied()).await
    }
}

impl RequestContext {
    /// Computes the ids of this request. `returns_record` is whether the response includes the record.
    pub(in crate::http) fn request_ids(&self, body: &[u8], payload: Payload<'_>, returns_record: bool) -> Result<RequestIds, Failure> {
        let (key, sequence) = match (parse_key(self.headers())?, parse_sequence(self.headers())?) {
            (Some(key), sequence) => (hash_parts([key.as_bytes()]), sequence.unwrap_or(0)),
            (None, None) => return Ok(RequestIds(Vec::new())),
            (None, Some(_)) => return Err(reject::parameter("KV-Sequence", "needs an Idempotency-Key; send both, or neither")),
        };
        let id = |content| RequestId {
            key: key.wrapping_add(sequence.into()),
            content,
            returns_record,
            sequence,
        };
        let Parts { method, uri, headers, .. } = &self.head;
        if sequence > 0 {
            return Ok(RequestIds(vec![id(sequenced_hash(method, uri, headers, body))]));
        }
        let contents = content_hashes(method, uri.path(), uri.query(), headers, body, payload);
        Ok(RequestIds(contents.into_iter().map(id).collect()))
    }
}

/// Returns the headers that determine the request's effect, sorted. A retry may differ in the timeout and the preferred response.
fn relevant_headers(headers: &HeaderMap) -> Vec<(&str, &[u8])> {
    let is_relevant =
        |name: &str| matches!(name, "content-type" | "if-match" | "if-none-match") || (name.starts_with("kv-") && name != kv::TIMEOUT);
    let all = headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    let mut relevant: Vec<_> = all.filter(|(name, _)| is_relevant(name)).collect();
    relevant.sort_unstable();
    relevant
}

/// Returns the query parameters that determine the request's effect. An absent query is one empty parameter.
fn relevant_params(query: Option<&str>) -> Vec<&str> {
    query
        .unwrap_or_default()
        .split('&')
        .filter(|param| !param.starts_with("ack="))
        .collect()
}

/// Hashes a request with a sequence. Clients send one with every write, so the body is not parsed, and gets only a fast checksum.
fn sequenced_hash(method: &Method, uri: &Uri, headers: &HeaderMap, body: &[u8]) -> u128 {
    let mut params = relevant_params(uri.query());
    params.retain(|param| !param.is_empty());
    params.sort_unstable();
    content_hash(
        method,
        uri.path(),
        &relevant_headers(headers),
        &params,
        &xxh3_128(body).to_be_bytes(),
    )
}

/// Hashes a request without a sequence, in each form in which it may be stored.
fn content_hashes(method: &Method, path: &str, query: Option<&str>, headers: &HeaderMap, body: &[u8], payload: Payload<'_>) -> Vec<u128> {
    let mut relevant = relevant_headers(headers);
    let mut params = relevant_params(query);
    let as_sent = content_hash(method, path, &relevant, &params, body);

    // The canonical query is that of the clients: `timestamp` comes last.
    params.retain(|param| !param.is_empty());
    params.sort_unstable_by_key(|param| (param.starts_with("timestamp="), *param));
    params.resize(params.len().max(1), "");
    if let Payload::Command(media) = payload {
        relevant.retain(|(name, _)| *name != header::CONTENT_TYPE);
        relevant.insert(0, ("content-type", media.as_bytes()));
    }
    let forms = match payload {
        Payload::Command(_) | Payload::JsonValue => canonical::forms(body),
        Payload::Opaque => Vec::new(),
    };
    let bodies = forms.iter().map(String::as_bytes).chain(forms.is_empty().then_some(body));
    let mut contents: Vec<u128> = bodies.map(|body| content_hash(method, path, &relevant, &params, body)).collect();
    // Any retry finds a canonical hash. If the hash as sent is one, it is the best to store: members of 0.2.0 find it too.
    match contents.iter().position(|content| *content == as_sent) {
        Some(position) => contents.swap(0, position),
        None => contents.push(as_sent),
    }
    contents
}

fn content_hash(method: &Method, path: &str, headers: &[(&str, &[u8])], query: &[&str], body: &[u8]) -> u128 {
    let count = headers.len().to_be_bytes();
    let parts = [method.as_str().as_bytes(), path.as_bytes(), count.as_slice()].into_iter();
    let headers = headers.iter().flat_map(|(name, value)| [name.as_bytes(), *value]);
    hash_parts(parts.chain(headers).chain(query.iter().map(|param| param.as_bytes())).chain([body]))
}

/// A collision-resistant hash: the first 128 bits of SHA-256 over the length-prefixed parts.
fn hash_parts<'p>(parts: impl IntoIterator<Item = &'p [u8]>) -> u128 {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&part.len().to_be_bytes());
        context.update(part);
    }
    let digest = context.finish();
    digest
        .as_ref()
        .iter()
        .take(16)
        .fold(0, |number, byte| number << 8 | u128::from(*byte))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn parsed(text: &str) -> Option<String> {
        let header = (HeaderName::from_static(kv::IDEMPOTENCY_KEY), HeaderValue::from_str(text).unwrap());
        parse_key(&[header].into_iter().collect()).ok().flatten()
    }

    #[test]
    fn key_may_be_quoted_or_bare() {
        for (text, expected) in [
            ("\"8e03978e-40d5-43e8\"", "8e03978e-40d5-43e8"),
            ("8e03978e-40d5-43e8", "8e03978e-40d5-43e8"),
            ("  \"a b, c\"", "a b, c"),
            (r#""a\"b\\""#, r#"a"b\"#),
        ] {
            assert_eq!(parsed(text).as_deref(), Some(expected), "{text}");
        }
        for text in ["", "\"\"", "\"a", "a\"", "\"a\"b", "\"a\";p=1", "a b", "a,b", r#""a\b""#] {
            assert_eq!(parsed(text), None, "{text}");
        }
        assert!(parsed(&"k".repeat(255)).is_some() && parsed(&"k".repeat(256)).is_none());
    }

    /// The hash of 0.2.0 is written out here: it is stored, and both releases must compute the same.
    #[test]
    fn previous_release_hash_is_found_and_usually_stored() {
        let headers = [(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))]
            .into_iter()
            .collect();
        for (body, is_stored) in [
            (r#"{"add":1,"min":0,"max":9,"ttl":"5000ms"}"#, true),
            (r#"{"add": 1, "min": 0}"#, true),
            (r#"{"op":"push","values":["é"],"end":"tail","ttl":"5000ms"}"#, true),
            (r#"{"op":"push","ttl":"5000ms","values":["é"]}"#, true),
            (
                r#"{"atomic":true,"ops":[{"op":"add","key":"n","ttl":"5000ms","add":1,"if":{"exists":true}}]}"#,
                true,
            ),
            (
                r#"{"if":[{"key":"a","revision":1}],"then":[{"op":"put","key":"a","value":"1","kind":"json"}],"else":[]}"#,
                true,
            ),
            (r#"{ "min": 0, "add": 1 }"#, false),
        ] {
            let count = 1_usize.to_be_bytes();
            let released = hash_parts([
                &b"POST"[..],
                b"/a",
                &count,
                b"content-type",
                b"application/json",
                b"",
                body.as_bytes(),
            ]);
            let contents = content_hashes(&Method::POST, "/a", None, &headers, body.as_bytes(), Payload::JSON);
            assert!(contents.contains(&released), "{body}");
            assert_eq!(contents[0] == released, is_stored, "{body}");
        }
    }

    #[test]
    fn hash_covers_only_the_effect_of_a_request() {
        let hash = |path: &str, query: &str, headers: &[(&'static str, &'static str)], body: &str| {
            let pairs = headers
                .iter()
                .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
            content_hashes(&Method::POST, path, Some(query), &pairs.collect(), body.as_bytes(), Payload::Opaque)[0]
        };
        let first = hash("/a", "ttl=5", &[("kv-kind", "json"), ("kv-meta-a", "1")], "b");
        assert_eq!(
            first,
            hash(
                "/a",
                "ttl=5&ack=all",
                &[
                    ("kv-meta-a", "1"),
                    ("kv-timeout", "5s"),
                    ("kv-kind", "json"),
                    ("prefer", "return=minimal")
                ],
                "b"
            )
        );
        for other in [
            hash("/b", "ttl=5", &[("kv-kind", "json"), ("kv-meta-a", "1")], "b"),
            hash("/a", "ttl=6", &[("kv-kind", "json"), ("kv-meta-a", "1")], "b"),
            hash("/a", "ttl=5", &[("kv-kind", "json"), ("kv-meta-a", "2")], "b"),
            hash("/a", "ttl=5", &[("kv-kind", "json")], "b"),
            hash("/a", "ttl=5", &[("kv-kind", "json"), ("kv-meta-a", "1")], "c"),
        ] {
            assert_ne!(first, other);
        }
    }
}
