//! The state that the data port keeps for each connection.

use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use axum::http::Extensions;

use crate::{auth::LastToken, ingress::relay::Forwarded, net::connections::ConnectionActivity};

#[derive(Default)]
pub(super) struct Connection {
    pub(super) last_token: LastToken,
    is_charged: AtomicBool,
    client_address: OnceLock<Option<SocketAddr>>,
}

impl Connection {
    /// Returns the client's address, unless another member forwards the requests. Only a connection's first requests carry it.
    pub(super) fn client_address(&self, request: &Extensions) -> Option<SocketAddr> {
        if let Some(known) = self.client_address.get() {
            return *known;
        }
        let activity = request.get::<Arc<ConnectionActivity>>()?;
        let address = activity.client().filter(|_| request.get::<Forwarded>().is_none());
        *self.client_address.get_or_init(|| address)
    }

    /// Returns true once, for the request whose tenant pays for opening and closing the connection.
    pub(super) fn take_charge(&self) -> bool {
        !self.is_charged.swap(true, Ordering::Relaxed)
    }
}

/// Holds a [`Connection`] in the handler, which the server clones once for each connection. A clone starts with new state.
#[derive(Default)]
pub(super) struct PerConnection(Arc<Connection>);

impl PerConnection {
    pub(super) fn get(&self) -> Arc<Connection> {
        Arc::clone(&self.0)
    }
}

impl Clone for PerConnection {
    fn clone(&self) -> Self {
        PerConnection::default()
    }
}
