//! Accepts the connections of the Redis port, and passes each to a session or to the leader.

use std::{io, sync::Arc, time::Duration};

use futures::FutureExt;
use kvfleet_node_core::{
    app,
    config::Config,
    ingress::{Caller, DataPort, PortTls, starts_with_tls},
    net::{
        connections::{Allowance, ConnectionLimiter, ConnectionSlot, TrackedStream, watchdog},
        tls::TlsDirectory,
    },
};
use kvfleet_redis::reply::Reply;
use kvfleet_sync::locked::Locked;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::timeout,
};

use super::{
    forward::Forwarder,
    login::{AUTH_TIMEOUT, login},
    port::{Origin, RedisPort},
    session::{Peer, Session},
    wire::{Stream, Wire},
};
use crate::redis::addresses::Addresses;
use crate::redis::outcome::failed;

/// A running Redis port. Dropping it stops accepting and ends the connections, without waiting for them.
pub struct RedisServer(watch::Sender<bool>);

impl RedisServer {
    /// Stops accepting connections and commands, and waits for the commands that have been read.
    pub async fn close(self) {
        self.0.send_replace(true);
        self.0.closed().await;
    }
}

/// Starts serving. `limiter` is that of the data port, so both ports share one budget of descriptors.
pub fn serve(
    listener: TcpListener,
    limiter: Arc<ConnectionLimiter>,
    data: Arc<DataPort>,
    (members, clients): (TlsDirectory, &PortTls),
    config: &Config,
) -> io::Result<RedisServer> {
    let own_port = listener.local_addr()?.port();
    let (stop, stopping) = watch::channel(false);
    data.app.leader().set_redis_port(own_port);
    let tls = clients.with_members(members.clone());
    let forwarder = Arc::new(Forwarder {
        port: RedisPort::new(data, config),
        tls: members,
        limiter,
        own_port,
        leader: Locked::default(),
    });
    tokio::spawn(async move {
        loop {
            let (stream, _, slot) = tokio::select! {
                biased;
                () = stopped(stopping.clone()) => return,
                accepted = forwarder.limiter.accept(&listener) => accepted,
            };
            let id = slot.id();
            // Clients may disconnect at any time, so the errors of connections are not logged.
            let task = tokio::spawn(serve_connection(
                Arc::clone(&forwarder),
                Arc::clone(&tls),
                stream,
                slot,
                stopping.clone(),
            ));
            forwarder.limiter.set_task(id, task.abort_handle());
        }
    });
    Ok(RedisServer(stop))
}

async fn stopped(mut stopping: watch::Receiver<bool>) {
    // An error means that the server was dropped.
    let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
}

async fn serve_connection(
    forwarder: Arc<Forwarder>,
    tls: Arc<PortTls>,
    stream: TcpStream,
    slot: ConnectionSlot,
    stopping: watch::Receiver<bool>,
) -> io::Result<()> {
    let addresses = Addresses::of(&stream);
    let (stream, origin) = tokio::select! {
        opened = Box::pin(timeout(AUTH_TIMEOUT, open(&forwarder, &tls, stream, &slot))) => opened??,
        () = stopped(stopping.clone()) => return Ok(()),
    };
    let mut wire = Wire::new(stream, if origin.is_member() { None } else { addresses });
    let served = serve_commands(&forwarder, &tls, &mut wire, origin, &slot, &stopping).await;
    slot.activity().refusal_waits();
    served.and(wire.close().await)
}

async fn open(forwarder: &Forwarder, tls: &PortTls, stream: TcpStream, slot: &ConnectionSlot) -> io::Result<(Box<dyn Stream>, Origin)> {
    stream.set_nodelay(true)?;
    let is_tls = starts_with_tls(&stream).await;
    let stream = TrackedStream::measured(stream, Arc::clone(slot.activity()));
    if !is_tls {
        return Ok((Box::new(stream), Origin::PlainClient));
    }
    let (stream, is_member) = tls.accept_stream(stream).await.ok_or(io::ErrorKind::InvalidData)?;
    let mut stream: Box<dyn Stream> = stream;
    let origin = if is_member {
        forwarder.accept(&mut stream).await?
    } else {
        Origin::TlsClient
    };
    Ok((stream, origin))
}

async fn serve_commands(
    forwarder: &Forwarder,
    tls: &Arc<PortTls>,
    wire: &mut Wire,
    origin: Origin,
    slot: &ConnectionSlot,
    stopping: &watch::Receiver<bool>,
) -> io::Result<()> {
    let port = &forwarder.port;
    let throttle = slot.throttle(Allowance::SEQUENTIAL);
    let activity = slot.activity();
    if port.lacks_tls(origin) {
        wire.output.push(&Reply::error(
            "ERR this cluster requires TLS; use a rediss:// URL, and trust the Secret's ca.crt, or data-ca.crt of kvnode certs",
        ));
        return Ok(());
    }
    let login = tokio::select! {
        login = Box::pin(login(port, origin, wire, &throttle)) => login?,
        () = stopped(stopping.clone()) => None,
    };
    let Some(login) = login else { return Ok(()) };
    if !activity.begin_request() {
        return Ok(());
    }
    activity.set_tenant(login.caller.connection_key());
    // Dropping the set ends its task.
    let mut reporter = JoinSet::new();
    if origin == Origin::PlainClient {
        let tenant = if let Caller::Local(principal) = &login.caller {
            Some(principal.claimed_name().to_owned())
        } else {
            None
        };
        let tls = Arc::clone(tls);
        reporter.spawn(async move { tls.report_plain(tenant.as_deref()).await });
    }
    match Box::pin(forwarder.route(&login.caller, origin, wire.addresses, activity)).await {
        Ok(Some(upstream)) => tokio::select! {
            copied = Box::pin(forwarder.copy(upstream, wire, &login, origin, stopped(stopping.clone()))) => copied?,
            () = watchdog(activity) => {}
        },
        Ok(None) => {
            if let Caller::Local(principal) = login.caller {
                // No member leads in term 0.
                let term = port.data.app.leader().own_term().unwrap_or(0);
                let deposed = port.data.app.leader().deposed(term).boxed();
                let stopped = stopped(stopping.clone()).boxed();
                let peer = Peer {
                    origin,
                    activity,
                    throttle,
                    term,
                    ended: futures::future::select(deposed, stopped).map(drop).boxed().fuse(),
                };
                Box::pin(Session::new(port, wire, peer, principal, login.password).run(login.call.words)).await?;
            }
        }
        // The tenant has left since the first member found it. Clients reconnect after a close, but not after a failed AUTH.
        Err(failure) if app::is_moving(&failure.0) => {}
        Err(failure) => wire
            .output
            .push(&port.observe(None, login.call.command.name, failed(failure), Duration::ZERO)),
    }
    Ok(())
}
