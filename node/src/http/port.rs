//! What every handler shares.

use std::sync::Arc;

use axum::http::HeaderValue;

use crate::{
    app::App,
    auth::Authenticator,
    http::relay::Relay,
    telemetry::{metrics::RequestMetrics, otlp::SpanSender},
};

/// What the data port serves from. [`DataPort::answer`] answers a request.
pub struct DataPort {
    /// The calls.
    pub app: App,
    /// Who calls.
    pub auth: Authenticator,
    /// The way to the tenants of other shards.
    pub relay: Arc<Relay>,
    /// Where answers are counted.
    pub metrics: RequestMetrics,
    /// The member's name, for answers that tell who gave them; none when it is no header value.
    pub name: Option<HeaderValue>,
    /// Where requests go whose callers record their traces; none: nowhere.
    pub spans: Option<SpanSender>,
}
