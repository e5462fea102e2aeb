//! Logs, progress bars, results and signals.

use std::{
    io::{self, IsTerminal, Write},
    sync::LazyLock,
    time::Duration,
};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

use crate::error::{Error, Result};

/// Draws on stderr, and only if that is a terminal.
static BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub(super) enum LogFormat {
    #[default]
    Text,
    Json,
}

/// Writes to stderr above the progress bars.
struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        BARS.suspend(|| io::stderr().write_all(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// `KVBACKUP_LOG` sets the level. Libraries log only errors, because they would repeat each retry, and may log request headers.
pub(super) fn start_logging(format: LogFormat) {
    let level = std::env::var("KVBACKUP_LOG").ok().and_then(|level| level.trim().parse().ok());
    let filter = EnvFilter::new(format!("error,kvfleet_backup={}", level.unwrap_or(tracing::Level::INFO)));
    let logger = tracing_subscriber::fmt().with_env_filter(filter).with_target(false);
    let logger = logger.with_writer(|| LogWriter);
    match format {
        LogFormat::Text => logger.with_ansi(io::stderr().is_terminal()).init(),
        LogFormat::Json => logger.json().flatten_event(true).init(),
    }
}

pub(super) fn print_error(format: LogFormat, error: &Error) {
    match format {
        LogFormat::Text => drop(writeln!(LogWriter, "error: {error} ({:?})", error.reason)),
        LogFormat::Json => tracing::error!(reason = ?error.reason, "{error}"),
    }
}

/// Prints a result and a line break. A closed pipe is not an error.
pub(super) fn print(text: impl std::fmt::Display) -> Result<()> {
    match BARS.suspend(|| writeln!(io::stdout(), "{text}")) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(Error::internal(format!("cannot write to stdout: {error}"))),
        _ => Ok(()),
    }
}

/// Returns a bar that counts `unit`. It disappears when it is dropped.
pub(super) fn progress_bar(unit: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(&format!("{{elapsed_precise}} {{bar:30}} {{pos}}/{{len}} {unit} {{wide_msg}}"));
    let bar = BARS.add(ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar())));
    if !bar.is_hidden() {
        bar.enable_steady_tick(Duration::from_millis(250));
    }
    bar
}

/// Installs the handlers of SIGTERM and SIGINT at once, and returns a future that completes at the first signal.
pub(super) fn termination() -> Result<impl Future<Output = ()> + Send + 'static> {
    let install = |kind| signal(kind).map_err(|error| Error::internal(format!("cannot handle signals: {error}")));
    let mut terminate = install(SignalKind::terminate())?;
    let mut interrupt = install(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
