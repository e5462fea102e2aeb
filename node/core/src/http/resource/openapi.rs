//! `GET /api/v1/openapi.json`: the OpenAPI document of the data port. Needs no token.

use std::sync::LazyLock;

use axum::response::Response;
use bytes::Bytes;
use kvfleet_api::openapi;

use crate::{
    http::{
        request::{coding::Coding, context::RequestContext},
        response::{body, compression},
    },
    protocol::problem::Failure,
};

static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| openapi::document(env!("CARGO_PKG_VERSION")).to_string().into());

/// Compressed once for all clients: the document is large, and there is no tenant to charge an encoder to.
static GZIP: LazyLock<Bytes> = LazyLock::new(|| compression::compress_all(Coding::Gzip, &DOCUMENT).unwrap_or_default());
static ZSTD: LazyLock<Bytes> = LazyLock::new(|| compression::compress_all(Coding::Zstd, &DOCUMENT).unwrap_or_default());

pub(in crate::http) fn read(ctx: &RequestContext) -> Result<Response, Failure> {
    ctx.query()?.finish()?;
    let encoded = Coding::for_response(ctx.headers()).map(|coding| match coding {
        Coding::Gzip => (coding, &*GZIP),
        Coding::Zstd => (coding, &*ZSTD),
    });
    let Some((coding, document)) = encoded.filter(|(_, document)| !document.is_empty()) else {
        return Ok(body::with_type("application/json", DOCUMENT.clone().into()));
    };
    let mut response = body::with_type("application/json", document.clone().into());
    compression::set_headers(coding, response.headers_mut());
    Ok(response)
}
