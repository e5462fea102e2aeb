//! The state that the data port keeps for each connection.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use crate::auth::LastToken;

#[derive(Default)]
pub(super) struct Connection {
    pub(super) last_token: LastToken,
    is_charged: AtomicBool,
}

impl Connection {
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
