//! Opens the admin port, of a member or of a quarantined one.

use std::sync::Arc;

use axum::Router;
use tokio::{sync::oneshot, task::JoinHandle};

use super::ports::{Port, PortError};
use crate::{admin, net::tls::TlsDirectory};

/// The port is served until this is dropped.
pub(super) struct AdminPort {
    shutdown: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// Serves from here on.
pub(super) fn open(port: &Port, tls: TlsDirectory, router: Router) -> Result<AdminPort, PortError> {
    let (shutdown, closed) = oneshot::channel::<()>();
    let task = tokio::spawn(admin::serve(port.listen()?, Arc::clone(&port.limiter), tls, router, async {
        // Nothing is ever sent: the sender goes.
        let _ = closed.await;
    }));
    Ok(AdminPort { shutdown, task })
}

impl AdminPort {
    /// Takes no more calls; resolves when those under way are answered.
    pub(super) fn close(self) -> JoinHandle<()> {
        drop(self.shutdown);
        self.task
    }
}
