//! Lets a command clean up when it is told to stop.

use crate::error::{Error, Result};

/// Returns a future that completes on Ctrl-C or SIGTERM. From this call on, neither ends the process.
#[cfg(unix)]
pub fn listen() -> Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let listen = |kind| signal(kind).map_err(|error| Error::other(format!("cannot handle signals: {error}")));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Returns a future that completes on Ctrl-C.
#[cfg(windows)]
pub fn listen() -> Result<impl Future<Output = ()>> {
    let mut interrupt = tokio::signal::windows::ctrl_c().map_err(|error| Error::other(format!("cannot handle signals: {error}")))?;
    Ok(async move {
        interrupt.recv().await;
    })
}
