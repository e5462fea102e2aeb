//! State shared by all handlers of the data port.

use std::sync::Arc;

use axum::http::HeaderValue;

use crate::{
    app::{Accounts, App},
    auth::Authenticator,
    ingress::relay::Relay,
    telemetry::{metrics::RequestMetrics, otlp::SpanSender},
};

/// State of the data port. [`DataPort::handler`] serves its requests.
pub struct DataPort {
    pub app: App,
    pub accounts: Accounts,
    pub auth: Authenticator,
    /// Forwards requests for tenants of other shards.
    pub relay: Arc<Relay>,
    pub metrics: RequestMetrics,
    /// The member's name for `KV-Node`; `None` if it is not a valid header value.
    pub name: Option<HeaderValue>,
    /// Receives the spans of sampled requests; `None` if tracing is off.
    pub spans: Option<SpanSender>,
}
