//! Opens connections to the API server: directly, or through an HTTP, HTTPS or SOCKS5 proxy.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{TryFutureExt, future::BoxFuture};
use hyper::{
    Uri,
    rt::{Read, ReadBufCursor, Write},
};
use hyper_util::{
    client::legacy::connect::{
        Connected, Connection, HttpConnector,
        proxy::{SocksV5, Tunnel},
    },
    rt::TokioIo,
};
use rustls::{pki_types::ServerName, sign::CertifiedKey};
use tokio_rustls::TlsConnector;
use tower::{BoxError, Service, ServiceExt, service_fn};

use super::{
    credential::basic,
    route::{Address, Route},
    tls,
};
use crate::{
    connect::kubeconfig::{non_empty, schema::Cluster},
    error::Error,
};

/// Applies also with `--request-timeout=0`, as in kubectl.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const KEEPALIVE: Duration = Duration::from_secs(30);

trait Io: Read + Write + Send + Unpin {}

impl<T: Read + Write + Send + Unpin> Io for T {}

#[derive(Clone)]
pub struct Connector {
    route: Arc<Route>,
    /// As in kubectl, the cluster's TLS settings also apply to an HTTPS proxy.
    tls: Option<TlsConnector>,
    server_name: Option<ServerName<'static>>,
}

impl Connector {
    pub fn new(route: &Route, cluster: &Cluster, identity: Option<CertifiedKey>) -> Result<Self, Error> {
        let uses_tls = route.server.is_tls() || route.proxy.as_ref().is_some_and(Address::is_tls);
        let tls = uses_tls.then(|| tls::config(cluster, identity)).transpose()?;
        let server_name = non_empty(&cluster.tls_server_name)
            .map(|name| ServerName::try_from(name.to_owned()))
            .transpose();
        Ok(Connector {
            route: Arc::new(route.clone()),
            tls: tls.map(|config| Arc::new(config).into()),
            server_name: server_name.map_err(|_| Error::usage("tls-server-name must be a host name or an IP address"))?,
        })
    }

    async fn connect(&self) -> Result<Box<dyn Io>, BoxError> {
        let Route { server, proxy } = &*self.route;
        let io = self.dial(proxy.as_ref().unwrap_or(server)).await?;
        match proxy {
            Some(proxy) if self.route.forwarding_proxy().is_none() => {
                let io = open_tunnel(io, proxy, socket_uri(server)?).await?;
                self.secure(io, server).await
            }
            _ => Ok(io),
        }
    }

    async fn dial(&self, address: &Address) -> Result<Box<dyn Io>, BoxError> {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        let io = tcp.oneshot(socket_uri(address)?).await?;
        self.secure(Box::new(io), address).await
    }

    async fn secure(&self, io: Box<dyn Io>, address: &Address) -> Result<Box<dyn Io>, BoxError> {
        let tls = match &self.tls {
            Some(tls) if address.is_tls() => tls,
            _ => return Ok(io),
        };
        let name = self
            .server_name
            .clone()
            .map_or_else(|| ServerName::try_from(address.host().to_owned()), Ok)?;
        Ok(Box::new(TokioIo::new(tls.connect(name, TokioIo::new(io)).await?)))
    }
}

fn socket_uri(address: &Address) -> Result<Uri, BoxError> {
    Ok(format!("http://{}", address.host_and_port()).parse()?)
}

/// Asks the proxy at the other end of `io` for a connection to `target`.
fn open_tunnel(io: Box<dyn Io>, proxy: &Address, target: Uri) -> BoxFuture<'static, Result<Box<dyn Io>, BoxError>> {
    let mut io = Some(io);
    let connected = service_fn(move |_: Uri| std::future::ready(io.take().ok_or(io::Error::from(io::ErrorKind::NotConnected))));
    if proxy.is_socks() {
        let mut socks = SocksV5::new(proxy.uri.clone(), connected);
        if let Some((user, password)) = proxy.login.clone() {
            socks = socks.with_auth(user, password);
        }
        Box::pin(socks.oneshot(target).err_into())
    } else {
        let mut tunnel = Tunnel::new(proxy.uri.clone(), connected);
        if let Some(header) = proxy.login.as_ref().and_then(|(user, password)| basic(user, password)) {
            tunnel = tunnel.with_auth(header);
        }
        Box::pin(tunnel.oneshot(target).err_into())
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Stream, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let io = tokio::time::timeout(CONNECT_TIMEOUT, connector.connect()).await??;
            let is_forwarded = connector.route.forwarding_proxy().is_some();
            Ok(Stream { io, is_forwarded })
        })
    }
}

pub struct Stream {
    io: Box<dyn Io>,
    /// Whether requests need an absolute URL, for a proxy.
    is_forwarded: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl Read for Stream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
