//! A transport over streams supplied by a test, without sockets or TLS. All layers above are the production code.

use std::{net::SocketAddr, sync::Arc};

use futures::{FutureExt, future::BoxFuture};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::JoinHandle,
};

use super::{
    link::{DialParams, DialResult, Dialer},
    local_member::{LocalMember, TransportSettings},
    session,
    transport::{PeerPort, Transport},
};
use crate::locked::Locked;

/// Serves the incoming connections of a simulated member.
#[derive(Clone)]
pub(crate) struct SimServer(Arc<LocalMember>);

impl SimServer {
    pub(crate) fn new(settings: TransportSettings) -> Self {
        SimServer(Arc::new(LocalMember::new(settings)))
    }

    /// Serves one connection until it ends, and returns the reason for logging.
    pub(crate) async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> String {
        session::serve(stream, &self.0, None).await
    }

    /// Builds the member's transport, which dials through `connect`. Closing it aborts `task`.
    pub(crate) fn transport<C>(&self, connect: C, local_addr: SocketAddr, task: JoinHandle<()>) -> Transport
    where
        C: Connect,
    {
        let port = PeerPort {
            dialer: Box::new(StreamDialer(Arc::new(connect))),
            local_addr,
            listener: task.abort_handle(),
            task: Locked::new(Some(task)),
        };
        Transport::new(Arc::clone(&self.0), Some(port))
    }
}

/// Opens streams to other members.
pub(crate) trait Connect: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    fn connect(&self, address: &str) -> impl Future<Output = std::io::Result<Self::Stream>> + Send;
}

struct StreamDialer<C>(Arc<C>);

impl<C: Connect> Dialer for StreamDialer<C> {
    fn dial(&self, address: String, params: DialParams) -> BoxFuture<'static, DialResult> {
        let connect = Arc::clone(&self.0);
        async move {
            let stream = connect.connect(&address).await.map_err(|error| error.to_string())?;
            params.start(stream).await
        }
        .boxed()
    }
}
