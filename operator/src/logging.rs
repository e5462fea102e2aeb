//! Logging setup. The operator logs to standard output.

use tracing_subscriber::{EnvFilter, fmt, layer::SubscriberExt, util::SubscriberInitExt};

use crate::config::{LogFormat, LogLevel};

/// Installs the global subscriber. Call it only once.
pub fn init(level: LogLevel, format: LogFormat) {
    let level = match level {
        LogLevel::Trace => "trace",
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    };
    // The libraries' debug output would drown ours. kube's builder logs every failed request, which the caller already logs with its cause.
    let filter = EnvFilter::new(format!(
        "{level},kube_client=info,kube_client::client::builder=off,kube_runtime=info,\
         hyper=info,hyper_util=info,rustls=info,tower=info,reqwest=info,h2=info"
    ));
    let registry = tracing_subscriber::registry().with(filter);
    match format {
        LogFormat::Json => registry.with(fmt::layer().json().flatten_event(true)).init(),
        LogFormat::Text => registry.with(fmt::layer()).init(),
    }
}
