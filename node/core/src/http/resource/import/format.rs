//! Recognises files that are not NDJSON, and names the command that converts them. The API documentation shows each command.

use axum::http::{HeaderMap, header};
use kvfleet_api::Code;
use serde::{Deserialize, de::IgnoredAny};

use crate::{
    http::request::{headers, kind, lines::LineReader, reject},
    protocol::{json, problem::Failure},
};

/// Media types that tools use for one JSON document per line.
const MEDIA_TYPES: &[&str] = &[
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/x-jsonl",
    "application/jsonlines",
    "application/x-jsonlines",
    "application/json-lines",
    "application/x-json-lines",
    "application/x-ldjson",
    "application/stream+json",
    "application/json",
    "text/jsonl",
    // Generated clients send this.
    "application/octet-stream",
];

/// Bytes of a file that are examined.
const SAMPLE_BYTES: usize = 4 << 10;

/// A file format that an import does not accept.
#[derive(Clone, Copy, Debug)]
enum Format {
    Array,
    Indented,
    Joined,
    Truncated,
    Csv,
    Etcd,
    Consul,
    Unknown,
}

impl Format {
    fn failure(self, code: Code) -> Failure {
        match self {
            Format::Array => Failure::new(
                code,
                "this is a JSON array, and an import takes one object per line; convert it with `jq -c '.[]'`",
            ),
            Format::Indented => Failure::new(
                code,
                "this is indented JSON, and an import takes one object per line; convert it with `jq -c .`",
            ),
            Format::Joined => Failure::new(
                code,
                "this line has several JSON objects; send the file with curl's --data-binary, since -d removes line breaks, or convert it with `jq -c .`",
            ),
            Format::Truncated => Failure::new(code, "this line is cut off; copy or export the file again"),
            Format::Csv => Failure::new(
                code,
                "this is CSV, and an import takes one JSON object per line; convert it with Python's csv.DictReader, as docs/api/export-import.md shows",
            ),
            Format::Etcd => Failure::new(
                code,
                "this is an etcd dump, whose keys and values are base64; convert the output of etcdctl with `jq -c '.kvs[] | {key: (.key | @base64d), value_base64: (.value // \"\")}'`",
            ),
            Format::Consul => Failure::new(
                code,
                "this is a Consul dump, whose values are base64; convert the output of consul kv export with `jq -c '.[] | {key, value_base64: (.value // \"\")}'`",
            ),
            Format::Unknown => Failure::new(
                code,
                "an import takes one JSON object per line, such as {\"key\":\"a\",\"value\":\"b\"}; see docs/api/export-import.md for conversions",
            ),
        }
    }
}

/// Fields that identify an entry of another store's dump.
#[derive(Deserialize)]
struct Markers {
    mod_revision: Option<IgnoredAny>,
    #[serde(alias = "Flags")]
    flags: Option<IgnoredAny>,
}

/// Accepts NDJSON under its usual names, and a body without a media type.
pub(super) fn check_media_type(headers: &HeaderMap) -> Result<(), Failure> {
    let Some(media) = headers::text(headers, &header::CONTENT_TYPE)?.map(kind::media_type) else {
        return Ok(());
    };
    let code = Code::UnsupportedMediaType;
    match &*media {
        media if MEDIA_TYPES.contains(&media) => Ok(()),
        "text/csv" | "text/tab-separated-values" => Err(Format::Csv.failure(code).pointer("Content-Type")),
        "application/gzip" | "application/x-gzip" | "application/zstd" => {
            let detail = "send a compressed file as application/x-ndjson, with `Content-Encoding: gzip` or `Content-Encoding: zstd`";
            Err(reject::field(code, "Content-Type", detail))
        }
        _ => Err(reject::field(
            code,
            "Content-Type",
            "this endpoint takes application/x-ndjson: one JSON object per line",
        )),
    }
}

/// Explains a line that did not parse. Returns `None` if the parser's own message is better. May read ahead.
pub(super) async fn explain(line: &[u8], lines: &mut LineReader<'_>) -> Option<Failure> {
    if json::explain_encoding(line).is_some() {
        return None;
    }

    let line = line.trim_ascii();
    let is_complete = serde_json::from_slice::<IgnoredAny>(line).is_ok();
    let following: &[u8] = if is_complete { &[] } else { lines.peek(SAMPLE_BYTES).await };
    let format = detect_document(line, following).or_else(|| detect_line(line, following.trim_ascii_start()))?;
    Some(format.failure(Code::InvalidBody))
}

/// Explains an overlong line that is a whole document.
pub(super) fn explain_start(line: &[u8]) -> Option<Failure> {
    detect_document(line, &[]).map(|format| format.failure(Code::InvalidBody))
}

/// Detects one document that holds all records, whether or not it is indented.
fn detect_document(line: &[u8], following: &[u8]) -> Option<Format> {
    let sample = line.iter().chain(following).take(SAMPLE_BYTES);
    let compact: String = sample
        .filter(|byte| byte.is_ascii_graphic())
        .map(|byte| char::from(byte.to_ascii_lowercase()))
        .collect();
    if compact.starts_with("{\"header\":") || compact.starts_with("{\"kvs\":") {
        return Some(Format::Etcd);
    }
    let before_first_value = compact.strip_prefix('[')?.split("\"value\":").next()?;
    Some(if before_first_value.contains("\"flags\":") {
        Format::Consul
    } else {
        Format::Array
    })
}

fn detect_line(line: &[u8], following: &[u8]) -> Option<Format> {
    if !line.starts_with(b"{") {
        let has_columns = line.iter().any(|byte| b",;\t".contains(byte));
        return Some(if has_columns || line.starts_with(b"sep=") {
            Format::Csv
        } else {
            Format::Unknown
        });
    }
    let mut objects = serde_json::Deserializer::from_slice(line).into_iter::<Markers>();
    match objects.next()? {
        Ok(Markers { mod_revision: Some(_), .. }) => Some(Format::Etcd),
        Ok(Markers { flags: Some(_), .. }) => Some(Format::Consul),
        Ok(_) => matches!(objects.next(), Some(Ok(_))).then_some(Format::Joined),
        Err(error) if !error.is_eof() => None,
        Err(_) if following.is_empty() || following.starts_with(b"{") => Some(Format::Truncated),
        Err(_) => Some(Format::Indented),
    }
}
