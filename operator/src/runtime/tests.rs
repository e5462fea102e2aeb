//! A test context with a fake API server.

use std::sync::Arc;

use kube::{Client, client::Body};
use serde_json::Value;

use super::{
    caches::{Caches, scope::Scope, triggers},
    context::Context,
    lease::guard::{ClockReading, LeaseGuard},
    metrics::Metrics,
    watchdog::Watchdog,
};

/// `handler` returns the status code and body for a path. The caches stay empty.
pub(crate) fn context(handler: impl Fn(&str) -> (u16, Value) + Send + 'static) -> Arc<Context> {
    let server = tower::service_fn(move |request: hyper::Request<Body>| {
        let (code, body) = handler(request.uri().path());
        std::future::ready(
            hyper::Response::builder()
                .status(code)
                .body(Body::from(body.to_string().into_bytes())),
        )
    });
    let client = Client::new(server, "default");
    let (triggers, _) = triggers::open(&[]);
    let (caches, _) = Caches::open(&client, vec![Scope::All], &triggers);
    let config = crate::cluster::fixtures::config();
    let guard = LeaseGuard::new(config.lease_duration, ClockReading::now());
    Arc::new(Context::new(
        client,
        config,
        caches,
        triggers,
        Watchdog::default(),
        Metrics::default(),
        guard,
    ))
}
