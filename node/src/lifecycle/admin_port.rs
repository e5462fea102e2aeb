//! Opens the admin port, of a member or of a quarantined one.

use std::sync::Arc;

use axum::Router;
use tokio::{sync::oneshot, task::JoinHandle};

use super::ports::{Port, PortError};
use crate::{admin, net::tls::TlsDirectory};

/// The port is served until this is dropped.
pub(super) struct AdminPort {
    open: oneshot::Sender<()>,
    serving: JoinHandle<()>,
}

/// Serves from here on.
pub(super) fn open(port: &Port, tls: TlsDirectory, router: Router) -> Result<AdminPort, PortError> {
    let (open, closed) = oneshot::channel::<()>();
    let serving = tokio::spawn(admin::serve(port.listen()?, Arc::clone(&port.roster), tls, router, async {
        // Nothing is ever sent: the sender goes.
        let _ = closed.await;
    }));
    Ok(AdminPort { open, serving })
}

impl AdminPort {
    /// Takes no more calls; resolves when those under way are answered.
    pub(super) fn close(self) -> JoinHandle<()> {
        drop(self.open);
        self.serving
    }
}
