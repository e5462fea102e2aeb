//! The HTTP interface. The shell and the assets are public and hold no data. Everything else needs the secret.

use std::{sync::Arc, time::Instant};

use axum::{
    Json, Router,
    body::Body,
    extract::{DefaultBodyLimit, Query, Request, State},
    http::{HeaderValue, StatusCode, Uri, header},
    middleware::{self, Next},
    response::{Html, IntoResponse, Response},
    routing::{get, post},
};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;

use super::{
    access::{Access, Mode},
    data::Data,
    edit::{self, EditRequest},
    route::{Route, TenantPage},
    stream,
    view::shell,
};
use crate::error::{Error, ErrorKind, Result};

const SECRET_HEADER: &str = "x-console-secret";
const MAX_STREAMS: usize = 16;
/// Holds the longest draft, even if JSON escapes every character.
const MAX_EDIT_BYTES: usize = 8 << 20;
const MAX_CODE_BYTES: usize = 1 << 10;
const RESPONSE_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

#[derive(Clone)]
struct Server {
    access: Arc<Access>,
    data: Arc<Data>,
    streams: Arc<Semaphore>,
}

#[derive(Deserialize)]
struct PageQuery {
    url: String,
}

pub fn router(access: Arc<Access>, data: Arc<Data>) -> Router {
    let streams = Arc::new(Semaphore::new(MAX_STREAMS));
    let server = Server { access, data, streams };
    let asset = |media_type: &'static str, text: &'static str| get(move || async move { ([(header::CONTENT_TYPE, media_type)], text) });
    Router::new()
        .route("/api/page", get(page))
        .route("/api/value", get(value))
        .route("/api/edit", post(edit).layer(DefaultBodyLimit::max(MAX_EDIT_BYTES)))
        .route_layer(middleware::from_fn_with_state(server.clone(), require_secret))
        .route("/api/session", post(session).layer(DefaultBodyLimit::max(MAX_CODE_BYTES)))
        .route(
            "/assets/console.js",
            asset("text/javascript", include_str!("../../assets/console.js")),
        )
        .route("/assets/console.css", asset("text/css", include_str!("../../assets/console.css")))
        .route("/assets/icon.svg", asset("image/svg+xml", include_str!("../../assets/icon.svg")))
        .fallback_service(get(document))
        .layer(middleware::from_fn_with_state(server.clone(), require_own_origin))
        .with_state(server)
}

fn problem(error: &Error) -> Response {
    let status = match error.kind {
        ErrorKind::Usage => StatusCode::BAD_REQUEST,
        ErrorKind::Denied => StatusCode::FORBIDDEN,
        ErrorKind::NotFound => StatusCode::NOT_FOUND,
        ErrorKind::ConditionFailed => StatusCode::CONFLICT,
        ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        ErrorKind::OutcomeUnknown => StatusCode::GATEWAY_TIMEOUT,
        ErrorKind::Other | ErrorKind::ClosedPipe | ErrorKind::Partial => StatusCode::INTERNAL_SERVER_ERROR,
    };
    (status, Json(json!({"error": error.message}))).into_response()
}

fn unauthorized(message: &str) -> Response {
    (StatusCode::UNAUTHORIZED, Json(json!({"error": message}))).into_response()
}

/// A header that is not text counts as empty, not as absent.
fn header_text<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    request.headers().get(name).map(|value| value.to_str().unwrap_or_default())
}

async fn require_own_origin(State(server): State<Server>, request: Request, next: Next) -> Response {
    let host = header_text(&request, "host").unwrap_or_default();
    let mut response = if server.access.is_own_origin(host, header_text(&request, "origin")) {
        next.run(request).await
    } else {
        let message = "the Host or Origin is not the console's; open the link that `kubectl kv console` printed";
        problem(&Error::new(ErrorKind::Denied, message))
    };
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn require_secret(State(server): State<Server>, request: Request, next: Next) -> Response {
    if header_text(&request, SECRET_HEADER).is_some_and(|secret| server.access.is_secret(secret)) {
        next.run(request).await
    } else {
        unauthorized("this browser is not signed in")
    }
}

async fn document(uri: Uri) -> Response {
    let status = Route::parse(uri.path()).map_or(StatusCode::NOT_FOUND, |_| StatusCode::OK);
    (status, Html(shell::document().into_string())).into_response()
}

async fn session(State(server): State<Server>, code: String) -> Response {
    match server.access.redeem(&code, Instant::now()) {
        Some(secret) => Json(json!({"secret": secret})).into_response(),
        None => unauthorized("the link has expired or was already used"),
    }
}

async fn page(State(server): State<Server>, Query(query): Query<PageQuery>) -> Response {
    let Ok(permit) = server.streams.try_acquire_owned() else {
        return problem(&Error::unavailable("too many pages are open; close some windows"));
    };
    let frames = stream::frames(server.data, server.access.mode, Route::parse(&query.url), permit);
    ([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(frames)).into_response()
}

/// Downloads a value. Its stored media type is never used, so that a browser cannot run it.
async fn value(State(server): State<Server>, Query(query): Query<PageQuery>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, "attachment"),
    ];
    match Box::pin(read_value(&server.data, &query.url)).await {
        Ok(value) => (headers, value).into_response(),
        Err(error) => problem(&error),
    }
}

async fn read_value(data: &Data, url: &str) -> Result<bytes::Bytes> {
    let Some(Route::Tenant(tenant, TenantPage::Keys(query))) = Route::parse(url) else {
        return Err(Error::usage("url must be a page of the key browser"));
    };
    let client = data.connection(&tenant).await?.client().await?;
    let item = client.get(&query.key.unwrap_or_default()).await?;
    Ok(item.ok_or_else(|| Error::not_found("the key does not exist"))?.value)
}

async fn edit(State(server): State<Server>, Json(request): Json<EditRequest>) -> Response {
    if server.access.mode != Mode::Write {
        return problem(&Error::new(ErrorKind::Denied, "the console is read-only; restart it with --write"));
    }
    // In a task, so that a closed tab does not cancel a write halfway.
    let reply = tokio::spawn(async move { Box::pin(edit::perform(&server.data, request)).await }).await;
    match reply.map_err(Error::other).flatten() {
        Ok(reply) => Json(reply).into_response(),
        Err(error) => problem(&error),
    }
}
