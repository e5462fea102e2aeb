//! The state that the data port keeps for each connection.

use std::sync::Arc;

use crate::auth::LastToken;

#[derive(Default)]
pub(super) struct Connection {
    pub(super) last_token: LastToken,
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
