//! The listening sockets, bound before anything else is opened: an address that is taken is found before a file is touched. The
//! peer port is not among them: the transport binds it, once it has certificates.

use std::{net::SocketAddr, sync::Arc};

use tokio::net::TcpListener;

use crate::{
    config::Addresses,
    net::connections::{self, Roster},
    runtime::descriptors::Shares,
};

/// A port that cannot be listened on.
#[derive(Debug, thiserror::Error)]
#[error("{field}: cannot listen on {address}; is another process using it? choose another address for {field}")]
pub struct PortError {
    field: &'static str,
    address: String,
    #[source]
    source: std::io::Error,
}

/// The sockets.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) data: Port,
    pub(super) health: Port,
    pub(super) metrics: Port,
    pub(super) admin: Port,
}

/// One socket, bound for as long as the process lives: what serves it may change, and callers wait in its queue meanwhile.
#[derive(Debug)]
pub(super) struct Port {
    field: &'static str,
    socket: std::net::TcpListener,
    /// Where it listens.
    pub(super) local: SocketAddr,
    /// Its connections, whatever serves them.
    pub(super) roster: Arc<Roster>,
}

impl Port {
    /// The socket, to be served from now on.
    pub(super) fn listen(&self) -> Result<TcpListener, PortError> {
        self.socket.try_clone().and_then(TcpListener::from_std).map_err(|source| PortError {
            field: self.field,
            address: self.local.to_string(),
            source,
        })
    }
}

impl Ports {
    pub(super) async fn bind(addresses: &Addresses, shares: Shares) -> Result<Ports, PortError> {
        let movable = &addresses.movable;
        // Health first: it is asked when nothing else answers.
        Ok(Ports {
            health: bind("healthListen", &addresses.health, movable, Roster::new("health", shares.other)).await?,
            data: bind("listen", &addresses.data, movable, Roster::new("data", shares.data)).await?,
            metrics: bind("metricsListen", &addresses.metrics, movable, Roster::new("metrics", shares.other)).await?,
            admin: bind("adminListen", &addresses.admin, movable, Roster::new("admin", shares.other)).await?,
        })
    }

    /// The connections of each.
    pub(super) fn rosters(&self) -> Vec<Arc<Roster>> {
        let ports = [&self.data, &self.health, &self.metrics, &self.admin];
        ports.map(|port| Arc::clone(&port.roster)).into()
    }
}

async fn bind(field: &'static str, address: &str, movable: &[&'static str], roster: Arc<Roster>) -> Result<Port, PortError> {
    let fail = |source| PortError {
        field,
        address: address.to_owned(),
        source,
    };
    let listener = match connections::bind(address.to_owned()).await {
        Ok(listener) => listener,
        // A member alone whose user chose no address: any free port of the same host will do.
        Err(error) if movable.contains(&field) && error.kind() == std::io::ErrorKind::AddrInUse => {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
            connections::bind(format!("{host}:0")).await.map_err(fail)?
        }
        Err(error) => return Err(fail(error)),
    };
    let local = listener.local_addr().map_err(fail)?;
    connections::prepare(&listener).map_err(fail)?;
    let socket = listener.into_std().map_err(fail)?;
    Ok(Port {
        field,
        socket,
        local,
        roster,
    })
}
