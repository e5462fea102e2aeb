//! Process logging to standard error, as JSON or plain text.
//!
//! The format and initial level come from the configuration, and later levels from the replicated settings. Logging never blocks: if
//! standard error is not drained, lines are dropped and counted. Record values, metadata and tokens must never be logged.

mod queue;
mod sampler;

use std::{
    io,
    sync::{OnceLock, mpsc},
    time::Duration,
};

use clap::ValueEnum;
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, Targets},
    fmt::{self, writer::BoxMakeWriter},
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

use self::queue::LogQueue;

pub use sampler::LogSampler;

/// Maximum wait for final output at exit. The log's reader may be stalled, or writing to a hung disk.
pub const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);

/// Unset before `init`, and `None` if the writer thread could not be started.
static QUEUE: OnceLock<Option<LogQueue>> = OnceLock::new();

/// Changes the log level at run time.
#[derive(Clone, Debug)]
pub struct LevelHandle {
    handle: reload::Handle<Targets, Registry>,
}

impl LevelHandle {
    pub fn set(&self, level: LogLevel) {
        // This fails only if the subscriber was dropped, and then the level is irrelevant.
        let _ = self.handle.reload(filter(level));
    }
}

/// Initializes logging for the process. Later calls only return a new handle, which has no effect.
pub fn init(logging: LoggingConfig) -> LevelHandle {
    let LoggingConfig { level, format } = logging;
    let (layer, handle) = reload::Layer::new(filter(level));
    let registry = tracing_subscriber::registry().with(layer);
    let queue = QUEUE.get_or_init(|| LogQueue::start(io::stderr(), report_lost).ok());
    let writer = match queue {
        Some(queue) => BoxMakeWriter::new(queue.clone()),
        None => BoxMakeWriter::new(io::stderr),
    };
    // In tests several members share one process and the first one's subscriber.
    let _ = match format {
        LogFormat::Json => registry
            .with(fmt::layer().json().flatten_event(true).with_current_span(true).with_writer(writer))
            .try_init(),
        LogFormat::Text => registry.with(fmt::layer().with_ansi(false).with_writer(writer)).try_init(),
    };
    LevelHandle { handle }
}

fn report_lost(lines: u64) {
    tracing::warn!(lines, "log lines were dropped: standard error was not read fast enough");
}

/// Returns the number of lines dropped since startup.
pub fn lost_lines() -> u64 {
    QUEUE.get().and_then(Option::as_ref).map_or(0, LogQueue::lost)
}

/// Waits up to [`FLUSH_TIMEOUT`] for the queued lines to be written.
pub fn flush() {
    if let Some(queue) = QUEUE.get().and_then(Option::as_ref) {
        // Nothing more can be done about lines that are not written in time.
        let _ = queue.flush(FLUSH_TIMEOUT);
    }
}

/// Flushes the log and prints `message` to standard error, waiting up to [`FLUSH_TIMEOUT`] for each.
pub fn print_fatal(message: String) {
    flush();
    let (done, finished) = mpsc::channel::<()>();
    let printer = std::thread::Builder::new().name("last-words".to_owned()).spawn(move || {
        eprintln!("{message}");
        drop(done);
    });
    if printer.is_ok() {
        let _ = finished.recv_timeout(FLUSH_TIMEOUT);
    }
}

/// openraft logs every failed request with its internal state, so it is enabled only at `debug` and `trace`. Peer state changes and fatal
/// errors are logged separately.
fn filter(level: LogLevel) -> Targets {
    let (default, openraft) = match level {
        LogLevel::Trace => (LevelFilter::TRACE, LevelFilter::TRACE),
        LogLevel::Debug => (LevelFilter::DEBUG, LevelFilter::INFO),
        LogLevel::Info => (LevelFilter::INFO, LevelFilter::OFF),
        LogLevel::Warn => (LevelFilter::WARN, LevelFilter::OFF),
        LogLevel::Error => (LevelFilter::ERROR, LevelFilter::OFF),
    };
    Targets::new().with_default(default).with_target("openraft", openraft)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggingConfig {
    pub level: LogLevel,
    pub format: LogFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
}

impl std::str::FromStr for LogLevel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        <Self as ValueEnum>::from_str(text, false).map_err(|_| "must be trace, debug, info, warn or error".to_owned())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

impl std::str::FromStr for LogFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        <Self as ValueEnum>::from_str(text, false).map_err(|_| "must be json or text".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level as Severity;

    use super::*;

    #[test]
    fn openraft_is_logged_only_at_debug_and_trace() {
        assert!(filter(LogLevel::Info).would_enable("kvfleet_node::lifecycle", &Severity::INFO));
        assert!(!filter(LogLevel::Info).would_enable("openraft::engine", &Severity::INFO));
        assert!(!filter(LogLevel::Info).would_enable("openraft::engine", &Severity::ERROR));
        assert!(filter(LogLevel::Debug).would_enable("openraft::engine", &Severity::WARN));
        assert!(filter(LogLevel::Trace).would_enable("openraft::engine", &Severity::TRACE));
        assert!(!filter(LogLevel::Error).would_enable("openraft::engine", &Severity::WARN));
    }
}
