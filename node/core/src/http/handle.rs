//! Entry point of every request: routes it, runs its handler, renders a failure, and records metrics and logs.
//!
//! A failed request is logged with its tenant, caller, code and trace id, never with a key, a value or a token. A missing key and a
//! failed precondition are normal outcomes, and are logged at `debug` only. Other failures are logged at most once per second for each code.

use std::{pin::pin, sync::Arc, time::Instant};

use axum::{
    body::Body,
    extract::Request,
    http::{Method, StatusCode, Version, header, request::Parts},
    response::Response,
};
use futures::{FutureExt, future::BoxFuture};
use hyper::body::Body as _;
use kvfleet_api::{Code, path};

use super::{
    connection::{Connection, PerConnection},
    fallback::{self, Fallback},
    request::{context::RequestContext, headers},
    resource::{
        accounts, activity, batch, changes, counter, create, delete, delete_range, error_pages, export, get, get_many, import, list,
        openapi, patch, put, scan, swagger, usage, whoami,
    },
    response,
    route::{Resource, Route},
    scheduled::Scheduled,
    server::check_size,
};
use crate::{
    app::{Principal, is_moving},
    ingress::{DataPort, plain::check_tls},
    protocol::problem::Failure,
    telemetry::{
        metrics::{Observation, RequestMetrics},
        otlp::RequestSpan,
    },
};

/// Maximum number of times that a request is handled again because its tenant moves or its shard is silent.
const MAX_RETRIES: usize = 4;

impl DataPort {
    /// Returns the handler for the port's server. Its future is boxed, because the server moves it several times.
    pub fn handler(self: Arc<Self>) -> impl Fn(Request) -> BoxFuture<'static, Response> + Clone + Send + Sync + 'static {
        let connection = PerConnection::default();
        move |request| Arc::clone(&self).respond(connection.get(), request).boxed()
    }

    /// Handles a request as the only one of its connection.
    #[cfg(test)]
    pub(crate) fn handle(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response> {
        self.handler()(request)
    }

    /// Handles any request. No router runs before this: the path is parsed once, here.
    async fn respond(self: Arc<Self>, connection: Arc<Connection>, request: Request) -> Response {
        let start = Instant::now();
        let method = RequestMetrics::method_label(request.method());
        // The clone shares its bytes, and lets the route borrow them while a handler changes the context.
        let uri = request.uri().clone();
        let route = Route::parse(uri.path());
        let (label, tenant) = route
            .as_ref()
            .map_or(("unmatched", "".into()), |route| (route.label(), route.tenant.clone()));

        // Check the head, identify the caller, and run the handler.
        let mut ctx = RequestContext::new(self, request);
        ctx.client_address = connection.client_address(&ctx.head.extensions);
        let mut scheduled = Scheduled::default();
        let mut outcome = match check_head(&ctx).and(restrict_http_10(&mut ctx.head, label)).and(route) {
            Ok(route) => {
                if !route.is_public() && !ctx.authenticate(&route.tenant, &connection.last_token) {
                    Box::pin(ctx.identify(&route.tenant)).await;
                }
                ctx.claim_connection();
                scheduled = Scheduled::begin(&ctx, &connection);
                scheduled.run(pin!(dispatch(&mut ctx, route))).await
            }
            Err(failure) => Err(failure),
        };

        // The fallback handles a request for another shard, for a moving tenant, or without a route. It responds, or asks for a retry.
        let mut retries = 0;
        let outcome = loop {
            let failure = match outcome {
                Ok(mut response) => {
                    response::headers::set_vary(&ctx.head.method, label, &mut response);
                    break Ok(response);
                }
                Err(failure) if ctx.forward.is_some() || failure.0.code == Code::RouteNotFound || is_moving(&failure.0) => failure,
                Err(failure) => break Err(failure),
            };
            match Box::pin(fallback::run(&mut ctx, label, failure, start.into())).await {
                // The member that served the request has counted and logged it.
                Ok(Fallback::Respond(mut response)) => {
                    response::headers::limit_metadata(response.headers_mut());
                    return response;
                }
                Ok(Fallback::Retry(routing, _)) if retries < MAX_RETRIES && ctx.reset(routing) => retries += 1,
                Ok(Fallback::Retry(_, failure)) | Err(failure) => break Err(failure),
            }
            outcome = Box::pin(retry(&mut ctx, uri.path(), &mut scheduled, &connection)).await;
        };

        // Build the response: compress a success, or render a failure. The rate limit counts the size before compression.
        let mut sent_bytes = outcome.as_ref().map_or(0, |response| response.body().size_hint().lower());
        let (mut response, code) = match outcome {
            Ok(response) if ctx.headers().contains_key(header::ACCEPT_ENCODING) => {
                (scheduled.run(pin!(compress(&ctx, response))).await, None)
            }
            Ok(response) => (response, None),
            Err(Failure(problem)) => {
                let code = problem.code;
                let rendered = response::problem::render(&mut ctx, *problem, label);
                sent_bytes = rendered.body().size_hint().lower();
                (rendered, Some(code))
            }
        };

        response::headers::set_details(&ctx, &mut response);
        response::headers::limit_metadata(response.headers_mut());
        if ctx.head.method == Method::HEAD {
            strip_body(&mut response);
            sent_bytes = 0;
        }
        response::rate::charge(&ctx, &mut response, sent_bytes);

        // Record the metrics and the span, and log a failure.
        let observation = Observation {
            route: label,
            method,
            status: response.status().as_u16(),
            code,
            elapsed: start.elapsed().saturating_sub(ctx.body.upload_time()),
        };
        ctx.port.metrics.observe(observation);
        let tenants = ctx.port.metrics.tenants();
        tenants.observe(observation, || authenticated_tenant(&ctx, response.status()));
        if let (Some(spans), Some(ids)) = (&ctx.port.spans, ctx.trace.caller) {
            spans.add(RequestSpan {
                trace: ctx.trace.id().to_owned(),
                ids,
                method,
                route: label,
                tenant: tenant.to_string(),
                status: observation.status,
                code: code.map(Code::as_str),
                elapsed: start.elapsed(),
            });
        }
        if let Some(code) = code {
            log_failure(&ctx, &tenant, code, observation);
        }

        let response = scheduled.finish(&ctx, observation, response);
        response::spare_headers::recycle(ctx.head.headers);
        response
    }
}

/// Returns the tenant that a request counts for: that of its token, never that of its path.
fn authenticated_tenant(ctx: &RequestContext, status: StatusCode) -> Option<&str> {
    let principal = ctx.local_principal()?;
    // A request may have failed before its token was checked for revocation.
    let is_accepted = status.as_u16() < 400 || ctx.port.app.is_authenticated(principal);
    is_accepted.then(|| principal.claimed_name())
}

/// Boxed, so that the encoder does not enlarge the future of every uncompressed read.
fn compress(ctx: &RequestContext, response: Response) -> impl Future<Output = Response> {
    let memory = ctx.memory_tenant.map(|tenant| ctx.port.app.tenant_memory(tenant));
    Box::pin(response::compression::compress(ctx.headers(), response, memory))
}

/// Logs at most one line per second for each code; `left_out` counts the lines suppressed since the last one.
fn log_failure(ctx: &RequestContext, path_tenant: &str, code: Code, observation: Observation) {
    let name = code.as_str();
    let trace_id = ctx.trace.id();
    let Observation { method, route, status, .. } = observation;
    // The caller's name applies within the tenant of its credential, which the path may not name.
    let tenant = ctx.local_principal().map_or(path_tenant, Principal::claimed_name);
    // These are expected outcomes, like a cache miss.
    if matches!(code, Code::KeyNotFound | Code::UserNotFound | Code::PreconditionFailed) {
        tracing::debug!(tenant, code = name, trace_id, method, route, status, "request refused");
        return;
    }
    let Some(left_out) = ctx.port.metrics.sample_log(code) else {
        return;
    };

    let caller = ctx.local_principal().and_then(|principal| ctx.port.app.caller_name(principal));
    let address = ctx.client_address.map(|address| address.to_string());
    if status >= 500 {
        tracing::warn!(
            tenant,
            caller,
            address,
            code = name,
            trace_id,
            method,
            route,
            status,
            left_out,
            "request failed"
        );
    } else {
        tracing::info!(
            tenant,
            caller,
            address,
            code = name,
            trace_id,
            method,
            route,
            status,
            left_out,
            "request refused"
        );
    }
}

/// Drops the body of a response to HEAD, and keeps the `Content-Length` that a GET would have had.
fn strip_body(response: &mut Response) {
    let body = std::mem::take(response.body_mut());
    let has_content = !matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if has_content && let Some(length) = body.size_hint().exact() {
        response.headers_mut().entry(header::CONTENT_LENGTH).or_insert(length.into());
    }
}

/// Runs the checks that apply to every request head.
fn check_head(ctx: &RequestContext) -> Result<(), Failure> {
    check_tls(&ctx.head)?;
    check_size(&ctx.head)?;
    headers::check_write(&ctx.head.method, ctx.headers())
}

/// In HTTP/1.0, a body without a length ends with the connection, so an aborted one looks whole. An export and a large compressed body
/// have no length. This must precede the relay, which uses HTTP/1.1.
fn restrict_http_10(head: &mut Parts, route_label: &str) -> Result<(), Failure> {
    if head.version != Version::HTTP_10 {
        return Ok(());
    }
    if route_label == path::EXPORT {
        let detail = "an export needs HTTP/1.1 or HTTP/2, because HTTP/1.0 cannot signal an aborted response; \
                      if nginx forwards the request, set `proxy_http_version 1.1`";
        return Err(Failure::new(Code::InvalidParameter, detail));
    }
    head.headers.remove(header::ACCEPT_ENCODING);
    Ok(())
}

async fn dispatch(ctx: &mut RequestContext, route: Route<'_>) -> Result<Response<Body>, Failure> {
    let Route { resource, tenant } = route;
    let method = ctx.head.method.clone();
    let is_read = matches!(method, Method::GET | Method::HEAD);
    // Everything but a single-record read is boxed: this future is allocated and copied for every request, so it must stay small.
    match resource {
        Resource::ErrorPage(code) if is_read => error_pages::read(ctx, code),
        Resource::OpenApi if is_read => openapi::read(ctx),
        Resource::Docs(path) if is_read => swagger::read(ctx, path),
        Resource::Whoami if is_read => Box::pin(whoami::whoami(ctx)).await,
        Resource::Account(resource) => {
            let outcome = Box::pin(accounts::dispatch(ctx, &tenant, resource)).await;
            outcome.unwrap_or_else(|| Err(method_not_allowed(ctx)))
        }
        Resource::Usage if is_read => Box::pin(usage::usage(ctx, tenant.into_owned())).await,
        Resource::Activity if is_read => Box::pin(activity::activity(ctx, tenant.into_owned())).await,
        Resource::Changes if is_read => Box::pin(changes::changes(ctx, tenant.into_owned())).await,
        Resource::Keys if is_read && ctx.query_count("key") == 0 => Box::pin(scan::scan(ctx, tenant.into_owned())).await,
        Resource::Keys if is_read && ctx.query_count("key") > 1 => Box::pin(get_many::from_query(ctx, tenant.into_owned())).await,
        Resource::Keys if method == Method::POST => Box::pin(create::create(ctx, tenant.into_owned())).await,
        Resource::Keys if method == Method::DELETE && ctx.query_count("key") == 0 => {
            Box::pin(delete_range::delete(ctx, tenant.into_owned())).await
        }
        Resource::Deletion(revision) if is_read => Box::pin(delete_range::progress(ctx, tenant.into_owned(), revision)).await,
        Resource::Counter(path_key) if method == Method::POST => Box::pin(counter::add(ctx, tenant.into_owned(), path_key)).await,
        Resource::List(path_key) if method == Method::POST => Box::pin(list::change(ctx, tenant.into_owned(), path_key)).await,
        Resource::Export if is_read => Box::pin(export::export(ctx, tenant.into_owned())).await,
        Resource::Import if method == Method::POST => Box::pin(import::import(ctx, tenant.into_owned())).await,
        Resource::Batch if method == Method::POST => Box::pin(batch::batch(ctx, tenant.into_owned())).await,
        Resource::BatchGet if method == Method::POST => Box::pin(get_many::from_body(ctx, tenant.into_owned())).await,
        Resource::Transaction if method == Method::POST => Box::pin(batch::transaction(ctx, tenant.into_owned())).await,
        Resource::Keys | Resource::Key(_) => {
            let path_key = match resource {
                Resource::Key(raw) => Some(raw),
                _ => None,
            };
            match method {
                Method::GET | Method::HEAD => get::get(ctx, &tenant, path_key).await,
                Method::PUT => Box::pin(put::put(ctx, &tenant, path_key)).await,
                Method::PATCH => Box::pin(patch::patch(ctx, tenant.into_owned(), path_key)).await,
                Method::DELETE => Box::pin(delete::delete(ctx, tenant.into_owned(), path_key)).await,
                _ => Err(method_not_allowed(ctx)),
            }
        }
        _ => Err(method_not_allowed(ctx)),
    }
}

fn method_not_allowed(ctx: &RequestContext) -> Failure {
    let detail = format!(
        "this resource does not support {}; the Allow header lists the supported methods",
        ctx.head.method
    );
    Failure::new(Code::MethodNotAllowed, detail)
}

/// Handles a request again, after [`RequestContext::reset`].
async fn retry(ctx: &mut RequestContext, path: &str, scheduled: &mut Scheduled, connection: &Connection) -> Result<Response, Failure> {
    let route = Route::parse(path)?;
    if !route.is_public() {
        ctx.identify(&route.tenant).await;
    }
    *scheduled = Scheduled::begin(ctx, connection);
    scheduled.run(pin!(dispatch(ctx, route))).await
}
