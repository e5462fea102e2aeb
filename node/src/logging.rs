//! The process's own log: lines on standard error, in JSON or for a terminal.
//!
//! In: the format and the first level from the configuration, later levels from the replicated settings. Out: one line per event, or the number
//! of those that were lost because standard error was not read. Absent by design: values, tokens and metadata of records, which no reader of
//! the log may learn; and waiting for the reader.

mod queue;
mod sampler;

use std::{
    io,
    sync::{OnceLock, mpsc},
    time::Duration,
};

pub use sampler::LogSampler;
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, Targets},
    fmt::{self, writer::BoxMakeWriter},
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

use self::queue::LogQueue;
use crate::config::{LogFormat, LogLevel, LoggingConfig};

/// How long the process may take to say why it ends: whatever reads its log may stand still, or be on a disk that hangs.
pub const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);

/// None before the log is started, and where the system gave it no thread.
static QUEUE: OnceLock<Option<LogQueue>> = OnceLock::new();

/// Changes the level while the process runs.
#[derive(Clone, Debug)]
pub struct LevelHandle {
    handle: reload::Handle<Targets, Registry>,
}

impl LevelHandle {
    /// From now on this level is in force.
    pub fn set(&self, level: LogLevel) {
        // The only failure is that the subscriber is gone, and then no one is there to read the difference.
        let _ = self.handle.reload(filter(level));
    }
}

/// Starts the log of this process; a second call changes nothing but the handle that it returns.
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
    tracing::warn!(lines, "lines of the log were lost: standard error was not read fast enough");
}

/// How many lines were lost since the start.
pub fn lost_lines() -> u64 {
    QUEUE.get().and_then(Option::as_ref).map_or(0, LogQueue::lost)
}

/// Waits until the lines so far are written, but not longer than [`FLUSH_TIMEOUT`].
pub fn flush() {
    if let Some(queue) = QUEUE.get().and_then(Option::as_ref) {
        // Lines that cannot be written now never will be.
        let _ = queue.flush(FLUSH_TIMEOUT);
    }
}

/// Writes the lines so far and then these words to standard error, but does not wait longer than [`FLUSH_TIMEOUT`] for either.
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

/// openraft logs every failed request with its internal state, so it appears only at `debug` and `trace`. Changes of a peer's state and
/// fatal errors have lines of their own.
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
