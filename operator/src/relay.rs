//! `kvfleet-operator relay`: copies TCP connections to the data port of one cluster.
//!
//! Kubernetes cannot limit `pods/portforward` to a port, and a member's metrics port shows the usage of all tenants. The relay's pod has no
//! other port, so teams can be allowed to forward to it. TLS and tokens pass through unchanged.

use std::{io, net::SocketAddr, time::Duration};

use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

/// Further connections wait in the listener's backlog. Members close idle ones.
const MAX_CONNECTIONS: usize = 1_024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Relays until the future is dropped. `target` is a host and a port, and is resolved for each connection.
pub async fn run(listen: SocketAddr, target: &str) -> io::Result<()> {
    let listener = TcpListener::bind(listen).await?;
    tracing::info!(address = %listener.local_addr()?, to = target, "relaying connections");

    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok((client, _)) => _ = connections.spawn(relay(client, target.to_owned())),
            Err(error) => {
                // Most likely out of file descriptors, which is temporary.
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn relay(mut client: TcpStream, target: String) {
    let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(&target)).await;
    let mut member = match connected.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(member) => member,
        Err(error) => return tracing::warn!(%error, to = target, "cannot connect to the cluster"),
    };
    let _ = client.set_nodelay(true);
    let _ = member.set_nodelay(true);

    // HTTP clients do not half-close, so the end of either direction ends the connection.
    let (mut from_client, mut to_client) = client.split();
    let (mut from_member, mut to_member) = member.split();
    tokio::select! {
        _ = tokio::io::copy(&mut from_member, &mut to_client) => {}
        _ = tokio::io::copy(&mut from_client, &mut to_member) => {}
    }
}
