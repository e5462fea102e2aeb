//! `GET /api/v1/docs/swagger/index.html`: serves the embedded Swagger UI, which loads the document from `openapi`. Needs no token.
//!
//! `build.rs` extracts the script, the style sheet and the licence from the `utoipa-swagger-ui-vendored` crate. The first two are stored
//! gzip-compressed, and decompressed once if a client does not accept gzip.

use std::{io::Read, sync::OnceLock};

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::Code;

use crate::{
    http::{
        request::{coding::Coding, context::RequestContext},
        response::body,
    },
    protocol::problem::Failure,
};

/// Users paste tokens into this page, so it allows no external resources, inline scripts or framing. Swagger UI needs `data:` for the small
/// images in its styles.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

struct File {
    content_type: &'static str,
    bytes: &'static [u8],
    compressed: bool,
    decompressed: &'static OnceLock<Option<Vec<u8>>>,
}

impl File {
    fn decompressed(&self) -> Option<&'static [u8]> {
        let decompress = || {
            let mut plain = Vec::new();
            flate2::read::GzDecoder::new(self.bytes).read_to_end(&mut plain).ok()?;
            Some(plain)
        };
        self.decompressed.get_or_init(decompress).as_deref()
    }
}

macro_rules! file {
    ($content_type:literal, $path:expr, $compressed:literal) => {{
        static DECOMPRESSED: OnceLock<Option<Vec<u8>>> = OnceLock::new();
        File {
            content_type: $content_type,
            bytes: include_bytes!($path),
            compressed: $compressed,
            decompressed: &DECOMPRESSED,
        }
    }};
}

macro_rules! extracted {
    ($name:literal) => {
        concat!(env!("OUT_DIR"), "/", $name)
    };
}

fn file(name: &str) -> Option<File> {
    Some(match name {
        "index.html" => file!("text/html; charset=utf-8", "swagger/index.html", false),
        "start.js" => file!("text/javascript; charset=utf-8", "swagger/start.js", false),
        "swagger-ui-bundle.js" => file!("text/javascript; charset=utf-8", extracted!("swagger-ui-bundle.js.gz"), true),
        "swagger-ui.css" => file!("text/css; charset=utf-8", extracted!("swagger-ui.css.gz"), true),
        // The bundle refers to its third-party notices by the second name.
        "LICENSE.txt" | "swagger-ui-bundle.js.LICENSE.txt" => file!("text/plain; charset=utf-8", extracted!("LICENSE.txt"), false),
        _ => return None,
    })
}

/// Serves the file at `path`, the part after `/docs`.
pub(in crate::http) fn read(ctx: &RequestContext, path: &str) -> Result<Response, Failure> {
    ctx.query()?.finish()?;
    // Redirects are relative, so that they work behind a proxy that adds a path prefix.
    let redirect = match path {
        "" => "docs/swagger/index.html",
        "/" | "/swagger" => "swagger/index.html",
        "/swagger/" => "index.html",
        _ => "",
    };
    if !redirect.is_empty() {
        return Ok((StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, redirect)]).into_response());
    }
    let Some(file) = path.strip_prefix("/swagger/").and_then(file) else {
        let detail = "there is no such page; the API reference is at /api/v1/docs/swagger/index.html, and each error is at \
             /api/v1/docs/errors/<code>";
        return Err(Failure::new(Code::RouteNotFound, detail));
    };
    let needs_decoding = file.compressed && !Coding::accepts_gzip(ctx.headers());
    let plain = needs_decoding.then(|| file.decompressed()).flatten();
    let mut response = body::with_type(file.content_type, plain.unwrap_or(file.bytes).into());
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CACHE_CONTROL, "public, max-age=3600"),
        (header::CONTENT_SECURITY_POLICY, CSP),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    if file.compressed && plain.is_none() {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    Ok(response)
}
