//! `GET /api/v1/openapi.json`: what this port does, for programs. Open to any caller, like a manual.

use std::sync::LazyLock;

use axum::response::Response;
use bytes::Bytes;
use kvfleet_api::openapi;

use crate::{
    http::{
        reply::{body, compressed},
        request::{call::Call, coding::Coding},
    },
    protocol::problem::Failure,
};

static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| openapi::document(env!("CARGO_PKG_VERSION")).to_string().into());

/// Compressed once for all callers: it is long, and no tenant's whose memory it could take.
static GZIP: LazyLock<Bytes> = LazyLock::new(|| compressed::whole(Coding::Gzip, &DOCUMENT).unwrap_or_default());
static ZSTD: LazyLock<Bytes> = LazyLock::new(|| compressed::whole(Coding::Zstd, &DOCUMENT).unwrap_or_default());

pub(in crate::http) fn read(call: &Call) -> Result<Response, Failure> {
    call.query()?.finish()?;
    let wanted = Coding::of_answer(call.headers()).map(|coding| match coding {
        Coding::Gzip => (coding, &*GZIP),
        Coding::Zstd => (coding, &*ZSTD),
    });
    let Some((coding, document)) = wanted.filter(|(_, document)| !document.is_empty()) else {
        return Ok(body::typed("application/json", DOCUMENT.clone().into()));
    };
    let mut response = body::typed("application/json", document.clone().into());
    compressed::tell(coding, response.headers_mut());
    Ok(response)
}
