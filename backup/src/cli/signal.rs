//! SIGTERM and SIGINT.

use tokio::signal::unix::{SignalKind, signal};

use crate::error::{Error, Reason, Result};

/// Installs the handlers at once, and returns a future that completes at the first signal.
pub(super) fn termination() -> Result<impl Future<Output = ()> + Send + 'static> {
    let install = |kind| signal(kind).map_err(|error| Error::new(Reason::Internal, format!("cannot handle signals: {error}")));
    let (mut terminate, mut interrupt) = (install(SignalKind::terminate())?, install(SignalKind::interrupt())?);
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
