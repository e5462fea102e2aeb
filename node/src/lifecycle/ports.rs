//! Listening sockets. They are bound first, so that an address in use is reported before any file is touched. The transport binds the peer
//! port later, once it has certificates.

use std::{net::SocketAddr, sync::Arc};

use kvfleet_node_core::{
    config::Addresses,
    net::connections::{self, ConnectionLimiter},
    runtime::descriptors::FdBudget,
};
use tokio::net::TcpListener;

#[derive(Debug, thiserror::Error)]
#[error("{field}: cannot listen on {address}; is another process using it? choose another address for {field}")]
pub struct PortError {
    field: &'static str,
    address: String,
    #[source]
    source: std::io::Error,
}

#[derive(Debug)]
pub(super) struct Ports {
    pub(super) data: Port,
    /// Shares the limiter of the data port.
    pub(super) redis: Option<Port>,
    pub(super) health: Port,
    pub(super) metrics: Port,
    pub(super) admin: Port,
}

/// A socket that stays bound for the lifetime of the process. While its server is being replaced, clients wait in the listen backlog.
#[derive(Debug)]
pub(super) struct Port {
    field: &'static str,
    socket: std::net::TcpListener,
    pub(super) local: SocketAddr,
    /// Shared by all servers that use this socket.
    pub(super) limiter: Arc<ConnectionLimiter>,
}

impl Port {
    /// Returns a new listener on the socket.
    pub(super) fn listen(&self) -> Result<TcpListener, PortError> {
        self.socket.try_clone().and_then(TcpListener::from_std).map_err(|source| PortError {
            field: self.field,
            address: self.local.to_string(),
            source,
        })
    }
}

impl Ports {
    pub(super) async fn bind(addresses: &Addresses, budget: FdBudget) -> Result<Ports, PortError> {
        let movable = &addresses.movable;
        let clients = ConnectionLimiter::new("data", budget.data);
        tokio::spawn(ConnectionLimiter::limit_memory(Arc::downgrade(&clients)));
        // Bind the health port first: it must respond when nothing else does.
        Ok(Ports {
            health: bind(
                "healthListen",
                &addresses.health,
                movable,
                ConnectionLimiter::new("health", budget.other),
            )
            .await?,
            data: bind("listen", &addresses.data, movable, Arc::clone(&clients)).await?,
            redis: match &addresses.redis {
                Some(address) => Some(bind("redisListen", address, movable, clients).await?),
                None => None,
            },
            metrics: bind(
                "metricsListen",
                &addresses.metrics,
                movable,
                ConnectionLimiter::new("metrics", budget.other),
            )
            .await?,
            admin: bind(
                "adminListen",
                &addresses.admin,
                movable,
                ConnectionLimiter::new("admin", budget.other),
            )
            .await?,
        })
    }

    pub(super) fn limiters(&self) -> Vec<Arc<ConnectionLimiter>> {
        let ports = [&self.data, &self.health, &self.metrics, &self.admin];
        ports.map(|port| Arc::clone(&port.limiter)).into()
    }
}

async fn bind(field: &'static str, address: &str, movable: &[&'static str], limiter: Arc<ConnectionLimiter>) -> Result<Port, PortError> {
    let fail = |source| PortError {
        field,
        address: address.to_owned(),
        source,
    };
    let listener = match connections::bind(address.to_owned()).await {
        Ok(listener) => listener,
        // A single member without an explicit address falls back to any free port on the same host.
        Err(error) if movable.contains(&field) && error.kind() == std::io::ErrorKind::AddrInUse => {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
            connections::bind(format!("{host}:0")).await.map_err(fail)?
        }
        Err(error) => return Err(fail(error)),
    };
    let local = listener.local_addr().map_err(fail)?;
    connections::configure_listener(&listener).map_err(fail)?;
    connections::limit_buffers(&listener).map_err(fail)?;
    let socket = listener.into_std().map_err(fail)?;
    Ok(Port {
        field,
        socket,
        local,
        limiter,
    })
}
