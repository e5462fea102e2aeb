//! The file format of an import: its media types, and the remedy for a file in another format.

use axum::http::{HeaderMap, header};
use kvfleet_api::Code;

use crate::{
    http::request::{headers, kind, reject},
    protocol::problem::Failure,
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

const REMEDY: &str = "an import takes NDJSON, with one whole record per line, such as {\"key\":\"a\",\"value\":\"b\"} \
    (curl needs --data-binary, since -d removes line breaks); for other JSON, CSV and the dumps of other stores, use `kubectl kv import`";

/// Accepts NDJSON under its usual names, and a body without a media type.
pub(super) fn check_media_type(headers: &HeaderMap) -> Result<(), Failure> {
    let Some(media) = headers::text(headers, &header::CONTENT_TYPE)?.map(kind::media_type) else {
        return Ok(());
    };
    let code = Code::UnsupportedMediaType;
    match &*media {
        media if MEDIA_TYPES.contains(&media) => Ok(()),
        "application/gzip" | "application/x-gzip" | "application/zstd" => {
            let detail = "send a compressed file as application/x-ndjson, with `Content-Encoding: gzip` or `Content-Encoding: zstd`";
            Err(reject::field(code, "Content-Type", detail))
        }
        _ => Err(with_remedy(reject::field(code, "Content-Type", "send application/x-ndjson"))),
    }
}

/// Appends the remedy to the failure of a line or a file that is not NDJSON.
pub(super) fn with_remedy(Failure(mut problem): Failure) -> Failure {
    problem.detail = format!("{}; {REMEDY}", problem.detail);
    Failure(problem)
}
