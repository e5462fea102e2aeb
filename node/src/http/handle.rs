//! One request, from its head to its answer: finds the resource, runs its handler, describes a failure, counts and logs.
//!
//! What is logged of a request that failed is the tenant, the code and the trace id: never a key, a value or a token. A key that is absent
//! and a condition that does not hold are what programs ask for on purpose: they are logged at `debug` only. Of the others one a second is
//! logged for each code.

use std::{sync::Arc, time::Instant};

use axum::{
    body::Body,
    extract::Request,
    http::{Method, StatusCode, header},
    response::Response,
};
use hyper::body::Body as _;
use kvfleet_api::Code;

use super::{
    elsewhere,
    port::Port,
    reply,
    request::{call::Call, headers},
    resource::{
        batch, changes, counter, create, delete, error_pages, export, get, import, list, many, openapi, patch, put, range, scan, swagger,
        usage, whoami,
    },
    route::{Resource, Route},
    server::check_size,
};
use crate::{
    protocol::problem::Failure,
    telemetry::{
        metrics::{Observation, Requests},
        otlp::Span,
    },
};

impl Port {
    /// The answer to a request, whatever it asks for. No router stands before this: a path is taken apart once, and only here.
    pub async fn answer(self: Arc<Self>, request: Request) -> Response {
        let begun = Instant::now();
        let method = Requests::method_label(request.method());
        let route = Route::parse(request.uri().path());
        let (label, tenant) = route
            .as_ref()
            .map_or(("unmatched", String::new()), |route| (route.label(), route.tenant.clone()));

        let mut call = Call::new(self, request);
        let outcome = match check_head(&call).and(route) {
            Ok(route) => run(&mut call, route).await,
            Err(failure) => Err(failure),
        };
        let outcome = match outcome {
            Err(failure) if call.elsewhere.is_some() || failure.0.code == Code::RouteNotFound => {
                match Box::pin(elsewhere::answer(&mut call, label, failure)).await {
                    // The member that has answered it has counted and logged it.
                    Ok(mut response) => {
                        reply::headers::limit_metadata(response.headers_mut());
                        return response;
                    }
                    Err(failure) => Err(failure),
                }
            }
            Ok(mut response) => {
                reply::headers::vary(&call.head.method, label, &mut response);
                Ok(response)
            }
            outcome => outcome,
        };
        let mut sent = outcome.as_ref().map_or(0, |response| response.body().size_hint().lower());
        let (mut response, code) = match outcome {
            Ok(response) if call.headers().contains_key(header::ACCEPT_ENCODING) => (compress(&call, response).await, None),
            Ok(response) => (response, None),
            Err(Failure(problem)) => {
                let code = problem.code;
                let answer = reply::problem::answer(&mut call, *problem, label);
                sent = answer.body().size_hint().lower();
                (answer, Some(code))
            }
        };
        reply::headers::details(&call, &mut response);
        reply::headers::limit_metadata(response.headers_mut());
        if call.head.method == Method::HEAD {
            without_body(&mut response);
            sent = 0;
        }
        reply::rate::settle(&call, &mut response, sent);
        let observation = Observation {
            route: label,
            method,
            status: response.status().as_u16(),
            code,
            elapsed: begun.elapsed(),
        };
        call.port.requests.observe(observation);
        if let (Some(spans), Some(caller)) = (&call.port.spans, call.trace.caller) {
            spans.add(Span {
                trace: call.trace.id().to_owned(),
                caller,
                method,
                route: label,
                tenant: tenant.clone(),
                status: observation.status,
                code: code.map(Code::as_str),
                elapsed: observation.elapsed,
            });
        }
        if let Some(code) = code {
            log(&call, &tenant, code, observation);
        }
        response
    }
}

/// Boxed for the reads that do not ask for it, and that would carry the room.
fn compress(call: &Call, response: Response) -> impl Future<Output = Response> {
    let memory = call.reader.map(|tenant| call.port.app.memory_of(tenant));
    Box::pin(reply::compressed::compress(call.headers(), response, memory))
}

/// One line a second for each code; `left_out` is how many were not written since the last.
fn log(call: &Call, tenant: &str, code: Code, observation: Observation) {
    let (name, trace_id) = (code.as_str(), call.trace.id());
    let Observation { method, route, status, .. } = observation;
    // What a program asks for on purpose: a cache miss is no event.
    if matches!(code, Code::KeyNotFound | Code::PreconditionFailed) {
        tracing::debug!(tenant, code = name, trace_id, method, route, status, "request refused");
        return;
    }
    let Some(left_out) = call.port.requests.is_logged(code) else {
        return;
    };
    if status >= 500 {
        tracing::warn!(tenant, code = name, trace_id, method, route, status, left_out, "request failed");
    } else {
        tracing::info!(tenant, code = name, trace_id, method, route, status, left_out, "request refused");
    }
}

/// The length of a body says what a GET would have brought.
fn without_body(response: &mut Response) {
    let body = std::mem::take(response.body_mut());
    let has_content = !matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if let Some(length) = body.size_hint().exact().filter(|_| has_content) {
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    }
}

/// Checks what holds for the head of every call.
fn check_head(call: &Call) -> Result<(), Failure> {
    check_size(&call.head)?;
    headers::check_write(&call.head.method, call.headers())
}

async fn run(call: &mut Call, route: Route) -> Result<Response<Body>, Failure> {
    let Route { resource, tenant } = route;
    let method = call.head.method.clone();
    let reads = matches!(method, Method::GET | Method::HEAD);
    // Everything but a read of one record is boxed: hyper moves the whole of this future at every request, however little of it is used.
    match resource {
        Resource::Page(code) if reads => error_pages::read(call, &code),
        Resource::OpenApi if reads => openapi::read(call),
        Resource::Docs(path) if reads => swagger::read(call, &path),
        Resource::Whoami if reads => Box::pin(whoami::whoami(call)).await,
        Resource::Usage if reads => Box::pin(usage::usage(call, tenant)).await,
        Resource::Changes if reads => Box::pin(changes::changes(call, tenant)).await,
        Resource::Keys if reads && call.count_in_query("key") == 0 => Box::pin(scan::scan(call, tenant)).await,
        Resource::Keys if reads && call.count_in_query("key") > 1 => Box::pin(many::keys(call, tenant)).await,
        Resource::Keys if method == Method::POST => Box::pin(create::create(call, tenant)).await,
        Resource::Keys if method == Method::DELETE && call.count_in_query("key") == 0 => Box::pin(range::delete(call, tenant)).await,
        Resource::Deletion(revision) if reads => Box::pin(range::progress(call, tenant, &revision)).await,
        Resource::Counter(in_path) if method == Method::POST => Box::pin(counter::add(call, tenant, in_path)).await,
        Resource::List(in_path) if method == Method::POST => Box::pin(list::change(call, tenant, in_path)).await,
        Resource::Export if reads => Box::pin(export::export(call, tenant)).await,
        Resource::Import if method == Method::POST => Box::pin(import::import(call, tenant)).await,
        Resource::Batch if method == Method::POST => Box::pin(batch::batch(call, tenant)).await,
        Resource::BatchGet if method == Method::POST => Box::pin(many::batch(call, tenant)).await,
        Resource::Transaction if method == Method::POST => Box::pin(batch::transaction(call, tenant)).await,
        Resource::Keys | Resource::Key(_) => {
            let in_path = match resource {
                Resource::Key(raw) => Some(raw),
                _ => None,
            };
            match method {
                Method::GET | Method::HEAD => get::get(call, tenant, in_path).await,
                Method::PUT => Box::pin(put::put(call, tenant, in_path)).await,
                Method::PATCH => Box::pin(patch::patch(call, tenant, in_path)).await,
                Method::DELETE => Box::pin(delete::delete(call, tenant, in_path)).await,
                _ => Err(not_allowed(call)),
            }
        }
        _ => Err(not_allowed(call)),
    }
}

fn not_allowed(call: &Call) -> Failure {
    let detail = format!(
        "{} is no call of this resource; the header Allow names those that are",
        call.head.method
    );
    Failure::new(Code::MethodNotAllowed, detail)
}
