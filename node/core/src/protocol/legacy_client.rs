//! Recognizes the Rust client of release 0.1.0, which rejects responses with newer fields (docs/internals/adr/0003).

use axum::{
    Json,
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
};
use serde::Serialize;
use serde_json::Value;

/// Whether a request has the headers of that client: `Accept: */*` and no `User-Agent`.
pub(crate) fn is_v0_1(headers: &HeaderMap) -> bool {
    !headers.contains_key(header::USER_AGENT) && headers.get(header::ACCEPT).is_some_and(|accept| accept == "*/*")
}

/// Responds with `body`, converted by `v0_1` if the request comes from that client.
pub(crate) fn json<T: Serialize + ?Sized>(headers: &HeaderMap, body: &T, v0_1: impl FnOnce(&T) -> Value) -> Response {
    if is_v0_1(headers) {
        Json(v0_1(body)).into_response()
    } else {
        Json(body).into_response()
    }
}
