//! Serves the admin port, for both normal and quarantined members.

use std::sync::Arc;

use axum::Router;
use kvfleet_node_core::{admin, net::tls::TlsDirectory};
use tokio::{sync::oneshot, task::JoinHandle};

use super::ports::{Port, PortError};

/// Handle to the admin server, which stops when this is dropped.
pub(super) struct AdminPort {
    shutdown: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

pub(super) fn open(port: &Port, tls: TlsDirectory, router: Router) -> Result<AdminPort, PortError> {
    let (shutdown, closed) = oneshot::channel::<()>();
    let task = tokio::spawn(admin::serve(port.listen()?, Arc::clone(&port.limiter), tls, router, async {
        // Nothing is ever sent; dropping the sender is the signal.
        let _ = closed.await;
    }));
    Ok(AdminPort { shutdown, task })
}

impl AdminPort {
    /// Stops accepting requests. The returned handle resolves when in-flight requests have completed.
    pub(super) fn close(self) -> JoinHandle<()> {
        drop(self.shutdown);
        self.task
    }
}
